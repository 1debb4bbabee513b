package lite

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/base/virtualtime"
	"rmq/internal/disk/format"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

const parentTopic = "Chats"

// retained is a log whose retention the test decides.
type retained struct {
	*engine.Store
	low int64
}

func (r *retained) QueueRange(topic string, id int32) (low, high int64, ok bool) {
	low, high, ok = r.Store.QueueRange(topic, id)
	if id == Queue {
		low = min(max(low, r.low), high)
	}
	return low, high, ok
}

// written is one record of the model: a message, or an expiry.
type written struct {
	pos     int64
	name    string // "": the message has no lite topic
	expiry  bool
	horizon int64
}

// world is an index over a real log, stepped by the test, and a list of what the log has.
type world struct {
	t       require.TestingT
	disk    *vfstest.Heap
	log     *retained
	x       *Index
	now     time.Time
	records []written
	news    map[ID]bool
}

func newWorld(t require.TestingT) *world {
	w := &world{t: t, disk: vfstest.NewHeap(), log: &retained{}, now: time.Unix(1e9, 0), news: map[ID]bool{}}
	w.open()
	return w
}

func (w *world) open() {
	var err error
	w.log.Store, err = engine.Open(context.Background(), engine.Options{
		Dir: "/store", FS: w.disk, SegmentBytes: 256 << 10, QueueFileBytes: 20_000, MaxHashSlots: 100, MaxIndexEntries: 1000,
	})
	require.NoError(w.t, err)
	w.dispatched()
	w.x = Open(Options{
		Store: w.log, Topic: parentTopic, FS: w.disk, Dir: "/store/lite/" + parentTopic, Logger: slog.New(slog.DiscardHandler),
		LinksPerFile: 100, SnapshotBytes: 1,
		Clock:      func() time.Time { return w.now },
		Expiration: func() time.Duration { return time.Hour },
		Append: func(body []byte) {
			horizon, err := strconv.ParseInt(string(body), 10, 64)
			require.NoError(w.t, err)
			w.append(written{expiry: true, horizon: horizon})
			w.dispatched()
		},
		News: func(ids []ID) {
			for _, id := range ids {
				w.news[id] = true
			}
		},
	})
}

func (w *world) dispatched() {
	require.NoError(w.t, w.log.WaitDispatchedPos(context.Background(), w.log.Visible()))
}

func (w *world) append(r written) {
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	m := message.Message{Topic: parentTopic, Body: []byte("x"), BornHost: host, StoreHost: host}
	if r.expiry {
		m.QueueID = format.ExpiryQueue
		m.Body = strconv.AppendInt(nil, r.horizon, 10)
	}
	if r.name != "" {
		m.Properties = message.AppendProperty(m.Properties, message.PropLiteTopic, r.name)
	}
	rec, err := message.AppendRecord(nil, &m)
	require.NoError(w.t, err)
	result, err := w.log.Append(context.Background(), rec)
	require.NoError(w.t, err)
	r.pos = result.Pos
	w.records = append(w.records, r)
}

func (w *world) send(name string, n int) {
	for range n {
		w.append(written{name: name})
	}
	w.dispatched()
}

// settle lets the index read until it has everything.
func (w *world) settle() {
	for range 100_000 {
		before, links := w.x.progress, w.x.links
		require.NoError(w.t, w.x.follow())
		if w.x.progress == before && w.x.links == links {
			return
		}
	}
	require.FailNow(w.t, "the index does not come to rest")
}

// logEnds forgets the records from pos on.
func (w *world) logEnds(pos int64) {
	w.records = slices.DeleteFunc(w.records, func(r written) bool { return r.pos >= pos })
}

// want returns the offsets of each lite topic, as the records define them.
func (w *world) want() map[string][]int64 {
	topics := map[string][]int64{}
	offset := int64(0)
	for _, r := range w.records {
		if !r.expiry {
			topics[r.name] = append(topics[r.name], offset)
			offset++
			continue
		}
		for name, offsets := range topics {
			if offsets[len(offsets)-1] < r.horizon {
				delete(topics, name)
			}
		}
	}
	return topics
}

