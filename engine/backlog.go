package engine

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math"
	"strconv"

	"rmq/engine/internal/queue"
	"rmq/internal/disk/format"
)

// Backlog is the end of a queue that a reader has not finished. See Options.Backlogs.
type Backlog struct {
	Reader string // its name in messages, such as "consumer group billing"
	Topic  string // "": the reader may need the whole log
	Queue  int32
	Offset int64 // of the first message
}

// awaited is the oldest message that some readers wait for.
type awaited struct {
	pos int64  // math.MaxInt64: there is none
	by  string // the reader and its queue, and from markAwaited on the fix
}

var nothingAwaited = awaited{pos: math.MaxInt64}

// oldestOf returns the first message of all backlogs. A queue that cannot be read may begin anywhere.
func (s *Store) oldestOf(backlogs iter.Seq[Backlog]) awaited {
	oldest := nothingAwaited
	for b := range backlogs {
		if b.Topic == "" {
			return awaited{by: b.Reader}
		}
		q := s.queues.Lookup(b.Topic, b.Queue)
		if q == nil {
			continue
		}
		pos, err := positionFrom(q, b.Offset)
		if err != nil {
			return awaited{by: fmt.Sprintf("%s (queue %d of %s, which cannot be read: %v)", b.Reader, b.Queue, b.Topic, err)}
		}
		if pos < oldest.pos {
			oldest = awaited{pos, fmt.Sprintf("%s (queue %d of %s)", b.Reader, b.Queue, b.Topic)}
		}
	}
	return oldest
}

// positionFrom returns the position of the first message of q from offset on, or math.MaxInt64 if there is none.
func positionFrom(q *queue.ConsumeQueue, offset int64) (int64, error) {
	for offset = max(offset, q.Min()); offset < q.Max(); offset++ {
		e := [1]format.CQEntry{format.CQFiller}
		if _, err := q.Read(offset, e[:]); err != nil {
			return 0, err
		}
		if !e[0].IsFiller() {
			return e[0].Offset, nil
		}
	}
	return math.MaxInt64, nil
}

// uncommitted yields the backlog of each [Consumer].
func (s *Store) uncommitted(yield func(Backlog) bool) {
	c := &s.consumers
	c.mu.Lock()
	offsets := maps.Clone(c.offsets)
	err := c.err
	c.mu.Unlock()
	if err != nil {
		yield(Backlog{Reader: fmt.Sprintf("the consumers, whose offsets cannot be read (%v)", err)})
		return
	}
	for k, next := range offsets {
		if !yield(Backlog{"consumer " + strconv.Quote(k.Name), k.Topic, k.Queue, next}) {
			return
		}
	}
}

func (t storeTarget) uncommitted() awaited {
	return t.s.oldestOf(t.s.uncommitted)
}

func (t storeTarget) unconsumed() awaited {
	if t.s.o.Backlogs == nil {
		return nothingAwaited
	}
	return t.s.oldestOf(t.s.o.Backlogs)
}

// markAwaited marks the segments that readers need, before a round deletes any. forced is set if the disk asks for early
// deletion. The result is the message at which that has to stop.
func (c *cleaner) markAwaited(files []segmentAge, forced bool, o *RetentionOptions) awaited {
	uncommitted := c.t.uncommitted()
	stop := nothingAwaited
	if forced {
		stop = c.t.unconsumed()
		stop.by += ": consume, skip or delete them, or set cleanUnconsumedEnable=true"
		if o.ForcePercent == 0 && uncommitted.pos < stop.pos {
			stop = uncommitted
			stop.by += ": commit them, remove the consumer, or set Retention.ForcePercent"
		}
	}
	for i := range files {
		f := &files[i]
		f.Awaited = f.End > stop.pos
		f.Ageless = f.End > uncommitted.pos && o.ReservedHours == 0
	}
	return stop
}

// noteHolder records the reader that keeps a full disk from being cleaned, "" for none.
func (c *cleaner) noteHolder(by string) {
	c.holder.Store(&by)
	if by != "" && c.held.Due(by) {
		c.log.Warn("old segments are kept for unconsumed messages: sends are rejected when the disk is full", "for", by)
	}
}

// heldBy returns the argument of the last noteHolder.
func (c *cleaner) heldBy() string {
	return *cmp.Or(c.holder.Load(), new(""))
}

// withHolder adds the reader that holds the log to the error of a full disk.
func (c *cleaner) withHolder(full error) error {
	by := c.heldBy()
	if by == "" {
		return full
	}
	return fmt.Errorf("%w; the oldest messages are kept for %s", full, by)
}
