package queue

import (
	"errors"
	"fmt"
	"math"
	"time"

	"rmq/engine/internal/disk"
	"rmq/internal/disk/format"
	"rmq/message"
)

// SweepTime limits the time that one tick of the keeper spends on removing the files of deleted topics.
const SweepTime = 50 * time.Millisecond

// Remove empties the queues of topics, with one write to the journal for all.
//
// A small table then removes their files. In a large one that would take minutes for all topics, and the file of
// offsets, which is written whole, would make the cost of each deletion grow with the table. There the keeper does both
// later. Until then the store is in the state that a crash during a removal leaves, and the journal is authoritative.
func (t *Table) Remove(topics ...string) error {
	t.maint.Lock()
	defer t.maint.Unlock()

	var gone []queueExpiry
	for _, topic := range topics {
		for _, q := range t.OfTopic(topic) {
			gone, _ = t.removeAll(gone, q, math.MaxInt64)
		}
	}
	if err := t.finishRemoval(gone); err != nil {
		return fmt.Errorf("remove the queues of %s: %w", someOf(topics), err)
	}
	return nil
}

// removeAll empties q and appends its files to gone. It does nothing and returns false if q has an entry at the offset
// below or later. Called with maint held.
func (t *Table) removeAll(gone []queueExpiry, q *ConsumeQueue, below int64) ([]queueExpiry, bool) {
	if q.Unnamed {
		return gone, true
	}
	later := t.large()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mark.Load() > below {
		return gone, false
	}

	hasFiles := q.first < q.limit
	if q.low.Load() < q.mark.Load() || hasFiles {
		// If the files stay for now, a new message must not be written into them.
		filesStay := later && hasFiles
		q.unsure = q.unsure || filesStay
		gone = append(gone, q.empty())
		t.emptied = true
	}
	delete(t.strays, q) // they are removed with the directory
	return gone, true
}

// finishRemoval makes the results of removeAll durable. Called with maint held.
func (t *Table) finishRemoval(gone []queueExpiry) error {
	if t.large() {
		return t.doom(gone)
	}
	if err := t.removeGone(gone); err != nil {
		return err
	}
	return t.syncClassic()
}

// someOf names a list of topics in an error.
func someOf(topics []string) string {
	if len(topics) == 1 {
		return topics[0]
	}
	return fmt.Sprintf("%d topics", len(topics))
}

// large reports whether the files of deleted topics are removed later.
func (t *Table) large() bool {
	return t.Count() > t.o.LargeQueues
}

// doom writes to the journal that queues are empty, and leaves their files to sweep.
func (t *Table) doom(gone []queueExpiry) error {
	if len(gone) == 0 {
		return nil
	}
	rows := make([]*ConsumeQueue, len(gone))
	for i, x := range gone {
		rows[i] = x.q
		if x.first < x.limit {
			t.doomed = append(t.doomed, x)
		}
	}
	if err := t.reopen(); err != nil {
		return err
	}
	return t.journalRows(rows)
}

// doomLeftovers finds the removals that sweep had not finished before a crash. there has the directories of topics.
func (t *Table) doomLeftovers(there map[string]bool) {
	if !t.large() {
		return
	}
	t.emptied = true
	for _, q := range t.All() {
		n := q.Max()
		emptied := n > 0 && q.Min() == n && q.first == q.limit
		if emptied && there[q.topic] {
			t.doomed = append(t.doomed, queueExpiry{
				q:     q,
				limit: t.o.FileBytes,
				dead:  true,
			})
		}
	}
}

// Sweep removes files of deleted topics for some time. It releases maint after each queue, and stops if another
// goroutine has that lock.
func (t *Table) Sweep(patience time.Duration) error {
	end := time.Now().Add(patience)
	for time.Now().Before(end) && t.maint.TryLock() {
		more, err := t.sweepOne()
		t.maint.Unlock()
		if !more || err != nil {
			return err
		}
	}
	return nil
}

