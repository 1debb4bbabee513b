package frame

import (
	"cmp"
	"context"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/message"
)

// Cursor reads verified records from the files of the log, to rebuild queues and index. Unlike [Store.Scan] it may
// begin inside a unit, passes over corruption that stays, and can run under any lock of the store.
type Cursor struct {
	*Scanner       // whose bad pages are zeros
	Pos      int64 // of the next frame

	// They return the first position of the log, that of its first frame, and the end of its last segment.
	Min, First, Limit func() int64
	// Mend has the log repaired at a position. It is nil if corruption stays.
	Mend     func(pos int64) error
	repaired int64 // one more than the position of the last repair
}

// ErrCorruptFrame is returned by Cursor.Next. The caller repairs or skips the frame.
var ErrCorruptFrame = errors.New("no intact frame")

// Next returns the next record before end with its position, or nil. It is valid until the next call.
// [disk.ErrOffsetTooSmall] means that the log has no file there.
func (c *Cursor) Next(end int64) (int64, *message.Record, error) {
	for c.InUnit, c.Stop = true, end; c.Pos < end; {
		if c.Pos >= c.Limit() {
			return c.Pos, nil, disk.ErrOffsetTooSmall
		}
		found := false
		pos, err := c.Walk(c.Pos, c.SegmentEnd(), true, func(int64, *message.Record) bool {
			found = true
			return false
		})
		c.Pos = pos
		switch {
		case err != nil:
			return pos, nil, cmp.Or(c.failed, ErrCorruptFrame)
		case found && pos < end:
			c.Pos += int64(c.Rec.Size)
			return pos, &c.Rec, nil
		}
	}
	return c.Pos, nil, nil
}

// Repair has the log repaired at c.Pos, and reports whether another try makes sense. The caller holds no lock.
func (c *Cursor) Repair() (again bool, err error) {
	if c.StaysCorrupt() {
		return false, nil
	}
	if err := c.Mend(c.Pos); err != nil && !disk.IsLoss(err) {
		return false, err
	}
	c.repaired = c.Pos + 1
	c.Forget()
	return true, nil
}

// StaysCorrupt reports whether a repair at c.Pos has ended already.
func (c *Cursor) StaysCorrupt() bool {
	return c.Mend == nil || c.repaired == c.Pos+1
}

// Skip moves from a corrupt frame to the next sound record, also one in a corrupt unit, or to the next segment. It stops at end.
func (c *Cursor) Skip(ctx context.Context, end int64) error {
	loose := c.l.Loose().Scan(Source{Read: func(pos int64, b []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		c.BytesRead += len(b)
		return c.Read(pos, b)
	}})
	limit := c.SegmentEnd()
	next, _ := loose.NextSound(loose.AfterCorrupt(c.Pos, limit), min(end, limit), limit)
	if loose.Err == nil {
		c.Pos = next
	}
	return loose.Err
}

// SegmentEnd returns the end of the segment of c.Pos.
func (c *Cursor) SegmentEnd() int64 { return c.l.SegmentEnd(c.Pos) }

// Log has the methods that queues and key index need to rebuild themselves.
type Log interface {
	// Scan returns a new cursor.
	Scan() *Cursor
	// RecordAt calls visit with the verified record of that size at pos. It does not repair. The error is ErrOffsetTooSmall if the
	// record has expired, and a CorruptionError if other bytes are there.
	RecordAt(pos int64, size int32, visit func(*message.Record)) error
}