// check compares reads of one lite topic with the model. Numbers are compared unless retention has removed their beginning.
func (w *world) check(name string, from int64, n int) {
	all := w.want()[name]
	first, _ := slices.BinarySearch(all, max(from, w.log.low))
	got, err := w.x.Read(IDOf(name), from, n)
	require.NoError(w.t, err)
	require.Len(w.t, got, min(len(all)-first, n), "%s from %d", name, from)
	for i, m := range got {
		require.Equal(w.t, all[first+i], m.Offset)
		if w.log.low == 0 {
			require.EqualValues(w.t, first+i, m.Number)
		}
		found, ok, err := w.x.Seek(IDOf(name), m.Number)
		require.NoError(w.t, err)
		require.True(w.t, ok)
		require.Equal(w.t, m, found)
	}
}

func (w *world) snapshot() {
	w.x.unsaved <<= 20 // due, if anything is new
	require.NoError(w.t, w.log.Flush(context.Background()))
	background := run.New(context.Background(), "test")
	require.NoError(w.t, w.x.snapshotIfDue(background))
	require.NoError(w.t, background.Wait())
}

func (w *world) restart(image *vfstest.Heap) {
	require.NoError(w.t, w.log.Close())
	w.disk = image
	w.nextMillisecond()
	w.open()
	w.logEnds(w.log.Visible())
}

// Proves that the index has what the log defines, at whatever point it has stopped reading, whatever its snapshot covers, after kills, power
// cuts, cuts of the log, expiry and retention.
func TestIndexModel(t *testing.T) {
	labtest.Checks(t, 30)
	names := rapid.SampledFrom([]string{"a", "b", "c", "d", ""})
	virtualtime.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		defer func() { _ = w.log.Close() }()
		retains := rapid.IntRange(0, 3).Draw(t, "retention") == 0
		t.Repeat(map[string]func(*rapid.T){
			"send": func(t *rapid.T) {
				w.send(names.Draw(t, "name"), rapid.SampledFrom([]int{1, 2, 31, 70}).Draw(t, "n"))
			},
			"read a batch": func(t *rapid.T) { require.NoError(t, w.x.follow()) },
			"snapshot":     func(*rapid.T) { w.snapshot() },
			"time passes": func(t *rapid.T) {
				w.now = w.now.Add(40 * time.Minute)
				require.NoError(t, w.x.tidy())
			},
			"restart": func(t *rapid.T) {
				switch rapid.IntRange(0, 2).Draw(t, "how") {
				case 0:
					require.NoError(t, w.x.Close())
					w.restart(w.disk.KillImage())
				case 1:
					w.restart(w.disk.KillImage())
				default:
					w.restart(w.disk.CrashImage(rapid.Uint64().Draw(t, "seed")))
				}
			},
			"the log loses records": func(t *rapid.T) {
				if len(w.records) == 0 {
					return
				}
				if retains {
					require.NoError(t, w.log.Flush(context.Background())) // retention takes old segments only
					_, high, _ := w.log.QueueRange(parentTopic, Queue)
					w.log.low = rapid.Int64Range(w.log.low, high).Draw(t, "low")
					return
				}
				pos := rapid.SampledFrom(w.records).Draw(t, "cut").pos
				require.NoError(t, w.log.Retract(context.Background(), pos))
				w.logEnds(pos)
				w.nextMillisecond()
			},
			"compare": func(t *rapid.T) {
				w.settle()
				require.False(t, w.x.Replays())
				for _, name := range []string{"a", "b", "c", "d"} {
					w.check(name, rapid.Int64Range(0, int64(len(w.records))).Draw(t, "from"), rapid.SampledFrom([]int{1, 3, 32, 200}).Draw(t, "count"))
				}
			},
		})
	})
}

// nextMillisecond lets the time of the log advance: the index tells records at the same position apart by it.
func (w *world) nextMillisecond() {
	time.Sleep(time.Millisecond)
}

// Proves that a lite topic is deleted once it has had no message for its expiration, not before, and that a message keeps it alive.
func TestExpiry(t *testing.T) {
	w := newWorld(t)
	defer w.log.Close()
	pass := func(d time.Duration) {
		w.settle()
		require.NoError(t, w.x.tidy())
		w.now = w.now.Add(d)
		require.NoError(t, w.x.tidy())
		w.settle()
	}
	w.send("idle", 2)
	w.send("busy", 2)
	pass(59 * time.Minute)
	require.Equal(t, 2, w.x.Len())
	w.send("busy", 1)
	pass(2 * time.Minute)
	require.Equal(t, 1, w.x.Len())
	require.True(t, w.x.Gone(IDOf("idle"), 2))
	w.check("busy", 0, 10)

	w.send("idle", 1)
	w.settle()
	last, ok := w.x.Last(IDOf("idle"))
	require.True(t, ok)
	require.Equal(t, Message{Offset: 5, Number: 0}, last, "it begins anew")
}

