package broker

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// heldAcks is a store that acknowledges nothing while hold is locked, like one whose slave has paused.
type heldAcks struct {
	msgstore.Backend
	hold *sync.RWMutex
}

func (s heldAcks) SubmitFront(ctx context.Context, as []*engine.Append) (int, error) {
	if s.hold.TryRLock() {
		defer s.hold.RUnlock()
		return s.Backend.SubmitFront(ctx, as)
	}
	for _, a := range as {
		go func() {
			s.hold.RLock()
			defer s.hold.RUnlock()
			a.Done(a)
		}()
	}
	return len(as), nil
}

// Proves that a full queue rejects the client that has filled it and no other, also on a follower's connection.
func TestFloodRejectsOnlyItself(t *testing.T) {
	for name, forwarded := range map[string]bool{"own connections": false, "forwarded": true} {
		t.Run(name, func(t *testing.T) {
			var hold sync.RWMutex
			b := startBroker(t, Options{
				Settings: settings(t, t.TempDir(), "sendThreadPoolQueueCapacity=40", "syncFlushTimeout=60000", "slaveTimeout=60000"),
				Open: func(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error) {
					s, err := engine.Open(ctx, o)
					require.NoError(t, err)
					return heldAcks{replication.NewPlain(s, events), &hold}, nil
				},
			})
			shared := connect(t, b)
			shared.send("T", 0, "first")
			hold.Lock()
			resume := sync.OnceFunc(hold.Unlock)
			defer resume()
			start := func(client int, done chan<- error) {
				p, req := shared, sendRequest("T", 0, "x")
				if forwarded {
					req.Add(codec.ExtForwardedFor, "10.0.0.1:"+strconv.Itoa(1000+client))
				} else if client > 0 {
					p = connect(t, b)
				}
				require.NoError(t, p.conn.Start(sendCall(req, done)))
			}
			loud, quiet := make(chan error, 100), make(chan error, 5)
			for range 40 {
				start(0, loud)
			}
			require.Eventually(t, func() bool { return b.produce.Sending.Load() == 40 }, eventually, time.Millisecond)
			start(0, loud)
			require.ErrorContains(t, <-loud, "[OVERLOAD]")

			for client := range cap(quiet) {
				start(1+client, quiet)
			}
			require.Eventually(t, func() bool { return b.produce.Sending.Load() == 45 }, eventually, time.Millisecond)
			resume()
			for range cap(quiet) {
				require.NoError(t, <-quiet)
			}
		})
	}
}

// Proves that sends which wait for their turns keep the order of their client, on its own connection and on a follower's.
func TestTurnsKeepOrder(t *testing.T) {
	b, p := startSmall(t, "flushDiskType=SYNC_FLUSH", "syncFlushTimeout=60000")
	p.send("T", 3, "first")
	const each = 150
	clients := []string{"", "10.0.0.1:1", "10.0.0.1:2"}
	done := make(chan error, each*len(clients))
	for i := range each {
		for queue, client := range clients {
			req := sendRequest("T", queue, strconv.Itoa(i)+strings.Repeat(" ", 20<<10))
			if client != "" {
				req.Add(codec.ExtForwardedFor, client)
			}
			require.NoError(t, p.conn.Start(sendCall(req, done)))
		}
	}
	for range cap(done) {
		require.NoError(t, <-done)
	}
	for queue := range clients {
		for next := 0; next < each; {
			for _, body := range p.pull("G", "T", queue, int64(next), "*", time.Minute).bodies() {
				require.Equal(t, strconv.Itoa(next), strings.TrimSpace(body))
				next++
			}
		}
	}
	require.Zero(t, b.produce.SendBytes.Load())
	require.Regexp(t, `\nrmq_senders_held_back{[^}]*} 0`, scraped(b))
}

// Proves that sends above maxRequestsPerSecond get no acknowledgement, commit or heartbeat of their connection rejected.
func TestRateRejectsOnlyNewWork(t *testing.T) {
	_, p := startSmall(t)
	for range 20 {
		p.send("T", 0, "x")
	}
	all := p.pop(popRequest("G", "T", time.Hour, 0, "initMode=0"))
	require.Len(t, all, 20)
	p.ask(withBody(request(codec.RequestUpdateBrokerConfig), "maxRequestsPerSecond=5\n"), nil)
	for _, m := range all {
		for p.call(sendRequest("T", 1, "flood")).Code == int32(protocol.ResponseSuccess) {
			continue
		}
		require.Equal(t, protocol.ResponseSuccess, p.ack("G", "T", m))
	}
	p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", "1"), nil)
	p.beat("client", "P", "T")
}
