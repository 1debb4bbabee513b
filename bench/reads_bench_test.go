package bench_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/bench/harness"
	"rmq/message"
)

const (
	backlogMessages = 128 << 10
	pullMessages    = 32
)

// BenchmarkRead is the ways to read, on the engine in this process: one consumer reads and verifies an eighth of the
// queues that share a log, 32 messages of 1 KiB at a time. The latencies are those of such a read.
//
// Every pass opens the store anew, so it pays for its mappings and page faults, as the first consumer of a backlog does.
func BenchmarkRead(b *testing.B) {
	for _, queues := range []int{8, 256} {
		b.Run(fmt.Sprint("queues=", queues), func(b *testing.B) {
			o := engine.Options{Dir: b.TempDir(), Flush: engine.AsyncFlush, SegmentBytes: 64 << 20, IndexDisabled: true, Replicas: engine.NoReplicas}
			o.Retention.Disabled = true
			writeBacklog(b, o, queues)
			for _, from := range []string{"cache", "disk"} {
				for _, o.Read = range []engine.ReadMode{engine.ReadMmap, engine.ReadPread} {
					b.Run(fmt.Sprintf("from=%s/read=%s", from, o.Read), func(b *testing.B) {
						readBacklog(b, o, queues, from == "disk")
					})
				}
			}
		})
	}
}

func writeBacklog(b *testing.B, o engine.Options, queues int) {
	s, err := engine.Open(b.Context(), o)
	require.NoError(b, err)
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	m := message.Message{Topic: "T", BornHost: host, StoreHost: host, Body: make([]byte, 1024), CRCSlot: true}
	records := make([][]byte, queues)
	for i := range records {
		m.QueueID = int32(i)
		records[i], err = message.AppendRecord(nil, &m)
		require.NoError(b, err)
	}
	for i := range backlogMessages {
		s.Submit(&engine.Append{Record: records[i%queues], Done: func(*engine.Append) {}}) // the reader counts them
	}
	require.NoError(b, s.Close())
}

func readBacklog(b *testing.B, o engine.Options, queues int, fromDisk bool) {
	latency := hdrhistogram.New(1, int64(time.Minute), 3)
	var spent time.Duration
	var r engine.ReadResult
	for b.Loop() {
		s, err := engine.Open(b.Context(), o)
		require.NoError(b, err)
		if fromDisk {
			require.NoError(b, harness.DropCache(s.Options().CommitLogDir))
		}
		query := engine.ReadQuery{Topic: "T", MaxCount: pullMessages, MaxBytes: 1 << 20, Borrow: true}
		for ; int(query.QueueID) < queues; query.QueueID += 8 {
			for query.Offset = 0; int(query.Offset) < backlogMessages/queues; query.Offset += pullMessages {
				began := time.Now()
				err := s.Read(&r, &query)
				count := r.Count()
				r.Release()
				took := time.Since(began)
				spent += took
				require.NoError(b, err)
				require.Equal(b, pullMessages, count)
				require.NoError(b, latency.RecordValue(int64(took)))
			}
		}
		require.NoError(b, s.Close())
	}
	report(b, float64(latency.TotalCount()*pullMessages)/spent.Seconds(),
		float64(latency.ValueAtQuantile(50)), float64(latency.ValueAtQuantile(99)))
}
