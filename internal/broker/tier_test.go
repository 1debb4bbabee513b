package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/storetool"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/addon/tiering/tier"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/ops/restore"
	"rmq/internal/disk/objectstore/s3test"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// smallDisk are the keys of a broker that uploads at once, and keeps only the end of its log.
var smallDisk = []string{
	"mappedFileSizeCommitLog=65536", "maxMessageSize=16384", "fileReservedSize=1", "cleanResourceInterval=10", "deleteCommitLogFilesInterval=1",
	"flushConsumerOffsetInterval=50", "flushIntervalCommitLog=10", "flushCommitLogThoroughInterval=10",
	"tieredStoreGroupCommitSize=32768", "tieredStoreGroupCommitTimeout=50", "messageDelayLevel=1s 1s 1s 1s 1s",
}

// tiered returns the settings of such a broker.
func tiered(t *testing.T, s3 *s3test.Server, dir string, more ...string) *conf.Settings {
	t.Helper()
	return settings(t, dir, slices.Concat(smallDisk, s3.Keys(), more)...)
}

func until(t *testing.T, what string, f func() bool) {
	t.Helper()
	require.Eventually(t, f, eventually, 2*time.Millisecond, what)
}

// evict makes all messages so far leave the disk of the leader.
func (p *peer) evict() {
	p.tb.Helper()
	end := p.b.store.Max()
	polls := 0
	require.Eventually(p.tb, func() bool {
		// On a busy machine, padding at full speed would outrun the upload.
		if polls++; polls <= 200 || polls%50 == 0 {
			p.send("Padding", 0, strings.Repeat(".", 8000))
		}
		return p.b.store.Min() >= end
	}, eventually, 2*time.Millisecond, "the messages leave the disk")
	require.NoError(p.tb, p.b.store.RemoveExpiredQueues())
}

// metric returns the value of the only series of a metric.
func metric(t *testing.T, b *Broker, name string) float64 {
	t.Helper()
	for line := range strings.Lines(scraped(b)) {
		if strings.HasPrefix(line, name+"{") {
			v, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndex(line, " "):]), 64)
			require.NoError(t, err)
			return v
		}
	}
	require.Fail(t, "no metric "+name)
	return 0
}

// awaitHead returns when a restore would bring back all that a leader has now.
func awaitHead(t *testing.T, b *Broker) {
	t.Helper()
	require.NoError(t, b.saveProgress())
	require.NoError(t, b.saveTables())
	now := time.Now().UnixMilli()
	until(t, "a head is written", func() bool { return tierStats(b).Restorable > now })
}

// readAll returns the bodies of queue 0 of a topic from an offset on.
func (p *peer) readAll(topic string, offset int64, tags string) (bodies []string) {
	p.tb.Helper()
	for end := time.Now().Add(eventually); ; {
		got := p.pull("tool", topic, 0, offset, tags, 0)
		if strings.Contains(got.remark, "the bucket has not responded yet") && time.Now().Before(end) {
			continue // as a consumer does; the machine is busy
		}
		if got.code == protocol.ResponsePullNotFound || got.remark == "OFFSET_OVERFLOW_ONE" { // a follower has another code for the end
			return bodies
		}
		require.Contains(p.tb, []protocol.ResponseCode{protocol.ResponseSuccess, protocol.ResponsePullRetryImmediately}, got.code, got.remark)
		require.Greater(p.tb, got.header.NextBeginOffset, offset, got.remark)
		bodies = append(bodies, got.bodies()...)
		offset = got.header.NextBeginOffset
	}
}

// sendNumbered sends count messages to queue 0; every tenth has the tag X.
func (p *peer) sendNumbered(topic string, count int) (bodies []string) {
	p.tb.Helper()
	for i := range count {
		bodies = append(bodies, fmt.Sprint(topic, i))
		p.send(topic, 0, bodies[i], "TAGS", []string{"X", "Y"}[min(i%10, 1)], "KEYS", bodies[i], "n", strconv.Itoa(i))
	}
	p.dispatched()
	return bodies
}

