package broker

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/addon/receive"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reconfig"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// complaints collects the warnings and errors of a broker.
type complaints struct{ labtest.Text }

func (c *complaints) count(text string) int {
	return strings.Count(c.String(), text)
}

func (c *complaints) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(c, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func readText(t *testing.T, disk vfs.FS, file string) []byte {
	text, err := vfs.ReadFile(disk, file)
	require.NoError(t, err)
	return text
}

func writeText(t *testing.T, disk vfs.FS, file string, text []byte) {
	require.NoError(t, vfs.WriteSynced(disk, file, os.O_TRUNC, 0o644, text))
}

func committed(b *Broker) int64 {
	at, _ := b.clients.Offsets.Query([]byte("G"), []byte("T"), 0)
	return at
}

// Proves that a file gives way to the log whatever has happened to it, at a start and while the broker runs: it is named
// once, kept, and written again.
func TestFilesGiveWayToTheLog(t *testing.T) {
	const file = "/store/config/consumerOffset.json"
	sound := vfstest.NewHeap()
	require.NoError(t, sound.MkdirAll("/store/config", 0o755))
	apache := []byte(`{"offsetTable":{"T@G":{0:1}}}`)
	writeText(t, sound, file, apache)
	b, p := lazyBroker(t, sound)
	for range 3 {
		p.send("T", 0, "a")
	}
	older := readText(t, sound, file)
	b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 2)
	require.NoError(t, stopBroker(b))

	change := func(file string, f func([]byte) []byte) func(*testing.T, *vfstest.Faulty) {
		return func(t *testing.T, disk *vfstest.Faulty) { writeText(t, disk, file, f(readText(t, disk, file))) }
	}
	replace := func(old, now string) func([]byte) []byte {
		return func(b []byte) []byte { return bytes.Replace(b, []byte(old), []byte(now), 1) }
	}
	zero := func(b []byte) []byte { return make([]byte, len(b)) }
	for _, c := range []struct {
		name  string
		spoil func(*testing.T, *vfstest.Faulty)
		files int // that are named
	}{
		{"bit in a value", change(file, replace(`"0":2`, `"0":3`)), 1},
		{"bit in the member's name", change(file, replace(`tableLog`, `tableLof`)), 1},
		{"bit in the backup", change(file+".bak", replace(`"0":`, `"1":`)), 1},
		{"another document and zeros", change(file, func(b []byte) []byte { return append([]byte("{}"), zero(b[2:])...) }), 1},
		{"older version", change(file, func([]byte) []byte { return older }), 0},
		{"deleted", func(t *testing.T, disk *vfstest.Faulty) { require.NoError(t, disk.Remove(file)) }, 1},
		{"interrupted save", func(t *testing.T, disk *vfstest.Faulty) { require.NoError(t, disk.Rename(file, file+".tmp")) }, 0},
		{"unreadable", func(_ *testing.T, disk *vfstest.Faulty) {
			disk.Add(vfstest.Rule{Op: vfs.OpRead, Match: file, Nth: 1, Err: vfs.ErrIO})
		}, 1},
		{"both zeroed", func(t *testing.T, disk *vfstest.Faulty) {
			change(file, zero)(t, disk)
			change(file+".bak", zero)(t, disk)
		}, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			disk := vfstest.NewFaulty(sound.KillImage())
			var log complaints
			c.spoil(t, disk)
			b := startBroker(t, Options{FS: disk, Logger: log.logger(), Settings: settings(t, "/store")})
			require.EqualValues(t, 2, committed(b))
			require.Equal(t, c.files, log.count("file="+file), log.String())
			require.EqualValues(t, c.files, b.store.Damage.FilesRepaired.Load())
			require.NoError(t, b.tables.Export(b.tables.Table(clients.OffsetsName)))

			c.spoil(t, disk)
			for _, want := range []int{max(c.files, 1), 0} {
				repaired, err := b.tables.CheckCopies()
				require.NoError(t, err)
				require.Equal(t, want, repaired)
			}
			require.Contains(t, string(readText(t, disk, file)), `"T@G":{"0":2}`)
			if c.name == "bit in a value" {
				require.Contains(t, string(readText(t, disk, file+".broken")), `"T@G":{"0":3}`)
			}
		})
	}
}

