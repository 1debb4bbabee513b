package broker

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/remoting/protocol"
)

// manyOffsets commits n in each of 8 queues of 10,000 groups.
func manyOffsets(b *Broker, n int64) {
	for g := range 10_000 {
		group := fmt.Appendf(nil, "consumer-group-%d", g)
		for q := range int32(8) {
			b.clients.Offsets.Commit(group, []byte("a-topic-of-orders"), q, n)
		}
	}
}

// BenchmarkSaveOffsets is what 10,000 groups with 8 queues cost that have all committed since the last save.
func BenchmarkSaveOffsets(b *testing.B) {
	br := startBroker(b, Options{FS: vfstest.NewHeap(), Settings: settings(b, "/store", "flushDiskType=ASYNC_FLUSH")})
	manyOffsets(br, 0)
	require.NoError(b, br.clients.Offsets.Save())
	from := br.store.Stats().RecordBytes
	for n := int64(1); b.Loop(); n++ {
		b.StopTimer()
		manyOffsets(br, n)
		b.StartTimer()
		require.NoError(b, br.clients.Offsets.Saver.Save())
	}
	b.ReportMetric(float64(br.store.Stats().RecordBytes-from)/float64(b.N), "log-bytes/op")
}

// BenchmarkStart is a start with so many topics, after a stop in order and after a kill.
func BenchmarkStart(b *testing.B) {
	for _, topics := range []int{0, 100_000} {
		disk := vfstest.NewHeap()
		o := Options{FS: disk, Settings: settings(b, "/store", "flushDiskType=ASYNC_FLUSH")}
		br := startBroker(b, o)
		var all []*protocol.TopicConfig
		for i := range topics {
			all = append(all, protocol.NewTopicConfig(fmt.Sprint("topic-of-orders-", i), 8))
		}
		require.NoError(b, br.meta.Topics.Put(b.Context(), all...))
		require.NoError(b, br.saveTables())
		killed := disk.KillImage()
		require.NoError(b, stopBroker(br))
		for name, image := range map[string]*vfstest.Heap{"stopped": disk, "killed": killed} {
			b.Run(fmt.Sprintf("%s/topics=%d", name, topics), func(b *testing.B) {
				for b.Loop() {
					o.FS = image.KillImage()
					br := startBroker(b, o)
					b.StopTimer()
					require.GreaterOrEqual(b, br.meta.Topics.Len(), topics)
					require.NoError(b, stopBroker(br))
					b.StartTimer()
				}
			})
		}
	}
}