// Proves that each request which reads messages finds them in the bucket.
func TestTierReads(t *testing.T) {
	t.Parallel()
	s3 := s3test.Start(t)
	b := startBroker(t, Options{Settings: tiered(t, s3, t.TempDir(), "enablePropertyFilter=true")})
	p := connect(t, b)
	p.ask(topicRequest("T", "attributes", "+reserve.time=8760"), nil)
	bodies := p.sendNumbered("T", 100)
	old := p.pull("tool", "T", 0, 40, "*", 0).records[0]
	b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 40)
	p.pull("G", "T", 0, 40, "*", 0)
	p.evict()
	require.True(t, b.store.Cold("T", 0, 99))

	require.Equal(t, bodies, p.readAll("T", 0, "*"))
	require.Equal(t, []string{"T80", "T90"}, p.readAll("T", 75, "X"))
	sql := with(pullRequest("tool", "T", 0, 0, "n = 2", 0), "expressionType", "SQL92")
	require.Equal(t, []string{"T2"}, parsePulled(t, p.call(sql)).bodies())

	queue := []string{"topic", "T", "queueId", "0"}
	require.Zero(t, p.offset(codec.RequestGetMinOffset, queue...))
	since := p.offset(codec.RequestSearchOffsetByTimestamp, append(queue, "timestamp", strconv.FormatInt(old.StoreTimestamp, 10))...)
	require.Equal(t, old.StoreTimestamp, p.pull("tool", "T", 0, since, "*", 0).records[0].StoreTimestamp)
	var stats protocol.TopicStatsTable
	p.ask(request(codec.RequestGetTopicStatsInfo, "topic", "T", "storage", "true"), &stats)
	require.InEpsilon(t, 100*old.Size, stats.Bytes, 0.1)
	require.Equal(t, (8760 * time.Hour).Milliseconds(), stats.RetentionMillis)
	require.Regexp(t, `rocketmq_consumer_lag_messages\{[^}]*consumer_group="G"[^}]*\} 60\n`, scraped(b))

	byID := p.ask(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(old.PhysicalOffset, 10)), nil)
	require.Equal(t, "T40", string(parseRecords(t, byID.Body)[0].Body))
	byKey := request(codec.RequestQueryMessage, "topic", "T", "key", "T40", "maxNum", "1", "beginTimestamp", "0", "endTimestamp", "9999999999999")
	require.Contains(t, p.refused(byKey, protocol.ResponseQueryNotFound), "not in the bucket")

	p.ask(sendBackRequest(&old, "G", 1), nil)
	require.Equal(t, "T40", string(p.await("%RETRY%G", 0, 0).Body))
	p.ask(sendBackRequest(&old, "G", -1), nil)
	require.Equal(t, "T40", string(p.await("%DLQ%G", 0, 0).Body))

	// A message that is popped from the bucket comes again from there.
	first := p.pop(popRequest("P", "T", time.Hour, 0, "initMode=0", "maxMsgNums=2"))
	require.Equal(t, []string{"T0", "T1"}, []string{first[0].body, first[1].body})
	require.Equal(t, protocol.ResponseSuccess, p.hide("P", "T", first[1], time.Millisecond))
	until(t, "the message comes again", func() bool {
		return slices.ContainsFunc(p.pop(popRequest("P", "T", time.Hour, 0, "maxMsgNums=1")), func(m popped) bool { return m.body == "T1" })
	})
	p.ask(request(codec.RequestInvokeBrokerToResetOffset, "group", "P", "topic", "T", "timestamp", "1", "isForce", "true"), nil)
	require.Equal(t, "T0", p.pop(popRequest("P", "T", time.Hour, 0))[0].body)

	// A topic that is created again has none of the old messages, by offset or by id.
	p.deleteTopic("T")
	p.evict()
	p.send("T", 0, "new")
	p.dispatched()
	require.Equal(t, int64(100), p.offset(codec.RequestGetMinOffset, queue...))
	require.Equal(t, protocol.ResponsePullOffsetMoved, p.pull("tool", "T", 0, 0, "*", 0).code)
	p.refused(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(old.PhysicalOffset, 10)), protocol.ResponseSystemError)
}

