package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/control"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// lazyBroker is a broker whose log is synced when the test asks for it, as between two periodic flushes of ASYNC_FLUSH.
func lazyBroker(t *testing.T, disk *vfstest.Heap) (*Broker, *peer) {
	b := startBroker(t, Options{FS: disk, Rebooted: true, Settings: settings(t, "/store", "flushDiskType=ASYNC_FLUSH",
		"flushIntervalCommitLog=3600000", "flushCommitLogThoroughInterval=3600000", "messageDelayLevel=1s")})
	return b, connect(t, b)
}

// flushLog syncs the log. It saves the tables first: a new topic is saved in the background, with a sync that would come later.
func flushLog(t *testing.T, b *Broker) {
	require.NoError(t, b.saveTables())
	require.NoError(t, b.store.Backend.(interface{ Flush(context.Context) error }).Flush(t.Context()))
}

// cutBroker starts a broker on what a power cut leaves of a disk, where that is the queue up to end.
func cutBroker(t *testing.T, disk *vfstest.Heap, topic string, queue int32, end int64) (*Broker, *peer) {
	for seed := range uint64(100) {
		b, p := lazyBroker(t, disk.CrashImage(seed))
		// As the broker found the queue: it delivers delayed messages as soon as it runs.
		if b.store.EndsAt(b.clients.Inherited, topic, queue) == end {
			t.Logf("seed %d", seed)
			return b, p
		}
		require.NoError(t, stopBroker(b))
	}
	require.FailNow(t, "no cut takes the end of the log")
	return nil, nil
}

// beforeCut is a broker with ten messages on its disk and five in its page cache. known: the group has committed an offset on the disk.
func beforeCut(t *testing.T, known bool) (*vfstest.Heap, *Broker) {
	disk := vfstest.NewHeap()
	b, p := lazyBroker(t, disk)
	for i := range 10 {
		p.send("T", 0, "old"+strconv.Itoa(i))
	}
	if known {
		b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 3)
		require.NoError(t, b.clients.Offsets.Save())
	}
	flushLog(t, b)
	for i := range 5 {
		p.send("T", 0, "lost"+strconv.Itoa(i))
	}
	return disk, b
}

// Proves that a group gets every message that is acked after a power cut, though the cut takes messages that it has consumed, and
// also if all that it has ever committed is after the cut.
func TestOffsetsAfterPowerCut(t *testing.T) {
	for _, known := range []bool{false, true} {
		disk, b := beforeCut(t, known)
		b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 15)
		require.NoError(t, b.clients.Offsets.Save())

		b, p := cutBroker(t, disk, "T", 0, 10)
		for i := range 5 {
			p.send("T", 0, "new"+strconv.Itoa(i))
		}
		p.dispatched()
		// A member that was connected all the time goes on with what comes now, and does not put the group ahead of it.
		// Nor does a slave that has served the lost messages, whether its offsets arrive before the member or after it.
		fromSlave := []clients.LocalOffset{{Group: "G", Topic: "T", Offset: 13, At: b.env.Clock().UnixMilli() - 1}}
		b.clients.Offsets.Merge(fromSlave)
		b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 13)
		moved := p.pull("G", "T", 0, 13, "*", 0)
		require.Equal(t, protocol.ResponsePullOffsetMoved, moved.code)
		require.EqualValues(t, 10, moved.header.NextBeginOffset)
		at, ok := b.clients.Offsets.Query([]byte("G"), []byte("T"), 0)
		require.True(t, ok)
		require.LessOrEqual(t, at, int64(10))
		got := p.pull("G", "T", 0, at, "*", 0).bodies()
		require.Equal(t, []string{"new0", "new1", "new2", "new3", "new4"}, got[len(got)-5:], "the group goes on at %d", at)
		require.Zero(t, b.clients.Offsets.Merge(fromSlave))
	}
}

// Proves that a member which was connected all the time gets every message that is acked after a power cut, though the broker starts
// once more before the member comes back.
func TestOffsetsAfterPowerCutAndKill(t *testing.T) {
	for _, known := range []bool{false, true} {
		for _, cuts := range []int{1, 2} {
			t.Run(fmt.Sprintf("known %t, %d cuts", known, cuts), func(t *testing.T) {
				disk, _ := beforeCut(t, known)
				var want []string
				for cut := range cuts {
					b, p := cutBroker(t, disk, "T", 0, int64(10+cut))
					disk = b.o.FS.(*vfstest.Heap)
					body := "new" + strconv.Itoa(cut)
					p.send("T", 0, body)
					want = append(want, body)
					flushLog(t, b)
				}
				b := startBroker(t, Options{FS: disk.KillImage(), Settings: settings(t, "/store")})
				p := connect(t, b)
				for i := range 10 {
					body := "last" + strconv.Itoa(i)
					p.send("T", 0, body)
					want = append(want, body)
				}
				p.dispatched()
				moved := p.pull("G", "T", 0, 15, "*", 0)
				require.Equal(t, protocol.ResponsePullOffsetMoved, moved.code)
				got := p.pull("G", "T", 0, moved.header.NextBeginOffset, "*", 0).bodies()
				require.Subset(t, got, want)
			})
		}
	}
}

