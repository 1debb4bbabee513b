package nats

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/measure/results"
)

// serve plays a server that responds to each body of one line with what respond returns, unless that is empty.
func serve(t *testing.T, respond func(body string) string) (addr string) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	talk := func(c net.Conn) {
		defer c.Close()
		fmt.Fprint(c, "INFO {\"max_payload\":4096,\"headers\":true}\r\n")
		for lines := bufio.NewScanner(c); lines.Scan(); {
			switch f := strings.Fields(lines.Text()); f[0] {
			case "PING":
				fmt.Fprint(c, "PONG\r\n")
			case "PUB":
				lines.Scan()
				if text := respond(lines.Text()); text != "" {
					fmt.Fprintf(c, "MSG %s 1 %d\r\n%s\r\n", f[2], len(text), text)
				}
			}
		}
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go talk(c)
		}
	}()
	return l.Addr().String()
}

const rejection = `{"error":{"code":503,"description":"no room"}}`

// Proves that every send completes once, without a goroutine of its own.
func TestSendsCompleteInCallbacks(t *testing.T) {
	c, err := System.Connect(t.Context(), "", serve(t, func(body string) string { return body }), results.Cell{})
	require.NoError(t, err)
	defer c.Close()
	p, err := c.Producer(t.Context())
	require.NoError(t, err)
	done := make(chan error, 6)
	for _, response := range []string{`{"stream":"s","seq":1}`, rejection, ""} {
		p.Send(&peer.Message{Topic: "t", Body: []byte(response), Answered: func(err error) { done <- err }}) // it has no group to run one
	}
	require.NoError(t, <-done)
	require.ErrorContains(t, <-done, "no room")
	require.NoError(t, p.Close())
	require.ErrorIs(t, <-done, nats.ErrConnectionClosed)
	require.Empty(t, done)
}

// Proves that a modest producer publishes single messages where the others publish batches.
func TestUnbatched(t *testing.T) {
	cell := results.Cell{Queues: 1}.With(map[string]string{factorPublish: "batch"})
	c, err := System.Connect(t.Context(), "", serve(t, func(body string) string { return body }), cell)
	require.NoError(t, err)
	defer c.Close()
	p, err := c.(peer.Batching).Unbatched(t.Context())
	require.NoError(t, err)
	defer p.Close()
	require.IsType(t, &producer{}, p)
}

// Proves that a consumer takes neither the replicas nor the files of its stream.
func TestConsumersCommitNothing(t *testing.T) {
	requests := make(chan string, 1)
	addr := serve(t, func(body string) string {
		requests <- body
		return rejection
	})
	require.ErrorContains(t, system{}.Follow(t.Context(), "", addr, "g", map[string][]int32{"t": {0}}, nil), "no room")
	require.Regexp(t, `"ack_policy":"none".*"num_replicas":1,"mem_storage":true`, <-requests)
}
