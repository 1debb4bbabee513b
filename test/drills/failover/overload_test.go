//go:build drills

package failover

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/virtual"
	"rmq/internal/wire/remoting"
	"rmq/replication"
	"rmq/replication/modes"
)

// Proves that a pair keeps its master while producers send more than it can take, for RMQ_ROUNDS minutes a flush mode.
func TestOverload(t *testing.T) {
	length := time.Duration(labtest.Rounds(t, 10)) * time.Minute
	for _, flush := range []string{"async", "sync"} {
		t.Run(flush, func(t *testing.T) {
			p := start(t, cluster.Spec{Flush: flush, Repl: modes.SyncFailover, SegmentBytes: 64 << 20, Conf: []string{
				// Retention keeps the log near 1 GiB.
				"fileReservedSize=1073741824", "flushConsumerOffsetInterval=1000",
				"cleanResourceInterval=1000", "deleteFileBatchMax=1000", "deleteCommitLogFilesInterval=1",
			}})
			master := p.master()
			before, _, _ := p.Status(t.Context(), master)
			slave := p.other(master)
			logged := len(slave.Output())

			ctx, cancel := context.WithTimeout(t.Context(), length)
			defer cancel()
			var watcher sync.WaitGroup
			unpaired := 0
			watcher.Go(func() {
				for range run.Ticks(ctx, time.Second) {
					if s, err := p.Failover(ctx, master); err == nil && s.Partner == "" {
						unpaired++
					}
				}
			})
			acked, failed := p.flood(ctx, master)
			watcher.Wait()

			p.awaitInSync()
			after, _, _ := p.Status(t.Context(), master)
			t.Logf("%d sends acknowledged and %d failed in %v, %d MiB; unpaired for %d s; epochs %d to %d",
				acked, failed, length, after.Written>>20, unpaired, before.Epoch, after.Epoch)
			require.Positive(t, acked)
			require.Equal(t, replication.Leader, after.Role)
			require.NotContains(t, slave.Output()[logged:], " role=leader ")
		})
	}
}

// flood keeps 8,192 sends of 128 B to 64 KiB in flight until ctx ends, and does not back off.
func (p *pair) flood(ctx context.Context, n *cluster.Node) (acked, failed int64) {
	const connections, window = 16, 512
	var ok, all atomic.Int64
	var producers sync.WaitGroup
	for i := range connections {
		client, err := remoting.NewClient(p.t.Context(), remoting.ClientOptions{Name: "flood", MaxUnsentBytes: 64 << 20})
		require.NoError(p.t, err)
		p.t.Cleanup(func() { require.NoError(p.t, client.Close()) })
		body := strings.Repeat("x", 128<<(3*(i%4)))
		for range window {
			producers.Go(func() {
				req := virtual.SendRequest(topic, 0, body, 0, nil)
				for cluster.Pause(ctx, time.Millisecond) == nil {
					all.Add(1)
					if cluster.Ask(p.t.Context(), client, n.Addr, req, nil) == nil {
						ok.Add(1)
					}
				}
			})
		}
	}
	producers.Wait()
	return ok.Load(), all.Load() - ok.Load()
}
