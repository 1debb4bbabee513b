package storetool

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"rmq/engine"
	"rmq/internal/disk/format"
	"rmq/message"
)

// LiveReport describes what [Store.Live] has passed over.
type LiveReport struct {
	End int64 // of the log
	// Deleted counts, by topic, the records that are still in the log although their topic was deleted.
	Deleted map[string]int64
	// Repeated counts the records that repeat a queue offset. The queue of the store has the first of each.
	Repeated int64
	// Stale is set if intact records follow the end of the log. Apache's broker does not erase what it truncates.
	Stale bool
	// Empty has the next offsets of the queues that have had messages, and have none now.
	Empty []engine.QueueOffset
	// Shortened has the next offsets of the other queues whose last messages are lost.
	Shortened []engine.QueueOffset
	// Unlisted counts, by topic, the records that were passed on although their queue is missing or empty. The queue is
	// lost, or the topic was deleted and nothing proves it.
	Unlisted map[string]int64
	// TornBytes is the length of the incomplete write that a crash has left after End.
	TornBytes int64
}

// liveQueue is the extent of a queue by its entries, and the progress of the walk in it.
type liveQueue struct {
	low     int64 // records below this offset have expired or were deleted
	high    int64 // the next offset
	zeroPos int64 // of the record of entry 0, if the log confirms it
	lastPos int64 // of the record of the last entry
	next    int64 // the offset after the last live record; 0: there was none
}

// liveWalk is one run of Live.
type liveWalk struct {
	s      *Store
	queues map[queueKey]*liveQueue
	known  int64 // the log has been intact up to here, by the queues and the state
	report LiveReport

	ours      bool             // rmq has written to the store, so topics.json and the queue files may lag behind the log
	recreated map[string]int64 // see findRecreated
}

// Span returns the start of the first segment of the log, and the end of the last.
func (s *Store) Span() (start, end int64) {
	return s.low(), s.high()
}

// Bytes returns the size of the log, without the unused end of its last segment.
func (s *Store) Bytes() (int64, error) {
	for i := len(s.segments) - 1; i >= 0; i-- {
		start := s.segments[i].start
		used, err := s.usedIn(start, start+s.o.SegmentBytes)
		if err != nil || used > start {
			return used - s.low(), err
		}
	}
	return 0, nil
}

// Live calls f, in log order, with each record that a broker would serve after a start on this store. The record is
// valid until f returns. Unlike [Store.Records] it leaves out the messages of deleted topics, and does not skip
// corruption. Corrupt or missing consume queues cost no record.
//
// Errors: [ErrInUse], an [*engine.CorruptionError], or the first one of f.
func (s *Store) Live(ctx context.Context, f func(r *message.Record) error) (*LiveReport, error) {
	if err := s.Idle(); err != nil {
		return nil, err
	}
	w := &liveWalk{
		s:      s,
		queues: map[queueKey]*liveQueue{},
		report: LiveReport{Deleted: map[string]int64{}, Unlisted: map[string]int64{}},

		ours:      s.oursLast || s.manifest != nil,
		recreated: map[string]int64{},
	}
	if err := errors.Join(s.tooNew(), s.checkStart(), w.measure(), w.findZeros(ctx), w.findRecreated(ctx)); err != nil {
		return nil, err
	}

	var batch message.InnerBatch
	end, err := s.walk(ctx, s.begin(), visitor{
		units:   true,
		damaged: w.damaged,
		record: func(_ int64, _ []byte, r *message.Record) error {
			live, err := w.live(r)
			if err != nil || !live {
				return err
			}
			return batch.Each(r, f)
		},
	})
	if err = cmp.Or(s.disk.err(), err); err != nil {
		return nil, err
	}

	// After a power cut the queues may be ahead of the log. The state never is.
	short := end.end < w.known && !s.unclean()
	if short || end.end < s.promised() {
		return nil, w.corruption(end.end, end.err)
	}
	w.report.End = end.end
	if s.unclean() {
		w.report.TornBytes = end.used - end.end
	}
	for key, q := range w.queues {
		if err := w.checkAbsent(key, q, max(q.next, q.high-1)); err != nil {
			return nil, err
		}
		next := engine.QueueOffset{Topic: key.topic, Queue: key.id, Next: q.high}
		switch {
		case q.next == 0 && q.high > 0:
			w.report.Empty = append(w.report.Empty, next)
		case q.next < q.high && q.lastPos < end.end:
			w.report.Shortened = append(w.report.Shortened, next)
		}
	}
	if err := cmp.Or(s.disk.confirm(), s.disk.err()); err != nil {
		return nil, err
	}
	return &w.report, nil
}

// queue returns the extent of a queue, which need not exist.
func (w *liveWalk) queue(key queueKey) *liveQueue {
	q := w.queues[key]
	if q == nil {
		q = &liveQueue{}
		w.queues[key] = q
	}
	return q
}

