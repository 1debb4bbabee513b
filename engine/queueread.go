package engine

import (
	"errors"
	"fmt"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/queue"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/message"
)

// ReadQuery selects the records of a queue to read.
type ReadQuery struct {
	Topic    string
	QueueID  int32
	Offset   int64 // of the first record
	MaxCount int   // records
	MaxBytes int   // of all records together; the first comes whatever its size
	// MaxScan bounds the queue entries looked at; 0: MaxCount.
	MaxScan int
	// Match selects records by the tag hash in their queue entry ([message.TagHash]). Entries of
	// delayed messages have their due time there. nil selects all. Different tags may share a hash.
	Match func(tagsHash int64) bool
	// Accept selects records by their content. nil selects all.
	Accept func(rec []byte) bool
	// InMemory reads no file. A record or entry that is only in a file ends the read, with [ErrCold] if nothing was
	// found before it. It is for goroutines that must not wait for a disk.
	InMemory bool
	// Consecutive ends the read at the first offset that yields no record, so record i is the one at Offset+i. It is
	// for readers that count. If that is the first offset, NextOffset says how far the gap goes.
	Consecutive bool
	// Borrow leaves records in the mapping of their segment instead of copying them. Touch them only inside
	// [ReadResult.Use], whose rules also apply to Accept. The result keeps no file open.
	// Match may be called ahead of the read and repeatedly, so it must have no state.
	Borrow bool
	// WholeBatches returns inner batches as they are stored, unless Accept is set; see [message.InnerBatch]. They may have messages
	// before Offset, beyond MaxCount, and with other tags. Without it each member becomes a record of its own.
	WholeBatches bool
}

// verdict is the outcome of a first look at a record.
type verdict int

const (
	rejected verdict = iota
	accepted
	toSplit // an inner batch
)

func (q *ReadQuery) judge(rec []byte) verdict {
	switch {
	case message.IsInnerBatch(rec):
		return toSplit
	case q.Accept == nil || q.Accept(rec):
		return accepted
	}
	return rejected
}

// takes reports whether the limits of the query allow a record of n bytes at r.NextOffset.
func (r *ReadResult) takes(query *ReadQuery, n int) bool {
	fits := len(r.pieces) == 0 || r.Bytes+n <= query.MaxBytes
	return fits && (!query.Consecutive || r.NextOffset == query.Offset+int64(r.Count()))
}

// Get reads up to maxCount records of maxBytes in all from a queue, beginning at offset. The first
// record comes whatever its size. If there is none, Status has the reason. At the end of the queue it waits up to a second for
// records that are visible and not dispatched yet, so it finds one that was just appended.
//
// Corrupt entries are rebuilt from the log, and corrupt records are fetched from a replica. Until then the error wraps
// [ErrRepairing]. A lost record ends the read with an [UnreadableError], which has the next readable offset. The records
// before it are still in the result, which must be released even then. After any other error a reader must not skip.
func (s *Store) Get(topic string, queueID int32, offset int64, maxCount, maxBytes int) (*ReadResult, error) {
	if _, high, _ := s.QueueRange(topic, queueID); offset >= high {
		s.awaitQueues()
	}
	r := &ReadResult{}
	err := s.Read(r, &ReadQuery{
		Topic:    topic,
		QueueID:  queueID,
		Offset:   offset,
		MaxCount: maxCount,
		MaxBytes: maxBytes,
	})
	return r, err
}

// Read is [Store.Get] with a filter and into a result of the caller's, which is new or released:
// records that are still in memory come without an allocation. It does not wait for the dispatcher. Errors as with Get.
func (s *Store) Read(r *ReadResult, query *ReadQuery) (err error) {
	if query.Borrow {
		err = s.readBorrowed(r, query)
	} else {
		r.reserve = s.o.Reserve
		err = s.readCopies(r, query)
	}
	if s.closed.Load() {
		// The read may have passed over the records of closed files as expired.
		r.Release()
		r.NextOffset = query.Offset
		r.LastPos = -1
		return ErrClosed
	}
	return err
}

