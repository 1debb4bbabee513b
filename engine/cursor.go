package engine

import (
	"cmp"
	"context"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/message"
)

// logCursor reads verified records from the files of the log, to rebuild queues and index. Unlike [Store.Scan] it may
// begin inside a unit, passes over corruption that stays, and can run under any lock of the store.
type logCursor struct {
	*scanner       // whose bad pages are zeros
	pos      int64 // of the next frame

	// bounds returns the first position of the log, that of its first frame, and the end of its last segment.
	bounds func() (low, first, high int64)
	// mend has the log repaired at a position. It is nil if corruption stays.
	mend     func(pos int64) error
	repaired int64 // one more than the position of the last repair
}

// errCorruptFrame is returned by logCursor.next. The caller continues with repair or skip.
var errCorruptFrame = errors.New("no intact frame")

// next returns the next record before end with its position, or nil. It is valid until the next call.
// [ErrOffsetTooSmall] means that the log has no file at c.pos.
func (c *logCursor) next(end int64) (int64, *message.Record, error) {
	for c.inUnit, c.stop = true, end; c.pos < end; {
		if _, _, high := c.bounds(); c.pos >= high {
			return c.pos, nil, ErrOffsetTooSmall
		}
		found := false
		pos, err := c.walk(c.pos, c.segmentEnd(), true, func(int64, *message.Record) bool {
			found = true
			return false
		})
		c.pos = pos
		switch {
		case err != nil:
			return pos, nil, cmp.Or(c.failed, errCorruptFrame)
		case found && pos < end:
			c.pos += int64(c.rec.Size)
			return pos, &c.rec, nil
		}
	}
	return c.pos, nil, nil
}

// repair has the log repaired at c.pos, and reports whether another try makes sense. The caller holds no lock.
func (c *logCursor) repair() (again bool, err error) {
	if c.staysCorrupt() {
		return false, nil
	}
	if err := c.mend(c.pos); err != nil && !disk.IsLoss(err) {
		return false, err
	}
	c.repaired = c.pos + 1
	c.forget()
	return true, nil
}

// staysCorrupt reports whether a repair at c.pos has ended already.
func (c *logCursor) staysCorrupt() bool {
	return c.mend == nil || c.repaired == c.pos+1
}

// skip moves from a corrupt frame to the next sound record, also one in a corrupt unit, or to the next segment. It stops at end.
func (c *logCursor) skip(ctx context.Context, end int64) error {
	loose := c.l.loose().scan(origin{read: func(pos int64, b []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		c.bytesRead += len(b)
		return c.read(pos, b)
	}})
	limit := c.segmentEnd()
	next, _ := loose.nextSound(loose.afterCorrupt(c.pos, limit), min(end, limit), limit)
	if loose.err == nil {
		c.pos = next
	}
	return loose.err
}

// segmentEnd returns the end of the segment of c.pos.
func (c *logCursor) segmentEnd() int64 { return c.l.segmentEnd(c.pos) }

// sourceLog is what queues and key index need of the log, to rebuild themselves.
type sourceLog interface {
	// Scan returns a new cursor.
	Scan() *logCursor
	// RecordAt calls visit with the verified record of that size at pos. It does not repair. The error is ErrOffsetTooSmall if the
	// record has expired, and a CorruptionError if other bytes are there.
	RecordAt(pos int64, size int32, visit func(*message.Record)) error
}

// min returns the first position of the log.
func (c *logCursor) min() int64 {
	low, _, _ := c.bounds()
	return low
}

// first returns the position of the first frame of the log.
func (c *logCursor) first() int64 {
	_, first, _ := c.bounds()
	return first
}