// measure finds the extent of all queues in their files, the journal and the saved offsets.
func (w *liveWalk) measure() error {
	s := w.s
	for _, q := range s.queues {
		w.queue(queueKey{q.topic, q.id})
	}
	if s.journal != nil {
		for key, j := range s.journal.queues {
			w.queue(key).low = j.low
		}
	}
	if s.oursLast {
		saved, err := engine.LoadQueueOffsets(s.o.FS, s.o.Dir)
		if err != nil && !engine.IsDamage(err) { // the journal has them too
			return err
		}
		for _, o := range saved {
			if key := (queueKey{o.Topic, o.Queue}); s.journal == nil || s.journal.queues[key] == nil {
				w.queue(key).low = o.Next
			}
		}
	}
	w.known = s.promised()

	for key, q := range w.queues {
		if err := w.measureQueue(key, q); err != nil {
			return err
		}
	}
	return nil
}

// measureQueue finds the end of a queue: in the journal, which has checksums, or else in its files.
func (w *liveWalk) measureQueue(key queueKey, q *liveQueue) (err error) {
	s := w.s
	v := s.queueView(key.topic, key.id)
	tail := q.low
	if files := v.files; len(files) > 0 {
		// The last file may be prepared and still empty.
		tail = max(tail, files[max(len(files)-2, 0)].start/format.CQEntryBytes)
	}
	if s.journal != nil && s.journal.queues[key] != nil {
		q.high = s.journal.queues[key].n
	} else {
		q.high, err = v.end(tail)
	}
	if err != nil || q.high <= q.low {
		return err
	}
	if s.state != nil && !s.unclean() {
		return nil // the state has the end of the log, and no queue is ahead of it
	}

	last, err := v.entry(q.high - 1)
	if last.Valid() && !last.IsFiller() {
		q.lastPos = last.Offset
		w.known = max(w.known, last.Offset+int64(last.Size))
	}
	return err
}

// entry reads entry n.
func (v *queueView) entry(n int64) (e format.CQEntry, err error) {
	err = v.entries(n, n+1, func(_ int64, found format.CQEntry) error {
		e = found
		return nil
	})
	return e, err
}

// live reports whether a consumer can get a record.
func (w *liveWalk) live(r *message.Record) (bool, error) {
	if !queued(r) {
		return false, nil
	}
	key := queueKey{string(r.Topic), r.QueueID}
	q := w.queue(key)

	w.ours = w.ours || key.topic == message.TopicTables

	switch {
	case q.next == 0 && w.deleted(key, q, r):
		w.report.Deleted[key.topic] += int64(r.Count())
		return false, nil
	case r.QueueOffset < q.next:
		w.report.Repeated += int64(r.Count())
		return false, w.checkRepeated(key, q, r)
	case r.QueueOffset > q.next:
		if err := w.checkAbsent(key, q, r.QueueOffset-1); err != nil {
			return false, err
		}
	}
	if q.high == 0 && w.dispatched(r) {
		w.report.Unlisted[key.topic] += int64(r.Count())
	}
	q.next = r.Next()
	return true, nil
}

// dispatched reports whether the queues on the disk are sure to cover a record.
func (w *liveWalk) dispatched(r *message.Record) bool {
	s := w.s
	switch {
	case len(s.queues) == 0: // only the log was copied
		return false
	case s.state != nil:
		return r.PhysicalOffset < s.state.Dispatched
	case s.unclean():
		return r.StoreTimestamp < s.page.Logics
	}
	return r.PhysicalOffset < w.known || r.StoreTimestamp <= s.page.Logics
}

// damaged ends the walk at a range without records: with an error unless the log is proven to end there.
func (w *liveWalk) damaged(d damage) error {
	closed := w.s.state != nil && !w.s.unclean() && d.from >= w.known
	if !closed && !w.s.staleAfter(d, w.known) {
		return w.corruption(d.from, d.err)
	}
	w.report.Stale = true
	return errStop
}

func (w *liveWalk) corruption(pos int64, err error) error {
	name, offset := w.s.segmentAt(pos)
	return &engine.CorruptionError{
		Path:   name,
		Offset: max(offset, 0),
		What:   fmt.Sprintf("the log cannot be read from position %d on", pos),
		Err:    err,
	}
}

// Idle returns [ErrInUse] if a broker had the store open when it was opened here.
func (s *Store) Idle() error {
	if s.holder != 0 {
		return fmt.Errorf("%s: %w by process %d: stop it first", s.o.Dir, ErrInUse, s.holder)
	}
	return nil
}

// StoreTime returns the store time of a message in ms, or false if it cannot be read. For an offset whose message has
// expired it returns that of the first record of the log.
func (s *Store) StoreTime(topic string, queue int32, offset int64) (millis int64, ok bool) {
	e, err := s.queueView(topic, queue).entry(max(offset, 0))
	if err != nil || !e.Valid() {
		return 0, false
	}
	s.recordFrom(e.Offset, func(r *message.Record) {
		millis = r.StoreTimestamp
		ok = true
	})
	return millis, ok
}

// recordFrom calls f with the first record from pos on, if one can be read.
func (s *Store) recordFrom(pos int64, f func(r *message.Record)) {
	first := func(_ int64, _ []byte, r *message.Record) error {
		if r.IsFiller() {
			return nil
		}
		f(r)
		return errStop
	}
	_, _ = s.walk(context.Background(), pos, visitor{record: first}) // after an error f was not called
}