// readCopies is Read without query.Borrow.
func (s *Store) readCopies(r *ReadResult, query *ReadQuery) error {
	defer r.loan.Reset()
	return s.readQueue(r, query)
}

func (s *Store) readQueue(r *ReadResult, query *ReadQuery) error {
	r.Status = ReadFound
	r.NextOffset = query.Offset
	r.LastPos = -1
	if s.closed.Load() {
		return ErrClosed
	}

	q := s.queues.Lookup(query.Topic, query.QueueID)
	if q == nil || query.Offset >= q.Max() {
		s.log.Pace.Hurry() // the reader may poll
	}
	if q == nil {
		r.Status = ReadNoQueue
		r.NextOffset = 0
		return nil
	}

	r.MinOffset, r.MaxOffset = q.Min(), q.Max()
	switch {
	case r.MaxOffset == 0:
		r.Status = ReadNoMessage
		r.NextOffset = 0
		return nil
	case query.Offset < r.MinOffset:
		r.Status = ReadOffsetTooSmall
		r.NextOffset = r.MinOffset
		return nil
	case query.Offset == r.MaxOffset:
		r.Status = ReadOffsetOverflowOne
		return nil
	case query.Offset > r.MaxOffset:
		r.Status = ReadOffsetOverflow
		r.NextOffset = r.MaxOffset
		return nil
	}
	return s.scanQueue(r, q, query)
}

// maxUnreadable bounds the records that one error probes. A range that was given up takes one probe.
const maxUnreadable = 64

// unreadable returns the error for a read that has met damage at offset. It probes the next records to find the end of
// the damage. If the disk reads nothing at all it returns err unchanged, or consumers would skip the whole queue.
func (s *Store) unreadable(q *queue.ConsumeQueue, offset int64, err error) error {
	var e [1]format.CQEntry
	next := offset + 1
	if s.HasInnerBatches() {
		if n, _ := q.Read(offset, e[:]); n > 0 {
			next = s.afterRecord(q, offset, e[0].Offset+1)
		}
	}
	good := false
	for range maxUnreadable {
		n, _ := q.Read(next, e[:]) // the reader that continues there gets the error
		if n == 0 {
			break
		}
		good = e[0].IsFiller()
		if !good {
			probe := &ReadResult{}
			good = !disk.IsLoss(s.addRepaired(probe, q.Slot(next), e[0], fromFile))
			probe.Release()
		}
		if good {
			break
		}
		next = s.afterLoss(q, next, e[0].Offset)
	}
	if errors.Is(err, vfs.ErrIO) && !good {
		return err
	}
	return &UnreadableError{
		Topic:  q.Topic(),
		Queue:  q.ID(),
		Offset: offset,
		Next:   next,
		Err:    err,
	}
}

// afterLoss returns the first offset of q that may be readable after the unreadable one whose record was at pos.
func (s *Store) afterLoss(q *queue.ConsumeQueue, offset, pos int64) int64 {
	if end := s.heal.LostUntil(pos); end > pos || s.HasInnerBatches() {
		return s.afterRecord(q, offset, max(end, pos+1))
	}
	return offset + 1
}

// afterRecord returns the first offset after this one whose record does not begin before pos.
func (s *Store) afterRecord(q *queue.ConsumeQueue, offset, pos int64) int64 {
	isBefore := func(_ int64, e format.CQEntry) (bool, error) { return e.Offset < pos, nil }
	if next, err := q.Search(q.Read, offset+1, q.Max(), isBefore); err == nil {
		return next
	}
	return offset + 1
}

// entriesAtOnce is the number of queue entries that scanQueue reads in one step.
const entriesAtOnce = 128

// queueScan is the progress of one read.
type queueScan struct {
	from    int64 // the offset of the entries at hand
	left    int   // entries that it may still look at, from there on
	passed  int   // bytes of records that Accept has refused; they stay in memory until the result is released
	cuts    int64 // truncations of the log when the entries at hand were read
	trusted bool  // those entries come from memory or have a checksum
}

