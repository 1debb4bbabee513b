package tablelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"rmq/engine"
	"rmq/internal/disk/format"
)

// write is a text on its way into the log.
type write struct {
	as    []*engine.Append
	taken int // how many of them the store has taken
	whole bool
	size  int64 // of the text
	tag   int64 // of the last record
	end   int64 // the end of the log once all appends were taken

	open atomic.Int64  // appends that have not ended
	done chan struct{} // closed when all have; only then are their results valid
}

// ended reports whether the store has ended all appends.
func (w *write) ended() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// large reports whether a second copy of the text would burden a slow link or disk.
func (w *write) large() bool {
	return w.whole && w.size > smallTable
}

// errNoBase reports that a change has nothing to follow.
var errNoBase = fmt.Errorf("%w: the last write of this metadata table has failed, the whole table is written next",
	engine.ErrBusy)

// Ready waits until the table takes another text. It returns [engine.ErrBusy] while a large whole table is under way.
// Otherwise copies of it would pile up faster than a slow link or disk takes them.
func (t *Table) Ready(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ready(ctx)
}

// ready is Ready with t.mu held.
func (t *Table) ready(ctx context.Context) error {
	if len(t.late) == 0 {
		return nil
	}
	w := t.late[len(t.late)-1]
	if !w.large() && w.taken == len(w.as) {
		return nil
	}
	_ = t.await(ctx) // after a failure the whole table is due
	if len(t.late) > 0 {
		return fmt.Errorf("%w: %d bytes of metadata are still on their way to the disk or the replicas",
			engine.ErrBusy, w.size)
	}
	return nil
}

// Write appends a whole table, or a change of it, and returns when the text is as safe as an acknowledged message.
// Call [Table.Ready] and [Table.Due] first.
//
// If ctx ends first, the text stays under way, and [Table.Await] waits for it. After any other error for which Stored
// is false the log may or may not have the text, so the whole table is due.
func (t *Table) Write(ctx context.Context, text []byte, whole bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	err := t.ready(ctx)
	if err == nil && !whole && t.next == none {
		err = errNoBase
	}
	w := &write{
		whole: whole,
		size:  int64(len(text)),
		done:  make(chan struct{}),
	}
	if err == nil {
		w.as, w.tag, err = t.records(text, whole)
	}
	if err != nil {
		t.fail()
		return err
	}

	w.open.Store(int64(len(w.as)))
	for _, a := range w.as {
		a.Done = func(*engine.Append) {
			if w.open.Add(-1) == 0 {
				close(w.done)
			}
		}
	}
	t.late = append(t.late, w)
	return t.await(ctx)
}

// Await waits for the texts that [Table.Write] has left under way, and has the same results. Without any it returns
// nil, unless the last one has failed.
func (t *Table) Await(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.late) == 0 && t.next == none {
		return errNoBase
	}
	return t.await(ctx)
}

// await submits what is left of the newest write, and waits until all writes have ended.
func (t *Table) await(ctx context.Context) error {
	if len(t.late) == 0 {
		return nil
	}
	w := t.late[len(t.late)-1]
	if w.taken < len(w.as) {
		n, err := t.o.Store.SubmitFront(ctx, w.as[w.taken:])
		w.taken += n
		if w.taken < len(w.as) {
			// A text that is larger than the store's window continues with the next call.
			if w.taken == 0 || ctx.Err() == nil && !errors.Is(err, engine.ErrBusy) {
				t.fail()
			}
			return cmp.Or(err, engine.ErrBusy)
		}
		w.end = t.end()
	}

	for _, earlier := range t.late {
		select {
		case <-earlier.done:
		case <-ctx.Done():
		}
	}
	err := t.settle()
	if len(t.late) > 0 {
		return t.o.Store.Late(w.end)
	}
	return err
}

// end returns a position at or after the end of the records that were just submitted.
func (t *Table) end() int64 {
	if s, ok := t.o.Store.(interface{ Appended() int64 }); ok {
		return s.Appended()
	}
	return math.MaxInt64
}

// UnderWay reports whether the store has not ended the last write yet.
func (t *Table) UnderWay() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_ = t.settle() // Await reports a failure
	return len(t.late) > 0
}

// wholeUnderWay reports whether one of the writes that have not ended has the whole table.
func (t *Table) wholeUnderWay() bool {
	return slices.ContainsFunc(t.late, func(w *write) bool {
		return w.whole
	})
}

// settle takes in the outcomes of the writes that have ended, and returns the first error.
func (t *Table) settle() (err error) {
	for len(t.late) > 0 && t.late[0].ended() {
		w := t.late[0]
		t.late = slices.Delete(t.late, 0, 1)
		for _, a := range w.as {
			if a.Err != nil && !t.o.Stored(a.Err) {
				t.fail()
				return a.Err
			}
			err = cmp.Or(err, a.Err)
		}
		t.wrote(w)
	}
	return err
}

// fail notes that the log may or may not have the last texts. Due then calls for the whole table.
func (t *Table) fail() {
	t.next = none
	t.late = nil
}

// wrote moves past a text that is in the log.
func (t *Table) wrote(w *write) {
	first := &w.as[0].Result
	last := &w.as[len(w.as)-1].Result
	t.next = last.QueueOffset + 1
	t.last = format.CQEntry{
		Offset:   last.Pos,
		Size:     last.Size,
		TagsHash: w.tag,
	}
	if !w.whole {
		t.added += w.size
		return
	}
	t.whole = first.QueueOffset
	t.pos = first.Pos
	t.size = w.size
	t.added = 0
	t.lost = false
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
		rec, tag, err = encode(t.o.Host, t.o.Queue, t.born(), h, part)
		if err != nil {
			return nil, 0, err
		}
		as = append(as, &engine.Append{Record: rec, Own: true})
	}
	return as, tag, nil
}

func (t *Table) born() int64 {
	if t.o.Clock == nil {
		return 0
	}
	return t.o.Clock().UnixMilli()
}