// sweepOne removes the directory of one queue, and reports whether there are more. It does not retry a removal that
// fails: the queue is unsure, so its files are removed before the next write. Called with maint held.
func (t *Table) sweepOne() (more bool, err error) {
	// A broken journal may still have the queue with its files.
	if len(t.doomed) == 0 || t.journal.broken {
		return false, nil
	}
	x := t.doomed[0]
	t.doomed = t.doomed[1:]
	if len(t.doomed) == 0 {
		t.doomed = nil
	}

	// If the queue has files again, a new topic of the same name uses it, and has removed the old files.
	if now := x.q.snapshot(); now.first >= now.limit {
		err = t.removeExpired(x)
	}
	return len(t.doomed) > 0, err
}

// sweepAll removes all files of deleted topics: another broker would take them for queues. Called with maint held.
func (t *Table) sweepAll() error {
	for {
		if more, err := t.sweepOne(); !more || err != nil {
			return err
		}
	}
}

// LogPoint is a point between two records. It means the same on all copies of a log.
//
// The position decides which records precede it. The time is a safeguard for a log that a tool has rewritten with other
// positions: no record that was stored later precedes the point.
type LogPoint struct {
	Pos  int64 `json:"pos"`
	Time int64 `json:"time"` // Unix milliseconds; no record before Pos has a later store time
	// ByAge is set if the time decides, so that a record whose time cannot be read does not precede the point.
	ByAge bool `json:"-"`
}

// Follows reports whether the record at pos, with this store time, precedes p.
func (p LogPoint) Follows(pos, storeTime int64) bool {
	return pos < p.Pos && storeTime <= p.Time
}

// RemoveBefore removes the entries before the point of each topic, and returns the topics that have lost any.
func (t *Table) RemoveBefore(points map[string]LogPoint) (changed []string, err error) {
	t.maint.Lock()
	defer t.maint.Unlock()
	var whole, partly []queueExpiry
	for topic, point := range points {
		before := len(whole) + len(partly)
		for _, q := range t.OfTopic(topic) {
			err = errors.Join(err, q.removeBefore(point, &whole, &partly))
		}
		if len(whole)+len(partly) > before {
			changed = append(changed, topic)
		}
	}

	if len(partly) > 0 {
		err = errors.Join(err, t.removeGone(partly))
	}
	if len(whole) > 0 {
		err = errors.Join(err, t.finishRemoval(whole))
	}
	if err != nil {
		return changed, fmt.Errorf("remove the messages of deleted topics from their queues: %w", err)
	}
	return changed, nil
}

// removeBefore takes the entries before point out of q, and notes its files in whole or in partly. Called with maint
// held.
func (q *ConsumeQueue) removeBefore(point LogPoint, whole, partly *[]queueExpiry) error {
	precedes := func(offset int64, e format.CQEntry) (bool, error) {
		if e.Offset >= point.Pos {
			return false, nil
		}
		follows := false
		err := q.Slot(offset).record(e, func(r *message.Record) { follows = point.Follows(e.Offset, r.StoreTimestamp) })
		if gone := errors.Is(err, disk.ErrOffsetTooSmall); gone || disk.IsDamage(err) || errors.Is(err, errOtherPlace) {
			return gone || !point.ByAge, nil // the record has no time to trust
		}
		return follows, err
	}

	// The loop repeats if the first message after the point arrives during the search.
	for {
		was := q.snapshot()
		if was.low == was.n || was.minPos >= point.Pos {
			return nil
		}
		first, err := q.Search(q.readLocked, was.low, was.n, precedes)
		if err != nil || first == was.low {
			return err
		}

		if first < was.n {
			var e [1]format.CQEntry
			if _, err := q.readLocked(first, e[:]); err != nil {
				return err
			}
			x, err := q.t.expire(q, e[0].Offset)
			*partly = append(*partly, x)
			return err
		}
		var done bool
		if *whole, done = q.t.removeAll(*whole, q, was.n); done {
			return nil
		}
	}
}