// scanQueue reads entries of q and the records that they name, from r.NextOffset on.
func (s *Store) scanQueue(r *ReadResult, q *queue.ConsumeQueue, query *ReadQuery) error {
	scan := queueScan{left: max(query.MaxScan, query.MaxCount)}
	if query.Match == nil && query.Accept == nil {
		scan.left = query.MaxCount
	}

	for try := 0; ; try++ {
		from := r.NextOffset
		err := s.scanEntries(r, q, query, &scan)
		if err == nil {
			return nil
		}
		if damage, ok := errors.AsType[*queue.Damage](err); ok {
			if query.InMemory {
				return coldEnd(r)
			}
			if r.NextOffset > from {
				try = 0
			}
			if err = q.Rebuild(damage, try); err == nil {
				continue
			}
		}
		if errors.Is(err, ErrRepairing) && len(r.pieces) > 0 {
			return nil // the next read waits for the repair
		}
		return err
	}
}

// scanEntries is scanQueue up to the first corrupt entry.
func (s *Store) scanEntries(r *ReadResult, q *queue.ConsumeQueue, query *ReadQuery, scan *queueScan) error {
	var entries [entriesAtOnce]format.CQEntry
	for r.Count() < query.MaxCount && r.NextOffset < r.MaxOffset && scan.left > 0 {
		if query.InMemory && r.NextOffset < q.MemoryFrom() {
			return coldEnd(r)
		}

		// Load the count before the entries, so that takeEntries notices any truncation that makes them stale.
		scan.cuts = s.log.Cuts.Load()
		scan.from = r.NextOffset
		n, trusted, err := q.ReadStored(scan.from, entries[:min(len(entries), scan.left)])
		if errors.Is(err, ErrOffsetTooSmall) {
			// Retention or a deletion has overtaken this read.
			if len(r.pieces) == 0 {
				r.Status = ReadOffsetTooSmall
				r.MinOffset = q.Min()
				r.NextOffset = r.MinOffset
			}
			return nil
		}
		if err != nil {
			return err
		}
		if n == 0 {
			if len(r.pieces) == 0 {
				r.Status = ReadOffsetNull
			}
			return nil
		}

		scan.trusted = trusted
		full, err := s.takeEntries(r, q, query, entries[:n], scan)
		scan.left -= int(r.NextOffset - scan.from)
		if full || err != nil {
			return err
		}
	}
	return nil
}

