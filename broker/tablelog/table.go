package tablelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"sync"

	"rmq/engine"
	"rmq/engine/format"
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

	mu    sync.Mutex     // held over the I/O of a read or a write
	next  int64          // the first record that this node has not read or written; none: unknown
	last  format.CQEntry // the record before that
	whole int64          // queue offset of the newest whole table; none: there is none
	pos   int64          // its position in the log
	size  int64          // bytes of that text
	added int64          // bytes of the changes after it
}

// New returns a table that has read nothing yet.
func New(o Options) *Table {
	o.PartBytes = cmp.Or(o.PartBytes, defaultPart)
	return &Table{
		o:     o,
		next:  none,
		whole: none,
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
// It returns false if the log does not have the record.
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
	if m.Next <= low || !t.known(low, high) {
		t.next = none
		return false
	}

	h, err := t.head(m.Next - 1)
	if err != nil {
		t.next = none
		return false
	}
	t.found(h.newest(m.Next-1), low)
	return true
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
	t.next = none
}

// Text is the content of one write to the log.
type Text struct {
	Bytes []byte
	Whole bool // false: Bytes has only changes
}

// Read returns the texts that this node has not read yet, from the newest whole table on. If the records that it has
// read are no longer in the log, as after a cut, it begins again with the newest whole table. It leaves out records
// that cannot be read, and returns the error of the first of them.
//
// gone reports that the records which this node has read are no longer in the log, and that the log has no others of
// this table.
func (t *Table) Read() (texts []Text, gone bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	low, high, _ := t.o.Store.QueueRange(Topic, t.o.Queue)
	if !t.known(low, high) {
		if err := t.rewind(low, high); err != nil {
			return nil, false, err
		}
		gone = t.whole == none
	}
	if t.next >= high {
		return nil, gone, nil
	}

	var text []byte
	begins := t.next // the first record of text
	for at := t.next; at < high; {
		var r engine.ReadResult
		query := engine.ReadQuery{
			Topic:    Topic,
			QueueID:  t.o.Queue,
			Offset:   at,
			MaxCount: readCount,
			MaxBytes: readBytes,
		}
		if err := t.o.Store.Read(&r, &query); err != nil && r.Count() == 0 {
			r.Release()
			return texts, false, err
		}
		if r.Count() == 0 {
			// The store has no record here. Continue where it points, unless that is no progress.
			at = r.NextOffset
			if at <= begins {
				r.Release()
				return texts, false, fmt.Errorf("queue %d of %s at %d: %s", t.o.Queue, Topic, begins, r.Status)
			}
			r.Release()
			begins = at
			continue
		}

		r.Each(func(rec []byte) {
			h, part, bad := decode(rec)
			if bad != nil {
				err = cmp.Or(err, bad)
				at++
				return
			}

			if h.Part == 0 {
				// Parts that are left over belong to a text that was never finished.
				text = nil
				begins = at
			}
			text = append(text, part...)
			at++
			if !h.ends() {
				return
			}

			if h.Change {
				t.added += int64(len(text))
			} else {
				// A whole table replaces all texts before it.
				texts = nil
				t.whole = begins
				t.size = int64(len(text))
				t.added = 0
			}
			texts = append(texts, Text{Bytes: text, Whole: !h.Change})
			text = nil
			begins = at
		})
		r.Release()
	}

	// Stop before an unfinished text, so that the next Read gets all its parts.
	t.pass(low, begins)
	if t.whole != none {
		t.found(t.whole, low)
	}
	return texts, gone, err
}

// known reports whether the queue still has the last record that this node has read or written.
func (t *Table) known(low, high int64) bool {
	switch {
	case t.next == none || t.next > high || t.next < low:
		return false
	case t.next == low:
		return true // there is nothing before it to compare
	}
	e, err := t.o.Store.Entries(Topic, t.o.Queue, t.next-1, 1)
	return err == nil && len(e) == 1 && e[0] == t.last
}

// rewind goes back to the newest whole table, or to the end if there is none.
func (t *Table) rewind(low, high int64) error {
	t.whole = none
	if high == low {
		t.next = high
		return nil
	}

	h, err := t.head(high - 1)
	if err != nil {
		return err
	}
	t.found(h.newest(high-1), low)
	if t.whole != none {
		t.next = t.whole
		return nil
	}
	t.pass(low, high)
	return nil
}

// found records the offset and position of the newest whole table, or none if the log no longer has it.
func (t *Table) found(whole, low int64) {
	t.whole = none
	if whole < low {
		return
	}
	e, err := t.o.Store.Entries(Topic, t.o.Queue, whole, 1)
	if err == nil && len(e) == 1 {
		t.whole = whole
		t.pos = e[0].Offset
	}
}

// pass notes that all records before next have been read.
func (t *Table) pass(low, next int64) {
	t.next = next
	if next <= low {
		return
	}
	e, err := t.o.Store.Entries(Topic, t.o.Queue, next-1, 1)
	if err == nil && len(e) == 1 {
		t.last = e[0]
	}
}

// head reads the head of one record.
func (t *Table) head(offset int64) (h head, err error) {
	var r engine.ReadResult
	defer r.Release()
	err = t.o.Store.Read(&r, &engine.ReadQuery{
		Topic:    Topic,
		QueueID:  t.o.Queue,
		Offset:   offset,
		MaxCount: 1,
		MaxBytes: readBytes,
	})
	if r.Count() == 0 {
		missing := fmt.Errorf("queue %d of %s at %d: %s", t.o.Queue, Topic, offset, r.Status)
		return h, errors.Join(err, missing)
	}
	r.Each(func(rec []byte) {
		h, _, err = decode(rec)
	})
	return h, err
}

// Write appends a whole table, or a change of it, and returns when the text is as safe as an acknowledged message.
// After an error for which Stored is false the log may or may not have the text, so the next write must be the whole
// table.
func (t *Table) Write(ctx context.Context, text []byte, whole bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	as, tag, err := t.records(text, whole)
	if err != nil {
		return err
	}

	// The channel has room for every append, so Done does not block after Write has given up.
	done := make(chan struct{}, len(as))
	for _, a := range as {
		a.Done = func(*engine.Append) {
			done <- struct{}{}
		}
	}
	taken, err := t.o.Store.SubmitFront(ctx, as)

	// Wherever the outcome is uncertain, t.next becomes none. Due then calls for the whole table.
	for range taken {
		select {
		case <-done:
		case <-ctx.Done():
			t.next = none
			return t.o.Store.Late(math.MaxInt64)
		}
	}
	for _, a := range as[:taken] {
		if a.Err != nil && !t.o.Stored(a.Err) {
			t.next = none
			return a.Err
		}
		err = cmp.Or(err, a.Err)
	}
	if taken < len(as) {
		t.next = none
		return err
	}

	first := &as[0].Result
	end := &as[len(as)-1].Result
	t.next = end.QueueOffset + 1
	t.last = format.CQEntry{
		Offset:   end.Pos,
		Size:     end.Size,
		TagsHash: tag,
	}
	if whole {
		t.whole = first.QueueOffset
		t.pos = first.Pos
		t.size = int64(len(text))
		t.added = 0
	} else {
		t.added += int64(len(text))
	}
	return err
}

// records makes the appends for a text, and returns the tag of the last one.
func (t *Table) records(text []byte, whole bool) (as []*engine.Append, tag int64, err error) {
	h := head{Whole: t.whole, Change: !whole}
	size := t.o.PartBytes
	if len(text) > size {
		h.Of = (len(text) + size - 1) / size
	}

	for ; h.Part == 0 || h.Part < h.Of; h.Part++ {
		part := text[h.Part*size:]
		part = part[:min(len(part), size)]
		var rec []byte
		rec, tag, err = encode(t.o.Host, t.o.Queue, h, part)
		if err != nil {
			return nil, 0, err
		}
		as = append(as, &engine.Append{Record: rec, Own: true})
	}
	return as, tag, nil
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
	noBase := t.next == none || t.whole == none
	manyChanges := t.added > max(smallTable, changeSizes*t.size)
	return noBase || manyChanges || t.old()
}

// Old reports whether the newest whole table is so far back that it must be written again, even without changes: it
// pins old segments.
func (t *Table) Old() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.old()
}

// old is Old with t.mu held.
func (t *Table) old() bool {
	limit := max(t.o.SegmentBytes, logSizes*t.size)
	return t.whole != none && t.o.Store.Max()-t.pos > limit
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
