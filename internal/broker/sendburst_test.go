package broker

import (
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/wire/remoting"
)

// Proves that a burst on one connection, to a topic that its first message creates, is stored without a refusal.
func TestBurstToNewTopic(t *testing.T) {
	const n = 9000
	b, p := startSmall(t)
	answers := make(chan string, n)
	for i := range n {
		require.NoError(t, p.conn.Start(&remoting.Call{Request: sendRequest("New", 0, strconv.Itoa(i)), Timeout: time.Minute, Done: func(c *remoting.Call) {
			switch {
			case c.Err != nil:
				answers <- c.Err.Error()
			case c.Response.Code != 0:
				answers <- string(c.Response.Remark)
			default:
				answers <- ""
			}
		}}))
	}
	p.conn.Flush()
	for range n {
		require.Empty(t, <-answers)
	}
	p.dispatched()
	_, high, _ := b.store.QueueRange("New", 0)
	require.EqualValues(t, n, high)
}

// Proves that a broker starts although the process before it, just killed, still has its port for a moment.
func TestStartAfterKill(t *testing.T) {
	s := settings(t, t.TempDir())
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(s.Get().ListenPort)))
	require.NoError(t, err)
	var tries atomic.Int64
	taken := func(error) bool { return tries.Add(1) < 3 }
	require.NoError(t, run.AfterKill(t.Context(), taken, func() error {
		if tries.Load() == 2 {
			return nil
		}
		return net.ErrClosed
	}))
	time.AfterFunc(100*time.Millisecond, func() { _ = l.Close() })
	startBroker(t, Options{Settings: s})
}
