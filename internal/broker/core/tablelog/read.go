package tablelog

import (
	"errors"
	"fmt"

	"rmq/engine"
	"rmq/message"
)

// Text is the content of one write to the log.
type Text struct {
	Bytes []byte
	Whole bool // false: Bytes has only changes
}

// LostError reports records of a table that no replica has any more. It comes with the texts that could be read.
type LostError struct {
	Queue       int32
	First, Last int64 // queue offsets; records in between may be sound
	Records     int64 // how many are lost
	// Intact is the number of texts before the first lost record. Later texts are changes to a state that the reader
	// does not have.
	Intact int
}

func (e *LostError) Error() string {
	if e.Records == 1 {
		return fmt.Sprintf("record %d of queue %d of %s is lost", e.First, e.Queue, Topic)
	}
	return fmt.Sprintf("%d of the records %d to %d of queue %d of %s are lost", e.Records, e.First, e.Last, e.Queue, Topic)
}

// Read returns the texts that this node has not read yet, from the newest whole table on. If the records that it has
// read are no longer in the log, as after a cut, it begins again with the newest whole table.
//
// gone reports that the records which this node has read are no longer in the log, and that the log has no others of
// this table.
//
// With a [LostError] the texts are valid, and begin with an earlier whole table if the newest is lost. After any other
// error, such as [engine.ErrRepairing], nothing was read: call Read again.
func (t *Table) Read() (texts []Text, gone bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.progress
	texts, gone, err = t.read()
	if unread := t.unread; unread != nil {
		t.progress = before
		t.unread = nil
		return nil, false, unread
	}
	return texts, gone, err
}

// read is Read, except that it goes on without entries that it cannot read.
func (t *Table) read() (texts []Text, gone bool, err error) {
	low, high, _ := t.o.Store.QueueRange(Topic, t.o.Queue)
	known := t.known(low, high)
	if known && t.next >= high {
		return nil, false, nil
	}
	var s *span
	if known {
		s, err = t.readSpan(t.next, high)
	} else {
		s, err = t.readNewest(low, high)
	}
	if err != nil {
		return nil, false, err
	}

	if !known || s.whole != none {
		t.whole = s.whole
		t.added = 0
		t.lost = false
	}
	for _, x := range s.texts {
		if x.Whole {
			t.size = int64(len(x.Bytes))
		} else {
			t.added += int64(len(x.Bytes))
		}
	}
	// Stop before an unfinished text, so that the next Read gets all its parts.
	t.pass(low, s.begins)
	if t.whole != none {
		t.found(t.whole, low)
	}
	if s.lost != nil {
		t.lost = true
		return s.texts, false, s.lost
	}
	return s.texts, !known && t.whole == none, nil
}

// Verify reads the records that a new reader needs. It returns a [LostError] if some are lost, and makes the whole table
// due. It does not block writes.
func (t *Table) Verify() error {
	t.mu.Lock()
	whole, next, lost := t.whole, t.next, t.lost
	t.mu.Unlock()
	low, high, _ := t.o.Store.QueueRange(Topic, t.o.Queue)
	if lost || whole < low {
		return nil
	}

	s, err := t.readSpan(whole, min(next, high))
	if err != nil || s.lost == nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.whole != whole {
		return nil // a newer whole table has come meanwhile
	}
	t.lost = true
	return s.lost
}

// Before returns the table as it was when its queue ended at end: the newest whole text, and the changes since. It does
// not change what this node has read.
func (t *Table) Before(end int64) (texts [][]byte, err error) {
	low, _, _ := t.o.Store.QueueRange(Topic, t.o.Queue)
	s, err := t.readNewest(low, end)
	if err != nil {
		return nil, err
	}
	if s.lost != nil {
		return nil, s.lost
	}
	for _, x := range s.texts {
		texts = append(texts, x.Bytes)
	}
	return texts, nil
}

// readNewest reads from the newest whole table that the log has in full.
func (t *Table) readNewest(low, high int64) (*span, error) {
	for end := high; ; {
		whole, lost, err := t.newestWhole(low, end)
		switch {
		case err != nil:
			return nil, err
		case whole == none && (lost || end < high):
			// The changes are all that is left.
			return t.readSpan(low, high)
		case whole == none:
			return &span{whole: none, begins: high}, nil
		}

		s, err := t.readSpan(whole, high)
		if err != nil || s.whole != none {
			return s, err
		}
		end = whole
	}
}