// Proves that a commit which is repeated once its message is only in the bucket adds no message, and is not called rolled back.
func TestTierRepeatedCommit(t *testing.T) {
	t.Parallel()
	p := connect(t, startBroker(t, Options{Settings: tiered(t, s3test.Start(t), t.TempDir())}))
	sent := p.ask(half("T", "once", "UNIQ_KEY", "U1"), nil)
	p.ask(ended(t, sent, message.FlagCommit), nil)
	p.evict()
	require.Contains(t, p.refused(ended(t, sent, message.FlagCommit), protocol.ResponseSystemError), "its outcome stands")
	require.Equal(t, []string{"once"}, p.readAll("T", 0, "*"))
}

// Proves that a bucket that hangs delays no send, no read from the disk and no scrape, and moves no consumer.
func TestTierHangs(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	s3, dir := s3test.Start(t), t.TempDir()
	b := startBroker(t, Options{Settings: tiered(t, s3, dir)})
	p := connect(t, b)
	bodies := p.sendNumbered("T", 10)
	first := strconv.FormatInt(p.pull("tool", "T", 0, 0, "*", 0).records[0].PhysicalOffset, 10)
	p.evict()
	require.NoError(t, stopBroker(b))

	s3.Set(s3test.Hang)
	b = startBroker(t, Options{Settings: tiered(t, s3, dir, "pullMessageThreadPoolNums=1")})
	p = connect(t, b)
	b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 0)
	cold := p.start(pullRequest("G", "T", 0, 0, "*", 0))
	p.send("Hot", 0, "hot")
	require.Equal(t, "hot", p.pop(popRequest("P", "Hot", time.Hour, 0, "initMode=0"))[0].body)
	got := <-cold
	require.Equal(t, protocol.ResponseSystemError, got.code)
	require.Contains(t, got.remark, "in the bucket")
	require.Zero(t, got.header.NextBeginOffset)
	require.Contains(t, p.refused(popRequest("P", "T", time.Hour, 0, "initMode=0"), protocol.ResponseSystemError), "in the bucket")
	require.Contains(t, p.refused(request(codec.RequestViewMessageByID, "offset", first), protocol.ResponseSystemError), "in the bucket")
	require.Greater(t, metric(t, b, "rmq_tier_loss_seconds"), 2.0)
	require.NoError(t, stopBroker(b))

	s3.Set(s3test.None)
	p = connect(t, startBroker(t, Options{Settings: tiered(t, s3, dir)}))
	require.Equal(t, bodies, p.readAll("T", 0, "*"))
}

// Proves that a bucket which is away until the disk is full makes the broker reject sends, also after a restart, and that
// no acknowledged message is lost.
func TestTierAwayUntilDiskIsFull(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	s3, disk := s3test.Start(t), vfstest.NewHeap()
	disk.SetClock(time.Now)
	disk.SetCapacity(8 << 20)
	start := func() *peer {
		return connect(t, startBroker(t, Options{FS: disk, Settings: tiered(t, s3, "/store", "diskSpaceCleanForciblyRatio=30", "diskSpaceWarningLevelRatio=35")}))
	}
	p := start()
	awaitHead(t, p.b)
	s3.Set(s3test.Unavailable)
	var acked []string
	full := func() bool {
		body := fmt.Sprint(len(acked), strings.Repeat(".", 10000))
		resp := p.call(sendRequest("T", 0, body))
		if resp.Code == int32(protocol.ResponseSuccess) {
			acked = append(acked, body)
			return false
		}
		require.Contains(t, p.require(resp, protocol.ResponseServiceNotAvailable), "full")
		return true
	}
	until(t, "sends are rejected", full)
	require.Positive(t, metric(t, p.b, "rmq_tier_failures_total"))
	until(t, "it is reported", func() bool { return has(p.b, health.BucketFailing) })
	require.NoError(t, stopBroker(p.b))
	p = start()
	until(t, "sends are rejected again", full)

	s3.Set(s3test.None)
	until(t, "sends resume", func() bool { return !full() })
	p.dispatched()
	require.Equal(t, acked, p.readAll("T", 0, "*"))
	require.Zero(t, p.b.store.Stats().ForcedBytes)
}

