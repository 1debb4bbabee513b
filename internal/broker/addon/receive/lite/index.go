package lite

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/names"
	"rmq/internal/disk/format"
)

// Queues of a parent topic.
const (
	Queue = names.LiteQueue // has the messages
)

// Store is the log.
type Store interface {
	Read(r *engine.ReadResult, q *engine.ReadQuery) error
	Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error)
	QueueRange(topic string, queueID int32) (low, high int64, ok bool)
	StoreTime(topic string, queueID int32, offset int64) (int64, error)
	Stats() engine.Stats
}

// Options has what an [Index] needs.
type Options struct {
	Store  Store
	Topic  string // the parent
	FS     vfs.FS
	Dir    string // for this index alone
	Clock  func() time.Time
	Logger *slog.Logger

	// News is called with lite topics that have got messages. It must not keep ids.
	News func(ids []ID)
	// Expiration returns the time without a message after which a lite topic is deleted; 0: never.
	Expiration func() time.Duration
	// Append appends a record with this body to [format.ExpiryQueue]. It does nothing on a node that does not lead.
	Append func(body []byte)

	LinksPerFile  int64 // 0: 4 Mi
	SnapshotBytes int64 // minimum growth of the log between two snapshots; 0: 64 MiB
}

// progress is the place of an index in both queues.
type progress struct {
	next     int64 // in Queue
	expiries int64 // in format.ExpiryQueue
	newest   stamp // the last record of either
}

// stamp identifies a record. Another one may get its offset after the log was cut.
type stamp struct {
	queue  int64
	offset int64
	pos    int64
	stored int64 // ms; 0: there is no record
}

// Index has the lite topics of one parent topic. It is derived from the log alone, so every node has the same messages
// in it. Only their numbers may differ: an index that is built after retention counts from the oldest message left.
// Safe for concurrent use; [Index.Run] is its only writer.
type Index struct {
	o    Options
	kick chan struct{}

	mu    sync.RWMutex
	table *table
	links *links
	progress
	replayTo progress // the ends of both queues when the table was loaded

	damaged atomic.Pointer[links] // a reader has found damage in these
	resave  atomic.Bool           // the snapshot is damaged
	saving  sync.Mutex            // held while a snapshot becomes durable

	// For the goroutine of Run alone.
	low      int64    // retention before this offset has been applied
	unsaved  int64    // the cost of a start since the last snapshot, in bytes of the log
	synced   int64    // the last snapshot covers the links before this offset; under saving
	timeline []moment // recent ends of the queue, oldest first; see expireIfDue
	batch    batch
	read     engine.ReadResult // used again, so that a batch makes no garbage
	trouble  run.Seldom
}

// Open loads the snapshot of an index, if it has one that belongs to the log. [Index.Run] reads the rest.
func Open(o Options) *Index {
	o.LinksPerFile = cmp.Or(o.LinksPerFile, defaultLinksPerFile)
	o.SnapshotBytes = cmp.Or(o.SnapshotBytes, 64<<20)
	x := &Index{
		o:    o,
		kick: make(chan struct{}, 1),
	}
	x.begin(x.load())
	return x
}

// begin makes t the current table, and continues reading at p.
func (x *Index) begin(t *table, p progress) {
	x.mu.Lock()
	defer x.mu.Unlock()

	x.table = t
	x.progress = p
	x.replayTo = x.ends()
	x.links = newLinks(x.o.FS, x.o.Dir, x.o.LinksPerFile, p.next)
	x.low = 0
	x.unsaved = 0
	x.synced = p.next
	x.timeline = nil
}

// ends returns the ends of both queues.
func (x *Index) ends() (p progress) {
	_, p.next, _ = x.o.Store.QueueRange(x.o.Topic, Queue)
	_, p.expiries, _ = x.o.Store.QueueRange(x.o.Topic, format.ExpiryQueue)
	return p
}

// Arrive makes Run look for new records. It does not block.
func (x *Index) Arrive() {
	run.Wake(x.kick)
}

// Len returns the number of lite topics.
func (x *Index) Len() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.table.n
}

// Next returns the first offset that the index has not read.
func (x *Index) Next() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.next
}

// Replays reports whether the index is still reading the records that the log had when the index began.
// It may then have lite topics that have expired since, and whose positions are forgotten. They must not be delivered.
func (x *Index) Replays() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.next < x.replayTo.next || x.expiries < x.replayTo.expiries
}

// Behind returns the number of messages that the index has not read.
func (x *Index) Behind() int64 {
	low, high, _ := x.o.Store.QueueRange(x.o.Topic, Queue)
	return max(high-max(x.Next(), low), 0)
}

// CatchUp waits until the index has all messages that are stored now.
func (x *Index) CatchUp(ctx context.Context) error {
	_, high, _ := x.o.Store.QueueRange(x.o.Topic, Queue)
	for x.Next() < high {
		x.Arrive()
		if !run.Sleep(ctx, time.Millisecond, nil) {
			return ctx.Err()
		}
	}
	return nil
}

// Gone reports whether a lite topic has no message before offset. A position at offset then means the same as none.
func (x *Index) Gone(id ID, offset int64) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.next >= offset && x.table.find(id) == nil
}

// Each calls f with every lite topic and the offset of its last message. f may call the index.
// A deletion meanwhile moves other lite topics to earlier places, so Each begins at the end: some may come twice, but
// none is missed.
func (x *Index) Each(f func(id ID, last int64)) {
	var part []entry
	for end := x.Len(); end > 0; end -= len(part) {
		part = part[:0]
		x.mu.RLock()
		end = min(end, x.table.n)
		for place := max(end-chunkEntries, 0); place < end; place++ {
			part = append(part, *x.table.at(place))
		}
		x.mu.RUnlock()

		for i := range part {
			f(part[i].id, part[i].last)
		}
	}
}

// Close writes a snapshot and closes the files. Call it after Run has returned.
func (x *Index) Close() error {
	var err error
	if x.unsaved > 0 || x.resave.Load() {
		// The store flushes its log when it closes, so the snapshot does not wait for that.
		err = x.writeSnapshot()
		if err == nil {
			err = x.commitSnapshot(x.next)
		}
	}
	return errors.Join(err, x.links.close())
}

// Remove closes the index and removes its files. Call it after Run has returned.
func (x *Index) Remove() error {
	return errors.Join(x.links.close(), x.o.FS.RemoveAll(x.o.Dir))
}