// Proves that damage in a link or in the snapshot gives no wrong message: the index is made again.
func TestDamage(t *testing.T) {
	for _, name := range []string{fmt.Sprintf("%020d%s", 0, linkSuffix), snapshotName} {
		w := newWorld(t)
		for range 40 {
			w.send("a", 1)
			w.send("b", 1)
		}
		w.settle()
		require.NoError(t, w.x.Close())
		file := w.x.o.Dir + "/" + name
		text, err := vfs.ReadFile(w.disk, file)
		require.NoError(t, err)
		text[6*linkBytes]-- // message 6 now follows message 5, of the other lite topic
		require.NoError(t, vfs.WriteSynced(w.disk, file, os.O_TRUNC, 0o644, text))
		w.restart(w.disk.KillImage())

		if name != snapshotName {
			_, err = w.x.Read(IDOf("a"), 0, 32)
			require.ErrorIs(t, err, errDamaged)
		}
		clear(w.news)
		w.settle()
		w.check("a", 0, 40)
		w.check("b", 0, 40)
		require.True(t, w.news[IDOf("a")], "consumers that waited are woken")
		require.NoError(t, w.log.Close())
	}
}

// Proves that a start reads nothing of the log that its snapshot covers.
func TestSnapshotIsUsed(t *testing.T) {
	w := newWorld(t)
	w.send("a", 50)
	w.settle()
	w.snapshot()
	w.send("b", 1)
	w.restart(w.disk.KillImage())
	defer w.log.Close()
	require.EqualValues(t, 1, w.x.Behind())
	require.True(t, w.x.Replays())
}

// Proves that a read in the middle of a long lite topic follows few links.
func TestSeekIsShort(t *testing.T) {
	const messages = 100_000
	links := newLinks(vfstest.NewHeap(), "/", 1<<20, 0)
	x := &Index{table: newTable(), links: links}
	id := IDOf("a")
	for offset := range int64(messages) {
		require.NoError(t, x.addMessage(id, offset, 0))
	}
	c := chain{entry: *x.table.find(id), links: links}
	for _, goal := range []int64{0, 1, 33, 65_535, 65_537, messages - 1} {
		steps := 0
		for n := c.count - 1; n > goal; steps++ {
			l, err := links.at(id, n)
			require.NoError(t, err)
			require.Equal(t, link{n - 1, jumpNumber(n)}, l)
			if n = l.prev; l.jump >= goal {
				n = l.jump
			}
		}
		require.Less(t, steps, 150)
		m, err := c.first(Message{Offset: goal})
		require.NoError(t, err)
		require.Equal(t, Message{goal, goal}, m)
	}
}

// Proves that the table finds every entry while it grows and shrinks, and gives its memory back.
func TestTable(t *testing.T) {
	const n = 10_000
	table := newTable()
	for i := range n {
		table.findOrAdd(IDOf(strconv.Itoa(i))).last = int64(i)
	}
	table.dropBefore(n - 100)
	for i := range n {
		e := table.find(IDOf(strconv.Itoa(i)))
		require.Equal(t, i >= n-100, e != nil && e.last == int64(i), i)
	}
	require.Len(t, table.chunks, 1)
	require.Len(t, table.slots, 256)
}

// Proves that no file makes the reader of snapshots panic.
func FuzzSnapshot(f *testing.F) {
	w := newWorld(f)
	w.send("a", 3)
	w.settle()
	require.NoError(f, w.x.Close())
	require.NoError(f, w.log.Close())
	sound, err := vfs.ReadFile(w.disk, w.x.snapshotPath())
	require.NoError(f, err)
	f.Add(sound)
	f.Fuzz(func(t *testing.T, file []byte) {
		table, _, err := decodeSnapshot(bytes.NewReader(file))
		if err == nil {
			require.LessOrEqual(t, table.n*entryBytes, len(file))
		}
	})
}
