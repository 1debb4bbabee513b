package broker

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/storetool"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/ops/restore"
	"rmq/internal/disk/objectstore/s3test"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// nameParts mean something to a store, a bucket, a file system, JSON or Apache's broker.
var nameParts = strings.Fields(`CURRENT MANIFEST- LOCK %LMQ% %RETRY% %DLQ% rmq_sys_ rmq_sys_lost RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC
	dledger- raft- rmq lock abort checkpoint commitlog consumequeue config index manifest snapshot prepared lite heads data
	00000000000000000000 0 -1 null dataVersion nul a A | % %2F _ .. .sst .tmp .rmq~1 / @ $ " é`)

// drawNames returns each part, and n random combinations, of which some have a length at a limit.
func drawNames(rng *rand.Rand, n int) []string {
	part := func() string { return nameParts[rng.IntN(len(nameParts))] }
	all := append([]string{"\xff", "a\x00", "a\n", "%RETRY%" + strings.Repeat("x", 248)}, nameParts...)
	for range n {
		name := part() + part()
		length := []int{0, 0, 0, 64, 120, 127, 255}[rng.IntN(7)]
		all = append(all, name+strings.Repeat("x", max(length-len(name), 0)))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (p *peer) accepts(req *codec.Command) bool {
	return p.call(req).Code == int32(protocol.ResponseSuccess)
}

// readLite returns the bodies of the first batch that a new consumer group gets from lite topics.
func (p *peer) readLite(group, parent string, lites ...string) (bodies []string) {
	req := codec.NewRequest(codec.RequestLiteSubscriptionCtl)
	req.Body = codec.EncodeBody(codec.LiteSubscriptionBody{SubscriptionSet: []codec.LiteSubscription{
		{Action: codec.LitePartialAdd, ClientID: "c", Group: group, Topic: parent, LiteTopicSet: lites},
	}})
	p.ask(req, nil)
	resp := p.ask(with(member{p, group, "c"}.popRequest(eventually/2), "topic", parent), nil)
	for _, r := range parseRecords(p.tb, resp.Body) {
		bodies = append(bodies, string(r.Body))
	}
	return bodies
}

// Proves that every name which a broker accepts for a topic, a consumer group or a lite topic keeps its own data: after a
// restart, for the offline checks, in the bucket, and after a restore from there.
func TestAcceptedNames(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	seed := labtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	s3, disk := s3test.Start(t), vfstest.NewHeap()
	disk.SetClock(time.Now)
	start := func(dir string, more ...string) *peer {
		return connect(t, startBroker(t, Options{FS: disk, Settings: tiered(t, s3, dir, more...)}))
	}
	p := start("/store", "fileReservedSize=0")
	p.sendNumbered("Plain", 200)
	p.sendNumbered("Popped", 1)

	var topics []string
	lites := map[string]string{} // by parent
	offsets := map[string]int64{}
	all := drawNames(rng, 30)
	for i, name := range all {
		if rng.IntN(3) > 0 {
			if p.accepts(sendRequest(name, 0, name)) {
				topics = append(topics, name)
			}
		} else if p.accepts(topicRequest(name, "attributes", "+message.type=LITE")) {
			if lite := all[rng.IntN(len(all))]; p.accepts(sendRequest(name, 0, name+lite, message.PropLiteTopic, lite)) {
				lites[name] = lite
			}
		}
		p.call(popRequest(name, "Popped", time.Hour, 0, "initMode=0"))
		if p.accepts(request(codec.RequestUpdateConsumerOffset, "consumerGroup", name, "topic", "Plain", "queueId", "0", "commitOffset", strconv.Itoa(i))) {
			offsets[name] = int64(i)
		}
	}
	require.NotEmpty(t, topics)
	require.NotEmpty(t, offsets)

	readers := 0
	checkAndStop := func() {
		p.dispatched()
		for _, topic := range topics {
			require.Equal(t, []string{topic}, p.readAll(topic, 0, "*"))
		}
		for parent, lite := range lites {
			readers++
			require.Equal(t, []string{parent + lite}, p.readLite("reader"+strconv.Itoa(readers), parent, lite))
		}
		for group, offset := range offsets {
			require.Equal(t, offset, p.offset(codec.RequestQueryConsumerOffset, "consumerGroup", group, "topic", "Plain", "queueId", "0"), "%q", group)
		}
		awaitHead(t, p.b)
		require.NoError(t, stopBroker(p.b))
		requireSound(t, disk, p.b.Config().StoreDir())
	}
	checkAndStop()
	p = start("/store", "fileReservedSize=0")
	checkAndStop()
	p = start("/store")
	p.evict()
	clear(lites) // they have only their messages on the disk
	checkAndStop()

	restored := restore.Options{FS: disk, Config: tiered(t, s3, "/restored").Get()}
	_, err := restore.Verify(t.Context(), restored, func(err error) { t.Error(err) })
	require.NoError(t, err)
	_, err = restore.Run(t.Context(), restored)
	require.NoError(t, err)
	p = start("/restored")
	checkAndStop()
}

// requireSound runs the checks of `mqadmin store verify`.
func requireSound(t *testing.T, disk vfs.FS, dir string) {
	store, err := storetool.Open(storetool.Options{FS: disk, Dir: dir})
	require.NoError(t, err)
	report, err := store.Verify(t.Context(), storetool.VerifyOptions{})
	require.NoError(t, err)
	require.True(t, report.OK(), "%+v", report.Findings)
	require.Empty(t, VerifyFiles(disk, dir))
}

// Proves that the parents of lite topics have an index each on a file system that ignores case.
func TestLiteParentsThatDifferInCase(t *testing.T) {
	t.Parallel()
	disk := vfstest.FoldingFS{FS: vfstest.NewHeap()}
	parents := []string{"chats", "Chats", "a|b"}
	var sent []string
	for _, round := range []string{"first", "second"} {
		p := connect(t, startBroker(t, Options{FS: disk, Settings: settings(t, "/store")}))
		sent = append(sent, round)
		for i, parent := range parents {
			p.ask(topicRequest(parent, "attributes", "+message.type=LITE"), nil)
			p.send(parent, 0, round, message.PropLiteTopic, "x")
			p.dispatched()
			require.NoError(t, p.b.receive.Lites.Index(parent).CatchUp(t.Context()))
			require.Equal(t, sent, p.readLite(round+strconv.Itoa(i), parent, "x"))
		}
		require.NoError(t, stopBroker(p.b))
		indexes, err := disk.ReadDir("/store/rmq/lite")
		require.NoError(t, err)
		require.Len(t, indexes, len(parents))
	}
}