// Proves that a delayed message which is on the disk arrives though a power cut takes the copy that was just delivered.
func TestDelayedAfterPowerCut(t *testing.T) {
	t.Parallel()
	disk := vfstest.NewHeap()
	b, p := lazyBroker(t, disk)
	p.send("T", 0, "first")
	p.send("T", 0, "delayed", "DELAY", "1")
	p.dispatched()
	flushLog(t, b)
	require.Equal(t, "delayed", string(p.await("T", 0, 1).Body))
	require.Eventually(t, func() bool { return b.delay.Schedule.Progress()[1] == [2]int64{1, 1} }, eventually, time.Millisecond)
	require.NoError(t, b.delay.Schedule.Save())

	_, p = cutBroker(t, disk, "T", 0, 1)
	require.Equal(t, "delayed", string(p.await("T", 0, 1).Body))
}

// Proves that what an administrator is told to be done survives a power cut at once, whatever the flush mode.
func TestConfirmedChangesSurvivePowerCut(t *testing.T) {
	disk := vfstest.NewHeap()
	b, p := lazyBroker(t, disk)
	p.require(p.call(topicRequest("T")), protocol.ResponseSuccess)
	require.NoError(t, b.meta.Groups.Put(protocol.NewSubscriptionGroupConfig("G")))
	for seed := range uint64(5) {
		again, _ := lazyBroker(t, disk.CrashImage(seed))
		require.NotNil(t, again.meta.Topics.Get("T"), "seed %d", seed)
		require.NotNil(t, again.meta.Groups.Get("G"), "seed %d", seed)
		require.NoError(t, stopBroker(again))
	}
}

// Proves that a slave which is new to a master that was started again knows who holds which queue: once it is promoted it must not give
// them to others, while their holders trust their locks.
func TestNewSlaveKnowsLocks(t *testing.T) {
	dir, ha := t.TempDir(), strconv.Itoa(ports(t))
	o := Options{Settings: settings(t, path.Join(dir, "m"), "brokerRole=ASYNC_MASTER", "haListenPort="+ha)}
	master := startBroker(t, o)
	m := connect(t, master)
	m.require(m.call(topicRequest("T")), protocol.ResponseSuccess)
	require.Len(t, m.lockOf("G", "c1", 0, 1), 2)
	require.NoError(t, stopBroker(master))
	startBroker(t, o)
	slave := startBroker(t, Options{Settings: settings(t, path.Join(dir, "s"), "brokerRole=SLAVE", "brokerId=1", "haMasterAddress=127.0.0.1:"+ha)})
	require.Eventually(t, func() bool { return slave.clients.Locks.HasUnexpired("G") }, eventually, 5*time.Millisecond)
}

// Proves that what another broker has written into the files of a store counts, as after a time with Apache's, and that the next start finds
// it in the log.
func TestFilesOfAnotherBroker(t *testing.T) {
	disk := vfstest.NewHeap()
	b, p := lazyBroker(t, disk)
	p.require(p.call(topicRequest("T")), protocol.ResponseSuccess)
	p.send("T", 0, "a")
	b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 1)
	require.NoError(t, stopBroker(b))
	edit := func(name, old, now string) {
		file := "/store/config/" + name + ".json"
		text, err := vfs.ReadFile(disk, file)
		require.NoError(t, err)
		require.Contains(t, string(text), old)
		doc, _, _ := strings.Cut(string(text), tables.OriginField)
		require.NoError(t, vfs.WriteSynced(disk, file, os.O_TRUNC, 0o644, []byte(strings.Replace(doc+"}", old, now, 1))))
	}
	edit(clients.OffsetsName, `"T@G":{"0":1}`, `"T@G":{"0":0}`)
	edit(metadata.TopicsName, `"T":{`, `"U":{"topicName":"U","perm":6,"readQueueNums":3,"writeQueueNums":3},"T":{`)
	for range 2 {
		b, _ = lazyBroker(t, disk)
		at, ok := b.clients.Offsets.Query([]byte("G"), []byte("T"), 0)
		require.True(t, ok)
		require.Zero(t, at)
		require.NotNil(t, b.meta.Topics.Get("U"))
		require.NoError(t, stopBroker(b))
		for _, name := range []string{clients.OffsetsName, metadata.TopicsName} { // the log alone
			for _, end := range []string{"", ".bak"} {
				if err := disk.Remove("/store/config/" + name + ".json" + end); err != nil {
					require.ErrorIs(t, err, os.ErrNotExist)
				}
			}
		}
	}
}

