package node

import (
	"fmt"
	"time"

	"rmq/engine"
)

// AbsentBucket is a bucket that the log names and this node does not use: it lacks the keys, or tieredStorageLevel is
// DISABLE. The uploaded messages before the local log are then unknown, not gone.
type AbsentBucket struct {
	Err    error // of reads; it matches [engine.ErrRepairing]
	From   int64 // the position of its oldest message
	To     int64 // the position after its newest
	Newest int64 // the store time of that message, ms
	// First returns the lowest offset of a queue that the bucket may have, and End the one after the highest. They must
	// not block.
	First, End func(topic string, queue int32) int64
}

// absentAt returns an error if an absent bucket may have an offset that the store lacks.
func (n *Node) absentAt(topic string, queue int32, offset int64) error {
	if b := n.Absent.Load(); b != nil && offset >= b.First(topic, queue) && offset < b.End(topic, queue) {
		return b.Err
	}
	return nil
}

// QueueRange is that of the store, extended to an absent bucket. Only the messages before this low are proven gone.
func (n *Node) QueueRange(topic string, queue int32) (low, high int64, ok bool) {
	low, high, ok = n.Store.QueueRange(topic, queue)
	if b := n.Absent.Load(); b != nil {
		low = min(low, b.First(topic, queue))
	}
	return low, high, ok
}

// belowStore corrects the result of a read that has ended with [engine.ReadOffsetTooSmall].
func (n *Node) belowStore(r *engine.ReadResult, q *engine.ReadQuery) error {
	if b := n.Absent.Load(); b != nil && q.Offset < b.End(q.Topic, q.QueueID) {
		r.MinOffset = min(r.MinOffset, b.First(q.Topic, q.QueueID))
		r.NextOffset = max(r.MinOffset, q.Offset)
		if q.Offset >= r.MinOffset {
			return b.Err
		}
	}
	return nil
}

// absentSince returns an error if an absent bucket may have messages of a queue that were stored at millis or later.
func (n *Node) absentSince(topic string, queue int32, millis int64) error {
	low, _, _ := n.Store.QueueRange(topic, queue)
	b := n.Absent.Load()
	if b == nil || b.First(topic, queue) >= low || millis > b.Newest {
		return nil
	}
	if earliest := n.Earliest(); millis < earliest {
		return fmt.Errorf("the disk has the messages from %s on: %w", time.UnixMilli(earliest).Format(time.RFC3339Nano), b.Err)
	}
	return nil
}
