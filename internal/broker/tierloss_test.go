package broker

import (
	"os"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/conf"
	"rmq/internal/disk/objectstore/s3test"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/ha"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that an object and a bucket that are given up at the master are given up at its slave too.
func TestTierGiveUp(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	s3, keys := s3test.Start(t), nodesOf(t, "pair")
	nodes := startNodes(t, []*conf.Settings{tiered(t, s3, t.TempDir(), keys[0]...), tiered(t, s3, t.TempDir(), keys[1]...)})
	master, slave := connect(t, nodes[0]), connect(t, nodes[1])
	bucket := s3.Open(t)
	remove := func(part string) (last string) {
		for o, err := range bucket.List(t.Context(), "DefaultCluster/") {
			if require.NoError(t, err); strings.Contains(o.Key, part) {
				require.NoError(t, bucket.Delete(t.Context(), o.Key))
				last = o.Key
			}
		}
		return last
	}
	awaitSkip := func(topic string) {
		until(t, "the slave passes over the message", func() bool {
			return slave.offset(codec.RequestGetMinOffset, "topic", topic, "queueId", "0") == 1
		})
	}
	master.ask(topicRequest("Year", "attributes", "+reserve.time=8760"), nil)
	master.send("Year", 0, "lost")
	master.send("T", 0, "old")
	awaitHead(t, master.b)
	key := remove("/data/366d/")
	master.evict()
	master.evict() // the range of its object too

	var loss codec.BucketLoss
	slave.refused(request(codec.RequestGiveUpObject, "key", key), protocol.ResponseServiceNotAvailable)
	master.ask(request(codec.RequestGiveUpObject, "key", key, "acceptLoss", "true"), &loss)
	require.Positive(t, loss.Newest)
	awaitSkip("Year")

	awaitHead(t, master.b)
	remove("/stores/")
	remove("/data/")
	master.ask(request(codec.RequestRenewBucket, "acceptLoss", "true"), &loss)
	require.Contains(t, loss.Ranges, codec.LostRange{Topic: "T"}, loss.Cause)
	awaitSkip("T")
}

// Proves that the promotion of a slave that is behind its bucket names what it lacks, and raises the alert.
func TestPromotionComparesBucket(t *testing.T) {
	t.Parallel()
	s3, keys := s3test.Start(t), nodesOf(t, "pair")
	all := []*conf.Settings{tiered(t, s3, t.TempDir(), keys[0][1]), tiered(t, s3, t.TempDir(), keys[1]...)}
	nodes := startNodes(t, all)
	until(t, "the slave has a manifest", func() bool { return nodes[1].store.Options().Archive.Shared() > 0 })
	require.NoError(t, stopBroker(nodes[1]))
	connect(t, nodes[0]).sendNumbered("T", 9)
	awaitHead(t, nodes[0])
	require.NoError(t, stopBroker(nodes[0]))

	p := connect(t, startBroker(t, Options{Settings: all[1]}))
	const lack = "the bucket has 9 messages"
	require.Contains(t, p.refused(request(codec.RequestPromoteReplica), protocol.ResponseSystemError), lack)
	require.Contains(t, p.ask(request(codec.RequestPromoteReplica, "acceptLoss", "true"), nil).GetString("bucket"), lack)
	until(t, "the master counts as a twin", func() bool { return tierStats(p.b).Twin })
}

// Proves that a slave whose log begins after the end of its manifest is promoted only without its bucket, as the rejection advises.
func TestPromotionOfEmptiedSlave(t *testing.T) {
	t.Parallel()
	s3, keys, dir := s3test.Start(t), nodesOf(t, "pair"), t.TempDir()
	nodes := startNodes(t, []*conf.Settings{tiered(t, s3, t.TempDir(), keys[0][1]), tiered(t, s3, dir, keys[1]...)})
	store := nodes[1].store.Local().(*ha.Service)
	until(t, "the slave has a manifest", func() bool { return store.Options().Archive.Shared() > 0 })
	require.NoError(t, stopBroker(nodes[0]))
	require.NoError(t, store.Restart(t.Context(), 64*store.Options().SegmentBytes))

	promote := func() *codec.Command { return request(codec.RequestPromoteReplica, "acceptLoss", "true") }
	const advice = "tieredStorageLevel=DISABLE"
	require.Contains(t, connect(t, nodes[1]).refused(promote(), protocol.ResponseSystemError), advice)
	restart := func(more ...string) {
		require.NoError(t, stopBroker(nodes[1]))
		nodes[1] = startBroker(t, Options{Settings: tiered(t, s3, dir, append(more, keys[1]...)...)})
	}
	restart()
	require.Contains(t, connect(t, nodes[1]).refused(promote(), protocol.ResponseSystemError), advice)

	restart(advice)
	connect(t, nodes[1]).ask(promote(), nil)
	restart()
	until(t, "it leads with its bucket", nodes[1].lead.Writes)
	connect(t, nodes[1]).send("T", 0, "new")
	awaitHead(t, nodes[1])
}

// Proves that with a bucket the deletions of topics have a file, which outlasts a release that lets their records expire.
func TestTierFilesDeletions(t *testing.T) {
	t.Parallel()
	s := tiered(t, s3test.Start(t), t.TempDir())
	p := connect(t, startBroker(t, Options{Settings: s}))
	p.send("Gone", 0, "old")
	p.deleteTopic("Gone")
	require.NoError(t, stopBroker(p.b))
	text, err := os.ReadFile(path.Join(s.Get().MetaDir(), "deletedTopics.json"))
	require.NoError(t, err)
	require.Contains(t, string(text), "Gone")
}
