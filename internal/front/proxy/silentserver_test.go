package proxy

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// Proves that a name server that never responds does not keep the port from asking the other one.
func TestSilentNameServer(t *testing.T) {
	t.Parallel()
	silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ns := sim.StartNameServer(t, nil)
	a := newPlace(t, "namesrvAddr", silent.Addr().String()+";"+ns.Addr, "autoCreateTopicEnable", "false").start(t)
	b := newPlace(t, "namesrvAddr", ns.Addr, "brokerName", "broker-b").start(t)
	t.Cleanup(func() { _ = silent.Close() }) // first, so that a does not wait for it when it stops
	require.NoError(t, b.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig("t", 1)))

	u := a.user(t, "p1")
	labtest.Eventually(t, eventually, "a route from the second name server", func() bool {
		resp, err := u.QueryRoute(u.ctx, &v2.QueryRouteRequest{Topic: named("t")})
		return err == nil && len(resp.MessageQueues) == 1
	})
}

// Proves that a topic of this broker takes messages before any name server has responded, except those whose order depends on
// the other brokers.
func TestNoRouteYet(t *testing.T) {
	t.Parallel()
	gone, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = gone.Close() })
	go func() {
		for c, err := gone.Accept(); err == nil; c, err = gone.Accept() {
			_ = c.Close()
		}
	}()
	r := newPlace(t, "namesrvAddr", gone.Addr().String()).start(t)
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig("t", 2)))

	u := r.user(t, "p1")
	u.send(note("t", "1", "a"))
	ordered := note("t", "2", "b")
	ordered.SystemProperties.MessageGroup = new("key")
	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{ordered}})
	require.NoError(t, err)
	require.Equal(t, codeAway, resp.Status.Code)
}
