package queue

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// benchTable makes a table with many queues on the real file system.
func benchTable(b *testing.B, dir string, queues int, o Options) (*Table, []*ConsumeQueue) {
	b.Helper()
	o.FS, o.Dir, o.JournalDir, o.FileBytes = vfs.OS, dir+"/consumequeue", dir+"/rmq", 6_000_000
	require.NoError(b, o.FS.MkdirAll(o.Dir, 0o755))
	require.NoError(b, o.FS.MkdirAll(o.JournalDir, 0o755))
	table := NewTable(o)
	require.NoError(b, table.Load(context.Background()))
	list := make([]*ConsumeQueue, queues)
	for i := range list {
		list[i] = table.Get(fmt.Appendf(nil, "topic-%05d", i/8), int32(i%8))
	}
	return table, list
}

func heapMiB() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20)
}

// BenchmarkQueuePut is the cost of one entry, to one queue and to many in random order.
func BenchmarkQueuePut(b *testing.B) {
	for _, queues := range []int{1, enginetest.ManyQueues(b)} {
		b.Run(fmt.Sprintf("queues=%d", queues), func(b *testing.B) {
			table, list := benchTable(b, b.TempDir(), queues, Options{})
			order := make([]int32, 1<<20)
			rng := rand.New(rand.NewPCG(1, 2))
			for i := range order {
				order[i] = int32(rng.IntN(queues))
			}
			pos := int64(0)
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				q := list[order[i&(len(order)-1)]]
				if err := q.put(q.Max(), pos, 100, 1); err != nil {
					b.Fatal(err)
				}
				pos += 100
				if table.PendingBytes() > 256<<20 {
					b.StopTimer()
					require.NoError(b, table.Reset(context.Background()))
					b.StartTimer()
				}
			}
			b.StopTimer()
			require.NoError(b, table.Close())
		})
	}
}

// BenchmarkQueueGet is the cost of finding a queue among many.
func BenchmarkQueueGet(b *testing.B) {
	table, _ := benchTable(b, b.TempDir(), enginetest.ManyQueues(b), Options{})
	topic := []byte("topic-00000")
	for b.Loop() {
		if table.Get(topic, 3) == nil {
			b.Fatal("gone")
		}
	}
}

// BenchmarkQueueCheckpoint is one checkpoint of many queues with a dozen new entries each, as a
// gibibyte of log makes them: appended to the journal, as a snapshot of all that waits in memory, into classic files
// that are new, and into classic files that are there. It also reports the memory.
func BenchmarkQueueCheckpoint(b *testing.B) {
	queues := enginetest.ManyQueues(b)
	for _, mode := range []string{"journal", "snapshot", "create", "classic"} {
		b.Run(mode, func(b *testing.B) {
			dir := b.TempDir()
			before := heapMiB()
			table, list := benchTable(b, dir, queues, Options{PendingBytes: 1 << 30})
			pos := int64(0)
			fill := func() {
				for range 12 {
					for _, q := range list {
						if err := q.put(q.Max(), pos, 100, 1); err != nil {
							b.Fatal(err)
						}
						pos += 100
					}
				}
			}
			ctx := context.Background()
			if mode == "classic" {
				fill()
				require.NoError(b, table.FlushClassic(ctx))
			}
			for range b.N {
				b.StopTimer()
				fill()
				switch mode {
				case "snapshot":
					table.o.JournalBytes = 1 // the journal is written anew each time
				case "create", "classic":
					table.o.DirectEntries = 1
				}
				b.StartTimer()
				require.NoError(b, table.Checkpoint(ctx))
				b.StopTimer()
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N)/float64(queues), "µs/queue")
			b.ReportMetric(heapMiB()-before, "MiB")
			b.ReportMetric(float64(len(table.files.open)), "files")
			require.NoError(b, table.Close())
			runtime.KeepAlive(list)
		})
	}
}

// BenchmarkQueueLoad is the load of many queues after a kill, from the journal and from the
// classic files.
func BenchmarkQueueLoad(b *testing.B) {
	queues := enginetest.ManyQueues(b)
	dir := b.TempDir()
	table, list := benchTable(b, dir, queues, Options{})
	for i := range 24 * queues {
		q := list[i%queues]
		require.NoError(b, q.put(q.Max(), int64(i)*100, 100, 1))
	}
	require.NoError(b, table.Checkpoint(context.Background()))
	require.NoError(b, table.Close())
	b.Run("journal", func(b *testing.B) {
		for range b.N {
			o := table.o
			again := NewTable(o)
			require.NoError(b, again.Load(context.Background()))
			require.Equal(b, queues, again.Count())
			require.EqualValues(b, 24*queues*100, again.MaxPos())
			require.NoError(b, again.Close())
		}
	})
	b.Run("classic", func(b *testing.B) {
		require.NoError(b, table.FlushClassic(context.Background()))
		require.NoError(b, table.Close())
		o := table.o
		o.Foreign = true
		b.ResetTimer()
		for range b.N {
			again := NewTable(o)
			require.NoError(b, again.Load(context.Background()))
			require.NoError(b, again.RecoverEnds(context.Background()))
			require.EqualValues(b, 24*queues*100, again.MaxPos())
			require.NoError(b, again.Close())
		}
	})
}

// BenchmarkQueueRead is a read of 32 entries, from memory and from a file.
func BenchmarkQueueRead(b *testing.B) {
	for _, where := range []string{"memory", "file"} {
		b.Run(where, func(b *testing.B) {
			table, list := benchTable(b, b.TempDir(), 1, Options{})
			for i := range int64(100_000) {
				require.NoError(b, list[0].put(i, i*100, 100, i))
			}
			if where == "file" {
				require.NoError(b, table.Checkpoint(context.Background()))
			}
			var dst [32]format.CQEntry
			at := int64(0)
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				n, err := list[0].Read(at, dst[:])
				if err != nil || n == 0 {
					b.Fatal(n, err)
				}
				at = (at + 7919) % 99_900
			}
			b.StopTimer()
			require.NoError(b, table.Close())
		})
	}
}
