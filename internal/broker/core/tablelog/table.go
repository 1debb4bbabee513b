package tablelog

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/disk/format"
)

// Store is the log.
type Store interface {
	Read(r *engine.ReadResult, q *engine.ReadQuery) error
	Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error)
	QueueRange(topic string, queueID int32) (low, high int64, ok bool)
	SubmitFront(ctx context.Context, as []*engine.Append) (n int, err error)
	Late(pos int64) error
	Max() int64
}

// Options has what a [Table] needs.
type Options struct {
	Store Store
	Host  netip.AddrPort // of this broker, in records
	Queue int32          // of the topic, for this table alone
	// Stored reports whether the record is in the log in spite of this error of its append.
	Stored func(err error) bool
	// PartBytes is the largest part of a text in one record; 0: 1 MiB.
	PartBytes int
	// SegmentBytes is the size of a segment of the log.
	SegmentBytes int64
	// Clock gives the born times of records; nil: they have none.
	Clock func() time.Time
}

const (
	defaultPart = 1 << 20
	readCount   = 256
	readBytes   = 4 << 20
)

// Table is one table in the log, and this node's progress in reading it. Safe for concurrent use; calls run one at a
// time.
type Table struct {
	o Options

	mu sync.Mutex // held over the I/O of a read or a write
	progress
	late []*write // writes that have not ended, oldest first; progress does not include them

	unread error // of a queue entry; the next Read returns it, because what was concluded without the entry may be wrong
}

// progress is how far this node has read or written a table.
type progress struct {
	next  int64          // the first record that this node has not read or written; none: unknown
	last  format.CQEntry // the record before that
	whole int64          // queue offset of the newest whole table; none: there is none
	pos   int64          // its position in the log
	size  int64          // bytes of that text
	added int64          // bytes of the changes after it
	lost  bool           // a record from that table on is lost, so readers lack a part of the table
}

// New returns a table that has read nothing yet.
func New(o Options) *Table {
	o.PartBytes = cmp.Or(o.PartBytes, defaultPart)
	return &Table{
		o:        o,
		progress: progress{next: none, whole: none},
	}
}

// Mark identifies a record. A file carries the mark of the last record that it covers, so that a file from another log
// is recognised.
type Mark struct {
	Next int64 `json:"next"` // the queue offset after it
	Pos  int64 `json:"pos"`
	Size int32 `json:"size"`
	Tag  int64 `json:"tag"`
}

// Mark returns the last record that this node has read or written, or false if there is none.
func (t *Table) Mark() (Mark, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := Mark{
		Next: t.next,
		Pos:  t.last.Offset,
		Size: t.last.Size,
		Tag:  t.last.TagsHash,
	}
	return m, t.next > 0
}

// Resume continues after the record m. The caller has the table up to that record from elsewhere.
// It returns false if the log does not have the record. The result, like that of Ahead, holds only if the next Read succeeds.
func (t *Table) Resume(m Mark) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	low, high, _ := t.o.Store.QueueRange(Topic, t.o.Queue)
	t.next = m.Next
	t.last = format.CQEntry{
		Offset:   m.Pos,
		Size:     m.Size,
		TagsHash: m.Tag,
	}
	if m.Next <= low || m.Next > high {
		t.next = none
		return false
	}

	whole, lost, err := t.newestWhole(low, m.Next)
	// The entry of a lost record proves nothing, and the caller may have the only copy of its text.
	if !t.known(low, high) && (err != nil || !lost) {
		t.next = none
		return false
	}
	t.pass(low, m.Next)
	t.found(whole, low)
	t.lost = lost || err != nil // the caller need not wait for a repair: it can write the table again
	return true
}

// Ahead reports whether the record m came after all records of this table that the log has now.
func (t *Table) Ahead(m Mark) bool {
	low, high, _ := t.o.Store.QueueRange(Topic, t.o.Queue)
	if m.Next <= high || low == high {
		return m.Next > high
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok := t.entry(high - 1)
	return ok && e.Offset < m.Pos
}

// entry returns the queue entry at offset. It notes a failure that does not prove the entry gone.
func (t *Table) entry(offset int64) (format.CQEntry, bool) {
	e, err := t.o.Store.Entries(Topic, t.o.Queue, offset, 1)
	if err != nil && !errors.Is(err, engine.ErrOffsetTooSmall) && !errors.Is(err, engine.ErrNotFound) {
		t.unread = err
	}
	if err != nil || len(e) != 1 {
		return format.CQEntry{}, false
	}
	return e[0], true
}

// Skip skips all records that are in the log now, because the caller has a newer table from elsewhere.
func (t *Table) Skip() {
	t.mu.Lock()
	defer t.mu.Unlock()
	low, high, _ := t.o.Store.QueueRange(Topic, t.o.Queue)
	t.pass(low, high)
	t.whole = none
}

// Forget makes the next Read begin with the newest whole table.
func (t *Table) Forget() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fail()
}

// known reports whether the queue still has the last record that this node has read or written.
func (t *Table) known(low, high int64) bool {
	switch {
	case t.next == none || t.next > high || t.next < low:
		return false
	case t.next == low:
		return true // there is nothing before it to compare
	}
	e, ok := t.entry(t.next - 1)
	return ok && e == t.last
}

// found records the offset and position of the newest whole table, or none if the log no longer has it.
func (t *Table) found(whole, low int64) {
	t.whole = none
	if whole < low {
		return
	}
	if e, ok := t.entry(whole); ok {
		t.whole = whole
		t.pos = e.Offset
	}
}

// pass notes that all records before next have been read.
func (t *Table) pass(low, next int64) {
	t.next = next
	if next <= low {
		return
	}
	if e, ok := t.entry(next - 1); ok {
		t.last = e
	}
}

// These limits decide when a whole table is due.
const (
	logSizes    = 8        // the log has grown by so many times the table's size
	changeSizes = 2        // the changes add up to so many times its size
	smallTable  = 64 << 10 // bytes of changes that are always allowed
)

// Due reports whether the next write must be the whole table, because a reader would lack its base, or a start would
// have to read too much.
func (t *Table) Due() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_ = t.settle() // a failure leaves no base
	// A change names the queue offset of its base, which is known only when that is stored.
	noBase := t.next == none || t.whole == none || t.wholeUnderWay()
	manyChanges := t.added > max(smallTable, changeSizes*t.size)
	return noBase || manyChanges || t.old()
}

// Old reports whether the table must be written whole even without changes: the newest whole table is so far back that
// it pins old segments, or the log has lost a part of the table.
func (t *Table) Old() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_ = t.settle() // the next write finds out
	return t.old() && !t.wholeUnderWay()
}

// old is Old with t.mu held.
func (t *Table) old() bool {
	if t.whole == none {
		return t.lost
	}
	low, _, _ := t.o.Store.QueueRange(Topic, t.o.Queue)
	return t.lost || t.whole < low || t.o.Store.Max()-t.pos > t.renewBytes()
}

// renewBytes returns the growth of the log after which a writer repeats the whole table.
func (t *Table) renewBytes() int64 {
	return max(t.o.SegmentBytes, logSizes*t.size)
}

// Abandoned reports whether the writer of the log has long missed the time to repeat the whole table, as a writer does
// that keeps its tables elsewhere.
func (t *Table) Abandoned() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.whole != none && t.o.Store.Max()-t.pos > 2*t.renewBytes()
}

// Queue returns the queue of [Topic] that has the records of this table.
func (t *Table) Queue() int32 {
	return t.o.Queue
}

// Begin returns the first position in the log that this table needs, or false if the log does not have the table.
func (t *Table) Begin() (pos int64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pos, t.whole != none
}