// Proves that wrong settings end a first start with one line, that no secret is shown, and that a store does not silently
// go on without its bucket.
func TestTierSettings(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	s3, dir := s3test.Start(t), t.TempDir()
	startFails := func(s *conf.Settings) string {
		b, err := New(Options{Settings: s})
		require.NoError(t, err)
		err = b.Start(t.Context())
		require.Error(t, err)
		require.NotRegexp(t, "\n|"+s3test.SecretKey, err.Error())
		return err.Error()
	}
	require.Contains(t, startFails(tiered(t, s3, dir, "objectStoreBucket=missing")), "correct objectStoreBucket")
	require.Contains(t, startFails(tiered(t, s3, dir, "objectStoreEndpoint=http://127.0.0.1:"+strconv.Itoa(ports(t)))), "check objectStoreEndpoint")
	s3.Choose(func(r *http.Request) s3test.Fault {
		return map[string]s3test.Fault{http.MethodPut: s3test.Full}[r.Method]
	})
	require.Contains(t, startFails(tiered(t, s3, dir)), "the bucket cannot be used: PUT")
	for text, want := range map[string]string{
		"objectStoreBucket=b":                             "name the server",
		"objectStoreEndpoint=h":                           "name an existing bucket",
		"objectStoreEndpoint=h\nobjectStoreBucket=s3://b": "only the name",
		"objectStoreEndpoint=http://a:" + s3test.SecretKey + "@h\nobjectStoreBucket=b":         "******@h: use https",
		"objectStoreEndpoint=h/b\nobjectStoreBucket=b":                                         "without a user, a bucket or a path",
		"objectStoreEndpoint=h\nobjectStoreBucket=b\nobjectStoreSecretKey=" + s3test.SecretKey: "together with objectStoreAccessKey",
		"objectStoreEndpoint=h\ntieredStoreFilePath=/b":                                        "use one of them",
		"tieredStoreFilePath=/b\nobjectStorePrefix=../a":                                       "use a relative path",
	} {
		_, _, err := conf.LoadConfig(conf.LoadOptions{Text: []byte(text)})
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), s3test.SecretKey)
	}

	var signed atomic.Value
	s3.Choose(func(r *http.Request) s3test.Fault {
		signed.Store(r.Header.Get("Authorization") + " " + r.URL.Path)
		return s3test.None
	})
	logFile, err := os.Create(path.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer logFile.Close()
	b := startBroker(t, Options{
		Logger:   slog.New(slog.NewTextHandler(logFile, nil)),
		Settings: tiered(t, s3, dir, "objectStorePrefix=a/b", "objectStoreRegion=eu-test-1", "objectStoreAddressing=path", "tieredStoreCacheSize=16M", "tieredStoreFileReservedTime=100"),
	})
	p := connect(t, b)
	p.send("T", 0, "old")
	p.evict()
	require.Regexp(t, "/eu-test-1/s3/", signed.Load())
	require.NotEmpty(t, slices.Collect(func(yield func(string) bool) {
		for o := range s3.Open(t).List(t.Context(), "a/b/DefaultCluster/broker-a/") {
			if o.Key != "" && !yield(o.Key) {
				return
			}
		}
	}))
	require.Equal(t, 100*time.Hour, b.meta.Retention("T"))
	shown := string(p.ask(request(codec.RequestGetBrokerConfig), nil).Body) + scraped(b)
	require.NoError(t, stopBroker(b))
	logged, err := os.ReadFile(logFile.Name())
	require.NoError(t, err)
	require.NotRegexp(t, s3test.SecretKey+"|"+s3test.AccessKey, shown+string(logged))

	require.Contains(t, startFails(settings(t, dir, smallDisk...)), "tieredStorageLevel=DISABLE")
	b = startBroker(t, Options{Settings: settings(t, dir, append(smallDisk, "tieredStorageLevel=DISABLE")...)})
	p = connect(t, b)
	p.send("T", 0, "lost")
	p.evict()
	require.Contains(t, p.refused(pullRequest("G", "T", 0, 0, "*", 0), protocol.ResponseSystemError), "DISABLE")
	p.send("T", 0, "new")
	require.NoError(t, stopBroker(b))

	// With its bucket again it has the old messages, and skips those that were never uploaded.
	p = connect(t, startBroker(t, Options{Settings: tiered(t, s3, dir, "objectStorePrefix=a/b")}))
	p.evict()
	require.Equal(t, []string{"old", "new"}, p.readAll("T", 0, "*"))
}