// takeEntries adds the records of these entries to r, the first of which is at r.NextOffset. full is true when r takes
// no more.
func (s *Store) takeEntries(
	r *ReadResult,
	q *queue.ConsumeQueue,
	query *ReadQuery,
	entries []format.CQEntry,
	scan *queueScan,
) (full bool, err error) {
	low := s.Min()
	end := s.log.Written.Load()
	maps := s.maps(query)
	loaded := 0   // entries that loadRecords has dealt with
	r.ahead = nil // it was read for other entries
	for i, e := range entries {
		none := len(r.pieces) == 0
		slot := q.Slot(r.NextOffset)
		pastEnd := e.Offset+int64(e.Size) > end && !e.IsFiller()
		// An entry that points past the end of the log is damage, unless the log was cut since the entry was read.
		if !e.Valid() || pastEnd && scan.cuts == s.log.Cuts.Load() {
			return true, q.Damaged(slot.Offset, fmt.Errorf("no record has %d bytes at %d", e.Size, e.Offset))
		}

		gone := e.IsFiller() || e.Offset < low
		if gone && !e.IsFiller() && s.o.Archive != nil {
			overtaken(r, query)
			return true, nil
		}
		skip := gone || query.Match != nil && !query.Match(e.TagsHash)
		switch {
		case skip && !scan.trusted && !slot.Confirms(e):
			return true, q.Damaged(slot.Offset, queue.ErrNotInLog)
		case gone:
			r.NextOffset++
			if none {
				r.Status = ReadRemoving
			}
			continue
		case skip:
			r.NextOffset++
			r.LastPos = e.Offset
			if none {
				r.Status = ReadNoMatch
			}
			continue
		case !r.takes(query, int(e.Size)):
			return true, nil
		}

		r.admit(int(e.Size))
		if maps && i >= loaded {
			loaded = i + s.loadRecords(r, q, query, entries[i:])
		}
		v, err := s.addEntry(r, slot, query, entries[i:], scan.trusted)
		if v == toSplit {
			if full, err = s.takeMembers(r, slot, e.Offset, query, scan); err != nil {
				err = s.unreadable(q, r.NextOffset, err)
			}
			return full, err // the caller reads the entries after it
		}
		if err != nil {
			if !scan.trusted {
				return true, q.Damaged(slot.Offset, queue.ErrNotInLog)
			}
			if errors.Is(err, ErrCold) {
				return true, coldEnd(r)
			}
			if errors.Is(err, ErrOffsetTooSmall) {
				// Retention has removed the segment since low was read.
				if s.o.Archive != nil {
					overtaken(r, query)
					return true, nil
				}
				r.NextOffset++
				continue
			}
			if disk.IsLoss(err) {
				err = s.unreadable(q, r.NextOffset, err)
			}
			return true, err
		}
		r.NextOffset++
		r.LastPos = e.Offset

		if v == rejected {
			r.drop()
			if none {
				r.Status = ReadNoMatch
			}
			scan.passed += int(e.Size)
			if scan.passed > maxPassed {
				return true, nil
			}
			continue
		}
		r.Status = ReadFound
		if r.Count() >= query.MaxCount {
			return true, nil
		}
	}
	return false, nil
}

// addEntry adds the record of the first entry to r, and returns the verdict of the query.
func (s *Store) addEntry(
	r *ReadResult,
	slot queue.Slot,
	query *ReadQuery,
	entries []format.CQEntry,
	trusted bool,
) (v verdict, err error) {
	if !r.loan.Empty() {
		if added, v := s.addMapped(r, slot, entries[0], query); added {
			return v, nil
		}
	}

	from := fromFile
	switch {
	case query.InMemory:
		from = fromMemory
	case query.Match == nil && query.Accept == nil && len(r.ahead) == 0 && r.loan.Empty():
		s.readRun(r, entries, query.MaxBytes-r.Bytes)
	}
	if trusted {
		err = s.addRepaired(r, slot, entries[0], from)
	} else {
		err = s.addDoubted(r, slot, entries[0], from)
	}
	if err != nil {
		return rejected, err
	}
	return query.judge(r.pieces[len(r.pieces)-1]), nil
}

// maxPassed bounds the bytes that one read skips because of ReadQuery.Accept.
const maxPassed = 4 << 20

// coldEnd ends a read that must not touch a file. It returns ErrCold only if the read has found nothing.
func coldEnd(r *ReadResult) error {
	if len(r.pieces) == 0 {
		return ErrCold
	}
	return nil
}

// Entries reads up to limit entries of a queue from offset on; fewer come where the queue ends, none
// at its end. [ErrNotFound] without such a queue, [ErrOffsetTooSmall] below its minimum. Corrupt entries are
// rebuilt as in [Store.Get]. All members of an inner batch have the position and the size of its record.
func (s *Store) Entries(topic string, queueID int32, offset int64, limit int) (_ []format.CQEntry, err error) {
	defer s.endRead(&err)
	q := s.queues.Lookup(topic, queueID)
	if q == nil {
		return nil, ErrNotFound
	}
	entries := make([]format.CQEntry, limit)
	got := 0
	for got < limit {
		n, err := q.Read(offset+int64(got), entries[got:])
		if err != nil {
			return nil, err
		}
		if n == 0 {
			break
		}
		got += n
	}
	return entries[:got], nil
}