// Proves that files which are newer than a truncated log replace its tables, that offsets stay within their queues, and
// that such a file does not replace later changes after a kill.
func TestFilesOutliveTruncatedLog(t *testing.T) {
	disk := vfstest.NewHeap()
	b, p := lazyBroker(t, disk)
	p.require(p.call(topicRequest("Deleted")), protocol.ResponseSuccess)
	p.send("T", 0, "kept")
	require.NoError(t, stopBroker(b))
	short := disk.KillImage()

	b, p = lazyBroker(t, disk)
	p.send("T", 0, "lost")
	b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 2)
	for i := range 5 {
		p.require(p.call(topicRequest("Later"+strconv.Itoa(i))), protocol.ResponseSuccess)
	}
	p.require(p.call(request(codec.RequestDeleteTopicInBroker, "topic", "Deleted")), protocol.ResponseSuccess)
	require.NoError(t, stopBroker(b))
	for _, name := range []string{metadata.TopicsName, clients.OffsetsName} {
		file := "/store/config/" + name + ".json"
		writeText(t, short, file, readText(t, disk, file))
	}

	// Only the start may write the files, as if the kill came at once.
	faulty := vfstest.NewFaulty(short)
	b = startBroker(t, Options{FS: faulty, Settings: settings(t, "/store")})
	faulty.Add(vfstest.Rule{Op: vfs.OpRename, Match: "/store/config/*", Err: vfs.ErrIO})
	defer faulty.Clear()
	p = connect(t, b)
	p.send("T", 0, "new")
	p.require(p.call(topicRequest("Newest")), protocol.ResponseSuccess)
	again, _ := lazyBroker(t, short.KillImage())
	for _, b := range []*Broker{b, again} {
		require.NotNil(t, b.meta.Topics.Get("Later4"))
		require.NotNil(t, b.meta.Topics.Get("Newest"))
		require.Nil(t, b.meta.Topics.Get("Deleted"))
		require.EqualValues(t, 1, committed(b))
	}
}

// lateQueues is a log whose hidden end has just been shown: its queues are empty until somebody waits for them.
type lateQueues struct {
	*replication.Plain
	caughtUp atomic.Bool
}

func (l *lateQueues) Dispatched() int64 {
	if !l.caughtUp.Load() {
		return 0
	}
	return l.Plain.Dispatched()
}

func (l *lateQueues) QueueRange(topic string, queue int32) (low, high int64, ok bool) {
	if !l.caughtUp.Load() {
		return 0, 0, false
	}
	return l.Plain.QueueRange(topic, queue)
}

func (l *lateQueues) WaitDispatchedPos(ctx context.Context, pos int64) error {
	l.caughtUp.Store(true)
	return l.Plain.WaitDispatchedPos(ctx, pos)
}

// Proves that a start does not take records for lost that the queues do not have yet: an older file does not replace
// them, and a corrupt one does not stop the start.
func TestLoadBeforeDispatch(t *testing.T) {
	const file = "/store/config/topics.json"
	sound := vfstest.NewHeap()
	b, p := lazyBroker(t, sound)
	p.require(p.call(topicRequest("Older")), protocol.ResponseSuccess)
	require.NoError(t, stopBroker(b))
	older := readText(t, sound, file)
	b, p = lazyBroker(t, sound)
	p.require(p.call(topicRequest("Newer")), protocol.ResponseSuccess)
	require.NoError(t, stopBroker(b))

	open := func(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error) {
		s, err := engine.Open(ctx, o)
		if err != nil {
			return nil, err
		}
		return &lateQueues{Plain: replication.NewPlain(s, events)}, nil
	}
	for name, text := range map[string][]byte{"older": older, "corrupt": []byte("noise")} {
		t.Run(name, func(t *testing.T) {
			disk := sound.KillImage()
			writeText(t, disk, file, text)
			writeText(t, disk, file+".bak", text)
			var log complaints
			b := startBroker(t, Options{FS: disk, Open: open, Logger: log.logger(), Settings: settings(t, "/store")})
			require.NotNil(t, b.meta.Topics.Get("Newer"))
			require.Zero(t, log.count("the log has lost"), log.String())
		})
	}
}