// Proves that a topic's own retention works without a bucket if it is shorter than the broker's, and is rejected otherwise.
func TestReserveTime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func(later time.Duration) *peer {
		clock := new(movedClock)
		clock.move(later)
		return connect(t, startBroker(t, Options{Clock: clock.now, Settings: settings(t, dir, "cleanResourceInterval=1")}))
	}
	p := start(0)
	for value, want := range map[string]string{"73": "above fileReservedTime=72", "0": "from 1 on", "x": "from 1 on", "1,+message.type=LITE": "lite topics"} {
		require.Contains(t, p.refused(topicRequest("T", "attributes", "+reserve.time="+value), protocol.ResponseSystemError), want)
	}
	p.ask(topicRequest("T", "attributes", "+reserve.time=1"), nil)
	p.sendNumbered("T", 3)
	other := p.sendNumbered("Other", 3)
	old := p.pull("G", "T", 0, 0, "*", 0).records[0]
	require.NoError(t, stopBroker(p.b))

	p = start(40 * time.Minute)
	p.send("T", 0, "young")
	require.NoError(t, p.b.meta.ExpireTopics(t.Context()))
	require.Len(t, p.readAll("T", 0, "*"), 4)
	require.NoError(t, stopBroker(p.b))

	p = start(70 * time.Minute)
	p.refused(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(old.PhysicalOffset, 10)), protocol.ResponseSystemError)
	until(t, "the old messages expire", func() bool { return p.offset(codec.RequestGetMinOffset, "topic", "T", "queueId", "0") == 3 })
	require.Equal(t, []string{"young"}, p.readAll("T", 3, "*"))
	require.Equal(t, other, p.readAll("Other", 0, "*"))
}

// Proves that a corrupt record does not make the messages before it expire.
func TestReserveTimeAndCorruption(t *testing.T) {
	t.Parallel()
	s := settings(t, t.TempDir())
	start := func(later time.Duration) *peer {
		clock := new(movedClock)
		clock.move(later)
		return connect(t, startBroker(t, Options{Clock: clock.now, Settings: s}))
	}
	p := start(0)
	p.ask(topicRequest("T", "attributes", "+reserve.time=1"), nil)
	p.sendNumbered("T", 1)
	require.NoError(t, stopBroker(p.b))
	p = start(50 * time.Minute)
	p.sendNumbered("T", 99)
	middle := p.pull("G", "T", 0, 50, "*", 0).records[0]
	require.NoError(t, stopBroker(p.b))

	p = start(70 * time.Minute)
	f, err := os.OpenFile(path.Join(s.Get().StorePathCommitLog, fmt.Sprintf("%020d", 0)), os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{'!'}, middle.PhysicalOffset+89) // in the body
	require.NoError(t, errors.Join(err, f.Close()))
	require.NoError(t, p.b.meta.ExpireTopics(t.Context()))
	require.EqualValues(t, 1, p.offset(codec.RequestGetMinOffset, "topic", "T", "queueId", "0"))
}

// Proves that a restore rejects a retention that would delete messages: one below the former, or any that a long time
// since the loss has used up.
func TestRestoreKeepsRetention(t *testing.T) {
	t.Parallel()
	for before, want := range map[time.Duration]string{0: "for longer: set it to at least 100,", 50 * time.Hour: "ones too: set it to at least 151,"} {
		s3 := s3test.Start(t)
		clock := new(movedClock)
		clock.move(-before)
		p := connect(t, startBroker(t, Options{Clock: clock.now, Settings: tiered(t, s3, t.TempDir())}))
		p.change("tieredStoreFileReservedTime=100")
		p.send("T", 0, "old")
		sent := clock.now().UnixMilli()
		until(t, "a head is written", func() bool { return tierStats(p.b).Restorable > sent })
		require.NoError(t, stopBroker(p.b))

		dir := t.TempDir()
		_, err := restore.Run(t.Context(), restore.Options{Config: tiered(t, s3, dir).Get()})
		require.ErrorContains(t, err, want)
		_, err = restore.Run(t.Context(), restore.Options{Config: tiered(t, s3, dir, "tieredStoreFileReservedTime=151").Get()})
		require.NoError(t, err)
	}
}