// newestWhole returns the queue offset of the newest whole table before end, none if the log has none. lost reports
// that the record before end is lost; the result is then that of the last sound record.
func (t *Table) newestWhole(low, end int64) (whole int64, lost bool, err error) {
	for at := end - 1; at >= low; at-- {
		found := false
		err := t.each(at, at+1, func(_ int64, h head, _ []byte) {
			found = true
			whole = h.newest(at)
		})
		switch {
		case err != nil:
			return none, false, err
		case found && whole >= low:
			return whole, lost, nil
		case found:
			return none, lost, nil
		}
		lost = true
	}
	return none, lost, nil
}

// span is the result of reading a range of records.
type span struct {
	texts  []Text
	whole  int64      // the queue offset of texts[0] if that is a whole table, else none
	begins int64      // the queue offset of an unfinished text at the end, else the end of the range
	lost   *LostError // nil: nothing is lost after whole
}

// readSpan joins the records in [from, to) into texts.
func (t *Table) readSpan(from, to int64) (*span, error) {
	s := &span{whole: none, begins: from}
	var text []byte
	next := from // the record that follows without a gap
	lose := func(end int64) {
		if next >= end {
			return
		}
		if s.lost == nil {
			s.lost = &LostError{Queue: t.o.Queue, First: next, Intact: len(s.texts)}
		}
		s.lost.Last = end - 1
		s.lost.Records += end - next
		s.begins = end
		text = nil
	}

	err := t.each(from, to, func(at int64, h head, part []byte) {
		lose(at)
		next = at + 1
		if h.Part == 0 {
			// Parts that are left over belong to a text that was never finished.
			text = nil
			s.begins = at
		}
		if at-s.begins != int64(h.Part) {
			s.begins = next // an earlier part is missing
			return
		}
		text = append(text, part...)
		if !h.ends() {
			return
		}

		if !h.Change {
			// A whole table replaces all texts before it, and the lost ones too.
			*s = span{whole: s.begins}
		}
		s.texts = append(s.texts, Text{Bytes: text, Whole: !h.Change})
		text = nil
		s.begins = next
	})
	lose(to)
	return s, err
}

// each calls f with the records in [from, to), except those that are lost. part is valid during the call.
func (t *Table) each(from, to int64, f func(at int64, h head, part []byte)) error {
	for at := from; at < to; {
		var r engine.ReadResult
		err := t.o.Store.Read(&r, &engine.ReadQuery{
			Topic:    Topic,
			QueueID:  t.o.Queue,
			Offset:   at,
			MaxCount: int(min(to-at, readCount)),
			MaxBytes: readBytes,
		})
		next, status := r.NextOffset, r.Status
		found := r.Count() > 0
		r.Each(func(rec []byte) {
			var m message.Record
			if message.ParseRecord(rec, &m) != nil || m.QueueOffset >= to {
				return
			}
			next = max(next, m.QueueOffset+1)
			if h, part, bad := split(&m); bad == nil {
				f(m.QueueOffset, h, part)
			}
		})
		r.Release()

		if !found {
			// Retention and a cut take records too, but those are not lost: the next Read begins anew.
			if low, high, _ := t.o.Store.QueueRange(Topic, t.o.Queue); at < low || at >= high {
				return fmt.Errorf("queue %d of %s at %d: %w", t.o.Queue, Topic, at, ErrMoved)
			}
			if lost, ok := errors.AsType[*engine.UnreadableError](err); ok && !errors.Is(err, engine.ErrRepairing) {
				next = lost.Next
			} else if err != nil {
				return err
			} else if status != engine.ReadRemoving {
				next = at // only that status means that the store has passed over lost records
			}
		}
		if next <= at {
			return fmt.Errorf("queue %d of %s at %d: %s", t.o.Queue, Topic, at, status)
		}
		at = next
	}
	return nil
}

// ErrMoved reports that retention or replication has removed records while they were read.
var ErrMoved = errors.New("the log has changed during the read")
