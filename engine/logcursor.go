package engine

import (
	"context"
	"encoding/binary"
	"errors"

	"rmq/message"
)

// logCursor reads verified records from the files of the log, to rebuild queues and index. Unlike [Store.Scan] it may
// begin inside a unit, passes over corruption that stays, and can run under any lock of the store.
type logCursor struct {
	s   *Store
	pos int64 // of the next frame
	rec message.Record

	buf      []byte
	start    int64 // position of buf[0]
	cuts     int64 // of the log when buf was read
	repaired int64 // one more than the position of the last repair
	read     int   // bytes read from files
}

// errCorruptFrame is returned by logCursor.next. The caller continues with repair or skip.
var errCorruptFrame = errors.New("no intact frame")

// next returns the next record before end with its position, or nil. It is valid until the next call.
// [ErrOffsetTooSmall] means that the log has no file at c.pos.
func (c *logCursor) next(end int64) (int64, *message.Record, error) {
	for c.pos < end {
		pos := c.pos
		n, kind, err := c.frame()
		if err != nil {
			return pos, nil, err
		}
		c.pos += int64(n)
		switch kind {
		case FrameRecord:
			return pos, &c.rec, nil
		case FrameBlank:
			c.pos = c.s.log.segmentEnd(pos)
		}
	}
	return c.pos, nil, nil
}

// frame parses and verifies the frame at c.pos, and the unit that begins with it.
func (c *logCursor) frame() (n int, kind FrameKind, err error) {
	left := c.s.log.segmentEnd(c.pos) - c.pos
	for need := int(min(left, pageBytes)); ; need = n {
		b, err := c.bytes(need)
		if err != nil {
			return 0, 0, err
		}
		n, kind, err = c.parse(b)
		if errors.Is(err, message.ErrShort) && n > len(b) && int64(n) <= left {
			continue
		}
		// A flipped bit can turn the magic of a record into that of a blank, but not its size as well.
		if err != nil || kind == FrameBlank && int64(n) != left {
			return 0, 0, errCorruptFrame
		}
		return n, kind, nil
	}
}

// parse is frame for the bytes at hand. With message.ErrShort it needs n bytes.
func (c *logCursor) parse(b []byte) (n int, kind FrameKind, err error) {
	if units := c.s.log.units; units != nil {
		n, err = units.Unit(b, c.pos)
		switch {
		case err == nil && n > len(b):
			err = message.ErrShort
		case err == nil && n > 0:
			err = units.CheckUnit(b[:n], c.pos)
		}
		if err != nil {
			return n, 0, err
		}
	}
	n, kind, err = c.s.o.Framing.Next(b, c.pos, &c.rec)
	if err == nil && kind == FrameRecord {
		err = c.s.check(b[:n], c.pos, &c.rec)
	}
	return n, kind, err
}

// bytes returns need bytes or more from c.pos on. Pages that cannot be read are zeros.
func (c *logCursor) bytes(need int) ([]byte, error) {
	cuts := c.s.log.cuts.Load()
	at := c.pos - c.start
	if cuts == c.cuts && at >= 0 && at+int64(need) <= int64(len(c.buf)) {
		return c.buf[at:], nil
	}
	m := c.s.files.Acquire(c.pos)
	if m == nil {
		return nil, ErrOffsetTooSmall
	}
	defer m.Release()

	// The reads grow, because most rebuilds need only a few records.
	n := max(need, min(2*len(c.buf), readAhead), 8*pageBytes)
	n = int(min(int64(n), m.End()-c.pos))
	if cap(c.buf) < n {
		c.buf = make([]byte, n)
	}
	c.buf = c.buf[:n]
	c.start = c.pos
	c.cuts = cuts
	c.read += n
	if _, err := readAround(m, c.buf, c.pos); err != nil {
		c.forget()
		return nil, err
	}
	return c.buf, nil
}

// forget drops the bytes that were read ahead.
func (c *logCursor) forget() {
	c.buf = c.buf[:0]
}

// repair has the log repaired at c.pos, and reports whether another try makes sense. The caller holds no lock.
func (c *logCursor) repair() (again bool, err error) {
	if c.staysCorrupt() {
		return false, nil
	}
	if err := c.s.repairRange(c.pos, 1); err != nil && !isLoss(err) {
		return false, err
	}
	c.repaired = c.pos + 1
	c.forget()
	return true, nil
}

// staysCorrupt reports whether a repair at c.pos has ended already.
func (c *logCursor) staysCorrupt() bool {
	return c.repaired == c.pos+1
}

// positionField is the place of physicalOffset in a record.
const positionField = 28

// skip moves from a corrupt frame to the next bytes that carry their own position as a record does, or to the next
// segment. It stops at end.
func (c *logCursor) skip(ctx context.Context, end int64) error {
	const head = positionField + 8
	limit := min(end, c.s.log.segmentEnd(c.pos))
	for c.pos++; c.pos+head <= limit; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b, err := c.bytes(head)
		if err != nil {
			return err
		}
		for ; len(b) >= head && c.pos+head <= limit; b = b[1:] {
			if int64(binary.BigEndian.Uint64(b[positionField:])) == c.pos {
				return nil
			}
			c.pos++
		}
	}
	c.pos = limit
	return nil
}