// Proves that neither a scrape nor the reader of a connection requests a timed or half message from the bucket.
func TestTierKeepsScrapesAndReadersFree(t *testing.T) {
	t.Parallel()
	s3 := s3test.Start(t)
	p := connect(t, startBroker(t, Options{Settings: tiered(t, s3, t.TempDir())}))
	p.send("Timed", 0, "far", "TIMER_DELAY_MS", "3600000")
	until(t, "the timer has the message", func() bool { return p.b.delay.Timer.State().Read == 1 })
	p.change("timerStopDequeue=true")
	open := p.ask(half("Paid", "open", "UNIQ_KEY", "7F01"), nil)
	p.evict()
	require.NotContains(t, scraped(p.b), "timer_bound_s=")

	held, release := make(chan struct{}, 1), make(chan struct{})
	s3.Choose(func(r *http.Request) s3test.Fault {
		if r.Header.Get("Range") != "" {
			run.Wake(held)
			<-release
		}
		return s3test.None
	})
	defer close(release)
	end := p.start(ended(t, open, message.FlagCommit))
	<-held
	p.send("Hot", 0, "hot")
	require.Empty(t, end, "the send has waited for the transaction")
}

// nodesOf returns the keys of each node of a topology. The first leads.
func nodesOf(t *testing.T, topology string) [][]string {
	t.Helper()
	port := ports(t)
	switch topology {
	case "pair":
		return [][]string{
			{"brokerRole=SYNC_MASTER", "listenPort=" + strconv.Itoa(port)},
			{"brokerRole=SLAVE", "brokerId=1", "haMasterAddress=127.0.0.1:" + strconv.Itoa(port+2)},
		}
	case "raft":
		group := []string{
			"enableDLegerCommitLog=true", "dLegerGroup=g", "preferredLeaderId=n0", "raftHeartbeatTimeout=1000",
			fmt.Sprintf("dLegerPeers=n0-127.0.0.1:%d;n1-127.0.0.1:%d;n2-127.0.0.1:%d", port, port+1, port+2),
		}
		group = slices.Clip(group)
		return [][]string{append(group, "dLegerSelfId=n0"), append(group, "dLegerSelfId=n1"), append(group, "dLegerSelfId=n2")}
	}
	return [][]string{nil}
}

// startNodes runs brokers, and waits until the first leads all others.
func startNodes(t *testing.T, all []*conf.Settings) (nodes []*Broker) {
	t.Helper()
	for _, s := range all {
		nodes = append(nodes, startBroker(t, Options{Settings: s}))
	}
	awaitInSync(t, nodes[0], len(nodes)-1)
	return nodes
}

// awaitInSync waits until b leads so many replicas that are in sync.
func awaitInSync(t *testing.T, b *Broker, replicas int) {
	t.Helper()
	until(t, "it leads the others", func() bool {
		inSync := 0
		for _, p := range b.Replication().Peers {
			if p.InSync {
				inSync++
			}
		}
		return b.lead.Writes() && inSync == replicas
	})
}