// Proves that changes which release 78ad959 has left beside a large table after a kill are taken over.
func TestChangesOfEarlierRelease(t *testing.T) {
	disk := vfstest.NewHeap()
	version := `{"stateVersion":0,"timestamp":1798000000000,"counter":7}`
	write := func(name, text string) {
		require.NoError(t, vfs.WriteSynced(disk, "/store/config/"+name, os.O_CREATE, 0o644, []byte(text)))
	}
	require.NoError(t, disk.MkdirAll("/store/config", 0o755))
	write("topics.json", `{"dataVersion":`+version+`,"topicConfigTable":{"old":{"topicName":"old","perm":6,"readQueueNums":1,"writeQueueNums":1},"gone":{"topicName":"gone","perm":6,"readQueueNums":1,"writeQueueNums":1}}}`)
	write("topics.json.changes", version+"\n"+`{"dataVersion":`+version+`,"topicConfigTable":{"new":{"topicName":"new","perm":6,"readQueueNums":2,"writeQueueNums":2}}}`+"\n"+
		`{"dataVersion":`+version+`,"topicConfigTable":{"gone":null}}`+"\n"+`{"dataVer`)
	b, _ := lazyBroker(t, disk)
	require.NotNil(t, b.meta.Topics.Get("old"))
	require.Nil(t, b.meta.Topics.Get("gone"))
	require.EqualValues(t, 2, b.meta.Topics.Get("new").ReadQueueNums)
	require.NoError(t, stopBroker(b))
	_, err := disk.Stat("/store/config/topics.json.changes")
	require.ErrorIs(t, err, os.ErrNotExist)
}