// lossyLog fails the reads of one record of a table.
type lossyLog struct {
	*replication.Plain
	queue     int32
	offset    int64
	repairing atomic.Int64 // so many reads return ErrRepairing
	lost      bool         // later ones find the record lost
	badSector bool         // later ones get an I/O error
}

func (l *lossyLog) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	if q.Topic != tablelog.Topic || q.QueueID != l.queue || q.Offset > l.offset {
		return l.Plain.Read(r, q)
	}
	r.NextOffset = q.Offset // as the engine does, also with an error
	part := *q
	switch {
	case q.Offset < l.offset:
		part.MaxCount = min(q.MaxCount, int(l.offset-q.Offset))
	case l.repairing.Add(-1) >= 0:
		return engine.ErrRepairing
	case l.badSector:
		return vfs.ErrIO
	case l.lost:
		return &engine.UnreadableError{Topic: q.Topic, Queue: q.QueueID, Offset: q.Offset, Next: q.Offset + 1, Err: tables.ErrChecksum}
	}
	return l.Plain.Read(r, &part)
}

func (l *lossyLog) options(t *testing.T, disk vfs.FS) Options {
	open := func(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error) {
		s, err := engine.Open(ctx, o)
		if err != nil {
			return nil, err
		}
		l.Plain = replication.NewPlain(s, events)
		return l, nil
	}
	return Options{FS: disk, Open: open, Settings: settings(t, "/store")}
}

// Proves that a start passes over a record of metadata in a bad sector, as other readers do.
func TestTableRecordInBadSector(t *testing.T) {
	disk := vfstest.NewHeap()
	b, p := lazyBroker(t, disk)
	p.send("T", 0, "x")
	p.dispatched()
	require.Len(t, p.pop(popRequest("G", "T", time.Hour, 0)), 1)
	require.NoError(t, b.saveTables()) // so that the bad record is not the first
	p.send("T", 0, "y")
	p.dispatched()
	require.Len(t, p.pop(popRequest("G", "T", time.Hour, 0)), 1)
	require.NoError(t, stopBroker(b))
	pops := b.tables.Table(receive.PopName)
	m, _ := pops.Mark()

	var said complaints
	o := (&lossyLog{queue: pops.Queue(), offset: m.Next - 1, badSector: true}).options(t, disk)
	o.DiskPatience = time.Second
	o.Logger = said.logger()
	startBroker(t, o)
	require.Equal(t, 1, said.count("records of metadata are lost on all replicas, and the leader"))
}

// Proves that a start waits for a record that is being repaired, and can be interrupted; that no message is skipped if a
// record of the pop state is lost; and that a file makes up for a lost newest record.
func TestLostTableRecords(t *testing.T) {
	disk := vfstest.NewHeap()
	b, p := lazyBroker(t, disk)
	for i := range 4 {
		p.send("T", 0, strconv.Itoa(i))
	}
	p.send("U", 0, "other")
	p.require(p.call(topicRequest("Newest")), protocol.ResponseSuccess)
	p.dispatched()
	newest := func(b *Broker, name string) (int32, int64) {
		m, _ := b.tables.Table(name).Mark()
		return b.tables.Table(name).Queue(), m.Next - 1
	}
	popTwo := func(p *peer, topic string) []popped {
		return p.pop(with(popRequest("G", topic, time.Hour, 0), "maxMsgNums", "2"))
	}
	require.Len(t, popTwo(p, "U"), 1)
	require.Len(t, popTwo(p, "T"), 2)
	pops, delivery := newest(b, receive.PopName)
	for _, m := range popTwo(p, "T") {
		require.Equal(t, protocol.ResponseSuccess, p.ack("G", "T", m))
	}
	require.NoError(t, b.saveTables())
	require.NoError(t, stopBroker(b))
	topics, lastTopic := newest(b, metadata.TopicsName)

	t.Run("repaired", func(t *testing.T) {
		log := &lossyLog{queue: pops, offset: delivery}
		log.repairing.Store(1)
		b := startBroker(t, log.options(t, disk.KillImage()))
		require.Empty(t, popTwo(connect(t, b), "T"), "they are still invisible")
		require.Zero(t, committed(b))
	})
	t.Run("interrupted", func(t *testing.T) {
		log := &lossyLog{queue: pops, offset: delivery}
		log.repairing.Store(1 << 40)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o := log.options(t, disk.KillImage())
		o.Logger = slog.New(slog.NewTextHandler(cancelOn{"the start waits", cancel}, nil))
		b, err := New(o)
		require.NoError(t, err)
		require.ErrorIs(t, b.Start(ctx), engine.ErrRepairing)
	})
	for _, c := range []struct {
		name string
		log  *lossyLog
	}{
		{receive.PopName, &lossyLog{queue: pops, offset: delivery, lost: true}},
		{metadata.TopicsName, &lossyLog{queue: topics, offset: lastTopic, lost: true}},
	} {
		t.Run("lost "+c.name, func(t *testing.T) {
			b := startBroker(t, c.log.options(t, disk.KillImage()))
			require.NotNil(t, b.meta.Topics.Get("Newest"))
			require.NoError(t, b.saveTables())
			p := connect(t, b)
			p.dispatched()
			fresh := tablelog.New(tablelog.Options{Store: c.log, Queue: c.log.queue})
			_, _, err := fresh.Read()
			require.NoError(t, err, "the table was written whole")
			if c.name == receive.PopName {
				again := popTwo(p, "T")
				require.Len(t, again, 2)
				require.Equal(t, "0", again[0].body)
			}
		})
	}
}