// Proves that after the loss of all disks each topology comes back with its messages, ids, metadata, offsets and all that
// was pending, and that this works a second time. Followers read the bucket too.
func TestRestore(t *testing.T) {
	for _, topology := range []string{"single", "pair", "raft"} {
		t.Run(topology, func(t *testing.T) {
			if topology != "single" {
				labtest.Long(t)
			}
			t.Parallel()
			s3 := s3test.Start(t)
			newDisks := func() (all []*conf.Settings) {
				for _, keys := range nodesOf(t, topology) {
					all = append(all, tiered(t, s3, t.TempDir(), keys...))
				}
				return all
			}
			nodes := startNodes(t, newDisks())
			restored := func() *peer {
				s3.Set(s3test.Unavailable)
				connect(t, nodes[0]).send("T", 0, "lost")
				for _, b := range slices.Backward(nodes) {
					require.NoError(t, stopBroker(b))
				}
				s3.Set(s3test.None)
				all := newDisks()
				_, err := restore.Run(t.Context(), restore.Options{Config: all[0].Get()})
				require.NoError(t, err)
				_, err = restore.Run(t.Context(), restore.Options{Config: all[0].Get()})
				require.ErrorIs(t, err, storetool.ErrExists)
				nodes = startNodes(t, all)
				return connect(t, nodes[0])
			}

			p := connect(t, nodes[0])
			p.ask(topicRequest("T", "attributes", "+reserve.time=8760"), nil)
			p.ask(withBody(request(codec.RequestAuthCreateUser, "username", "eve"), `{"password":"e"}`), nil)
			bodies := p.sendNumbered("T", 50)
			old := p.pull("G", "T", 0, 20, "*", 0).records[0]
			p.b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 20)
			taken := p.pop(popRequest("P", "T", time.Hour, 0, "initMode=0", "maxMsgNums=2"))
			require.Equal(t, protocol.ResponseSuccess, p.ack("P", "T", taken[0]))
			p.send("Deleted", 0, "gone")
			p.deleteTopic("Deleted")
			p.evict()
			bodies = append(bodies, "last")
			p.send("T", 0, "last")
			p.send("Paid", 0, "first")
			open := p.ask(half("Paid", "open", "UNIQ_KEY", "7F01"), nil)
			p.change("timerStopDequeue=true")
			p.send("Timed", 0, "timed", "TIMER_DELAY_MS", "300")
			awaitHead(t, p.b)

			p = restored()
			require.Equal(t, bodies, p.readAll("T", 0, "*"))
			require.Equal(t, 8760*time.Hour, p.b.meta.Retention("T"))
			require.Contains(t, string(p.ask(request(codec.RequestAuthListUser), nil).Body), "eve")
			require.Equal(t, int64(20), p.offset(codec.RequestQueryConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0"))
			require.Equal(t, "T2", p.pop(popRequest("P", "T", time.Hour, 0))[0].body)
			require.Equal(t, protocol.ResponseSuccess, p.ack("P", "T", taken[1]))
			p.ask(sendBackRequest(&old, "G", 1), nil)
			require.Equal(t, "T20", string(p.await("%RETRY%G", 0, 0).Body))
			p.ask(ended(t, open, message.FlagCommit), nil)
			require.Equal(t, "open", string(p.await("Paid", 0, 1).Body))
			p.change("timerStopDequeue=false")
			require.Equal(t, "timed", string(p.await("Timed", 0, 0).Body))
			require.Equal(t, "1", p.send("Deleted", 0, "again").GetString("queueOffset"))
			require.Equal(t, protocol.ResponsePullOffsetMoved, p.pull("tool", "Deleted", 0, 0, "*", 0).code)

			// A consumer that had got the lost message does not skip the one that takes its offset.
			bodies = append(bodies, "new")
			require.Equal(t, "51", p.send("T", 0, "new").GetString("queueOffset"))
			require.Equal(t, int64(51), p.pull("G", "T", 0, 52, "*", 0).header.NextBeginOffset)
			p.evict()
			for _, b := range nodes[1:] {
				until(t, "a follower has caught up", func() bool { return b.store.Min() >= p.b.store.Min() })
				require.Equal(t, bodies, connect(t, b).readAll("T", 0, "*"))
			}
			awaitHead(t, p.b)

			p = restored()
			require.Equal(t, bodies, p.readAll("T", 0, "*"))
			require.Equal(t, "timed", p.readAll("Timed", 0, "*")[0])
			report, err := restore.Verify(t.Context(), restore.Options{Config: p.b.Config()}, func(err error) { t.Error(err) })
			require.NoError(t, err)
			require.Greater(t, report.Read.Messages, int64(len(bodies)))
			require.Zero(t, metric(t, p.b, "rmq_tier_twin"))
		})
	}
}

// Proves that a node which has not got the keys yet says so, is not promoted, moves no consumer past messages in the bucket,
// and keeps the log that is not uploaded.
func TestTierNodeWithoutKeys(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	s3, keys := s3test.Start(t), nodesOf(t, "pair")
	nodes := startNodes(t, []*conf.Settings{
		tiered(t, s3, t.TempDir(), keys[0]...), settings(t, t.TempDir(), slices.Concat(smallDisk, keys[1])...),
	})
	master, slave := connect(t, nodes[0]), connect(t, nodes[1])
	master.send("T", 0, "old")
	sent := master.b.store.Max()
	master.evict()
	until(t, "the message leaves the slave's disk", func() bool { return slave.b.store.Min() >= sent })
	require.NoError(t, slave.b.store.RemoveExpiredQueues())

	const why = "give this node the objectStore keys"
	require.Contains(t, slave.refused(pullRequest("G", "T", 0, 0, "*", 0), protocol.ResponseSystemError), why)
	require.Contains(t, slave.refused(request(codec.RequestPromoteReplica, "acceptLoss", "true"), protocol.ResponseSystemError), why)
	require.Contains(t, strings.Join(slave.b.monitor.Notes(), ""), why)

	s3.Set(s3test.Unavailable)
	end := master.b.store.Max()
	for range 60 {
		master.send("Padding", 0, strings.Repeat(".", 8000))
	}
	labtest.Never(t, 500*time.Millisecond, "the slave deletes what the bucket lacks", func() bool { return slave.b.store.Min() > end })
}

// Proves that each node of a raft group repairs its log from the bucket when all three have the same page corrupt.
func TestTierRepairsGroup(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	s3 := s3test.Start(t)
	var all []*conf.Settings
	for _, keys := range nodesOf(t, "raft") {
		all = append(all, tiered(t, s3, t.TempDir(), append(keys, "fileReservedSize=0")...))
	}
	nodes := startNodes(t, all)
	p := connect(t, nodes[0])
	bodies := p.sendNumbered("T", 400)
	page := p.pull("tool", "T", 0, 30, "*", 0).records[0].PhysicalOffset &^ 4095
	awaitHead(t, p.b)
	for _, b := range nodes {
		require.NoError(t, stopBroker(b))
	}

	nodes = startNodes(t, all)
	for _, s := range all {
		f, err := os.OpenFile(path.Join(s.Get().StorePathCommitLog, fmt.Sprintf("%020d", page&^65535)), os.O_RDWR, 0)
		require.NoError(t, err)
		_, err = f.WriteAt(make([]byte, 4096), page&65535)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	for _, b := range nodes {
		until(t, "the page is repaired", func() bool {
			return connect(t, b).pull("tool", "T", 0, 30, "*", 0).code == protocol.ResponseSuccess
		})
		require.Equal(t, bodies, connect(t, b).readAll("T", 0, "*"))
		require.Positive(t, b.store.Stats().Repairs)
		require.Zero(t, b.store.Stats().Losses)
	}
}

// Proves that a timed message is delivered although its record left the disk while it waited, and that lite topics work
// beside a bucket, with their local messages.
func TestTierWithTimersAndLiteTopics(t *testing.T) {
	t.Parallel()
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), append(smallDisk, "tieredStoreFilePath="+t.TempDir(), "timerStopDequeue=true")...)})
	p := connect(t, b)
	p.send("Timed", 0, "timed", "TIMER_DELAY_MS", "1")
	p.ask(topicRequest("Chats", "attributes", "+message.type=LITE"), nil)
	p.send("Chats", 0, "old", "__LITE_TOPIC", "a")
	p.evict()
	require.True(t, b.store.Cold(message.TopicTimer, 0, 0))
	p.change("timerStopDequeue=false")
	require.Equal(t, "timed", string(p.await("Timed", 0, 0).Body))
	require.Equal(t, int64(1), p.offset(codec.RequestGetMinOffset, "topic", "Chats", "queueId", "0"))
}

func tierStats(b *Broker) tier.Stats {
	return b.store.Tier.(interface{ Stats() tier.Stats }).Stats()
}