// Proves that no client reads the tables of a broker, however it asks, and that passwords do not stand in the log where nodes have a secret.
func TestTablesAreNotForClients(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"s3cret"}`,
		`initAuthenticationUser={"username":"admin","password":"open sesame"}`)})
	p := connect(t, b)
	p.send("T", 0, "a")
	require.NoError(t, b.saveTables())
	p.dispatched()
	users := int32(6)
	low, high, _ := b.store.QueueRange(tablelog.Topic, users)
	require.Less(t, low, high)
	entries, err := b.store.Entries(tablelog.Topic, users, high-1, 1)
	require.NoError(t, err)
	r, err := b.store.Lookup(entries[0].Offset)
	require.NoError(t, err)
	r.Each(func(rec []byte) {
		require.Contains(t, string(rec), tablelog.Topic)
		require.NotContains(t, string(rec), "sesame")
	})
	r.Release()

	require.NotEqual(t, protocol.ResponseSuccess, p.pull("G", tablelog.Topic, int(users), high-1, "*", 0).code)
	resp := p.call(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(entries[0].Offset, 10)))
	require.NotZero(t, resp.Code)
	require.Empty(t, resp.Body)
	resp = p.call(sendBackRequest(&message.Record{PhysicalOffset: entries[0].Offset}, "G", 1))
	require.NotZero(t, resp.Code)
	require.NotZero(t, p.call(sendRequest(tablelog.Topic, 0, "mine")).Code)
	require.NotZero(t, p.call(topicRequest(tablelog.Topic)).Code)
}

// Proves that a table is the same whether its file is read line by line or as JSON of any form, and that a changed line is not passed over.
func TestLoadRows(t *testing.T) {
	disk := vfstest.NewHeap()
	b := startBroker(t, Options{FS: disk, Settings: settings(t, "/store")})
	names := []string{"order", "Name", "a", "aa", "topicName", "%RETRY%g", "with.dot", "ä"}
	for i, name := range names {
		c := protocol.NewTopicConfig(name, int32(i%3+1))
		if i%2 == 0 {
			c.Attributes = map[string]string{"message.type": "FIFO"}
		}
		require.NoError(t, b.meta.Topics.Put(t.Context(), c))
	}
	doc := b.meta.Topics.Encode()
	load := func(doc []byte) (*metadata.TopicConfigManager, []byte) {
		m := metadata.NewTopicConfigManager(&metadata.ManagerOptions{Clock: func() time.Time { return time.UnixMilli(1) }, StateVersion: func() int64 { return 0 }})
		return m, m.LoadRows(doc)
	}
	m, rest := load(doc)
	var f metadata.TopicsFile
	require.NoError(t, codec.DecodeBody(rest, &f))
	require.Equal(t, b.meta.Topics.DataVersion(), f.DataVersion)
	require.Empty(t, f.TopicConfigTable)

	slow, _ := load(nil)
	require.NoError(t, codec.DecodeBody(doc, &f))
	slow.PutAll(f.TopicConfigTable)
	require.Equal(t, slow.All(), m.All())
	require.Equal(t, slow.Encode(), m.Encode())
	require.Len(t, m.All(), b.meta.Topics.Len())
	require.NotNil(t, m.Get("with.dot"))

	line := `"order":{`
	require.Contains(t, string(doc), line)
	for _, other := range []string{`"order":{"unknown":1,`, `"order": {`, `"or\u0064er":{`, `"Order":{`, `"order":null,"x":{`, `"zz":{`} {
		edited := strings.Replace(string(doc), line, other, 1)
		m, rest := load([]byte(edited))
		require.Zero(t, m.Len(), other)
		require.Equal(t, edited, string(rest))
	}
}

// Proves that the file of a table names the record in the log that has the same text, also while the next one is written: after a kill an
// older text would count, and delayed messages of the last twenty seconds came again.
func TestFileHasTextOfItsMark(t *testing.T) {
	disk := vfstest.NewHeap()
	b := startBroker(t, Options{FS: disk, Settings: settings(t, "/store")})
	table := b.tables.Table(names.DelayOffsetName)
	const saves = 500
	texts := map[int64]string{} // by the end of the table in the log
	var saved atomic.Bool
	var busy sync.WaitGroup
	busy.Go(func() {
		defer saved.Store(true)
		for i := range saves {
			text := fmt.Sprintf(`{"offsetTable":{"1":%d}}`, i)
			if err := b.tables.Save(names.DelayOffsetName, []byte(text)); err != nil {
				t.Error(err)
			}
			mark, _ := table.Mark()
			texts[mark.Next] = text
		}
	})
	files := map[int64]string{}
	for last := false; !last; {
		last = saved.Load() // once more after that
		require.NoError(t, b.tables.Export(table))
		require.NoError(t, b.tables.Files.Load(names.DelayOffsetName, func(doc []byte) error {
			text, from := tables.SplitOrigin(doc)
			files[from.Next] = string(text)
			return nil
		}))
	}
	busy.Wait()
	checked := 0
	for mark, text := range files {
		if want, ok := texts[mark]; ok {
			require.Equal(t, want, text)
			checked++
		}
	}
	require.Positive(t, checked)
}

// Proves that a node which gives its lead away delivers no delayed message meanwhile, and that the log has how far it was. It goes on if
// nobody takes the lead.
func TestYieldRests(t *testing.T) {
	t.Parallel()
	b, p := lazyBroker(t, vfstest.NewHeap())
	p.send("T", 0, "before", "DELAY", "1")
	require.Equal(t, "before", string(p.await("T", 0, 0).Body))
	require.Eventually(t, func() bool { return b.delay.Schedule.Progress()[1] == [2]int64{1, 1} }, eventually, time.Millisecond)
	refused := errors.New("nobody takes it")
	err := b.yield(func() error {
		require.Contains(t, string(b.tables.Table(names.DelayOffsetName).Kept()), `"1": 1`)
		p.send("T", 0, "after", "DELAY", "1")
		p.dispatched()
		labtest.Never(t, 1200*time.Millisecond, "the second message is delivered", func() bool { return b.delay.Schedule.Progress()[1][0] > 1 })
		return refused
	})
	require.ErrorIs(t, err, refused)
	require.Equal(t, "after", string(p.await("T", 0, 1).Body))
}

// Proves that a promoted slave writes the offsets whole: its former master may have only a copy that it now truncates.
// None of them is beyond the end of its queue.
func TestPromotionRenewsTables(t *testing.T) {
	t.Parallel()
	dir, ha := t.TempDir(), strconv.Itoa(ports(t))
	master := startBroker(t, Options{Settings: settings(t, path.Join(dir, "m"), "brokerRole=ASYNC_MASTER", "haListenPort="+ha)})
	var cutOff atomic.Bool
	slave := startBroker(t, Options{
		Settings: settings(t, path.Join(dir, "s"), "brokerRole=SLAVE", "brokerId=1", "haMasterAddress=127.0.0.1:"+ha),
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if cutOff.Load() {
				return nil, net.ErrClosed
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
	})
	connect(t, master).send("T", 0, "x")
	master.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 5)
	require.NoError(t, master.saveTables())
	require.Eventually(t, func() bool { return slave.clients.Offsets.Offsets("G", "T") != nil }, eventually, time.Millisecond)

	cutOff.Store(true)
	report, err := slave.store.Backend.(control.Promoter).Promote(t.Context(), true)
	cutOff.Store(false)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		pos, _ := slave.tables.Table(clients.OffsetsName).Begin()
		return pos >= report.End
	}, eventually, time.Millisecond)
	require.EqualValues(t, 1, committed(slave))
}