// cancelOn is a log that calls cancel when it gets a text.
type cancelOn struct {
	text   string
	cancel func()
}

func (c cancelOn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(c.text)) {
		c.cancel()
	}
	return len(b), nil
}

// Proves that a table can be changed while the disk holds up the export of its file.
func TestExportBlocksNoChange(t *testing.T) {
	disk := vfstest.NewFaulty(vfstest.NewHeap())
	b := startBroker(t, Options{FS: disk, Settings: settings(t, "/store")})
	p := connect(t, b)
	gate := vfstest.NewGate()
	var exporting sync.WaitGroup
	defer func() { gate.Open(); exporting.Wait() }()
	disk.Add(vfstest.Rule{Op: vfs.OpRename, Match: "*/config/topics.json*", Stall: gate})
	p.require(p.call(topicRequest("A")), protocol.ResponseSuccess)
	exporting.Go(func() { _ = b.tables.Export(b.tables.Table(metadata.TopicsName)) })
	<-gate.Arrived()
	p.require(p.call(topicRequest("B")), protocol.ResponseSuccess)
}

// Proves that a file without a table is repaired from its .bak at a start, and from memory later.
func TestOwnFilesAreRepaired(t *testing.T) {
	const file = "/config/" + names.KeptChangesName
	disk := vfstest.NewHeap()
	open := func() *tables.OwnFiles {
		return &tables.OwnFiles{Fs: disk, Log: slog.New(slog.DiscardHandler), Texts: map[string][]byte{}}
	}
	require.NoError(t, open().Save(file, []byte(`{"k":{"value":"0"}}`)))
	older := readText(t, disk, file)
	require.NoError(t, open().Save(file, []byte(`{"k":{"value":"2"}}`)))
	sound := readText(t, disk, file)

	writeText(t, disk, file, bytes.Replace(sound, []byte("2"), []byte("3"), 1))
	kept, err := reconfig.LoadKept(disk, file)
	require.NoError(t, err)
	require.Equal(t, "2", kept["k"].Value)
	files := open()
	require.NoError(t, files.Load(file, tables.ValidJSON))
	require.Equal(t, sound, readText(t, disk, file))

	writeText(t, disk, file, older)
	repaired, err := files.Check()
	require.NoError(t, err)
	require.Equal(t, 1, repaired)
	require.Equal(t, sound, readText(t, disk, file))
}

// Proves that a member whose start has not loaded its metadata hands the lead over without saving any.
func TestYieldDuringStart(t *testing.T) {
	handedOver := false
	require.NoError(t, blank().yield(func() error {
		handedOver = true
		return nil
	}))
	require.True(t, handedOver)
}
