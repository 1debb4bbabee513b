package engine

import (
	"bytes"
	"cmp"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/internal/resume"
	"rmq/message"
)

// origin supplies the unverified bytes of one copy of the log: the tail cache, a mapping, a file, the device or a replica.
type origin struct {
	name string
	// read fills b, which is within one segment. With an error it returns how many bytes are valid all the same.
	read func(pos int64, b []byte) (valid int, err error)
	// lend, if set, is tried before read. It returns bytes from pos on that need no copy, or nil. Each call ends the last loan.
	lend func(pos int64) []byte
	// ahead is the bytes that a read takes at least. It doubles with each one, up to most; 0: maxRead.
	ahead, most int
}

// maxRead bounds the bytes that a scanner reads at once, unless a frame needs more.
const maxRead = 1 << 20

// scanner is the one reader of frames. It walks over sound ones, and finds the next one after corruption by the rule of package
// resume. Not for concurrent use.
type scanner struct {
	origin
	walking
	l *logFormat

	rec       message.Record // being verified
	err       error          // of the first read that failed outside a walk; the copy has no bytes from then on
	failed    error          // of the last read
	badPage   error          // the first I/O error that was replaced by zeros
	bytesRead int
	sawData   bool // a read has returned a byte that is not zero

	buf, lent      []byte
	start, lentPos int64 // their positions
	cuts           int64 // of the log when they were read
}

// scan returns a scanner of the bytes of src.
func (l *logFormat) scan(src origin) *scanner {
	return &scanner{origin: src, l: l, cuts: l.cuts.Load()}
}

// borrow lets c use b, the bytes at pos, without a read.
func (c *scanner) borrow(pos int64, b []byte) { c.lent, c.lentPos = b, pos }

// at returns the bytes from pos on, need or more of them, but none beyond limit, which is in the segment of pos. They are valid
// until the next call.
func (c *scanner) at(pos, limit, need int64) (b []byte, lent bool, err error) {
	if cuts := c.l.cuts.Load(); cuts != c.cuts {
		c.forget()
		c.cuts = cuts
	}
	if end := c.lentPos + int64(len(c.lent)); pos >= c.lentPos && pos+need <= end {
		return c.lent[pos-c.lentPos : min(end, limit)-c.lentPos], true, nil
	}
	if end := c.start + int64(len(c.buf)); pos >= c.start && pos+need <= end {
		return c.buf[pos-c.start : min(end, limit)-c.start], false, nil
	}

	if c.turn != nil {
		c.turn()
	}
	if c.lend != nil {
		if c.borrow(pos, c.lend(pos)); int64(len(c.lent)) >= need {
			return c.lent[:min(int64(len(c.lent)), limit-pos)], true, nil
		}
	}
	c.ahead = min(max(2*c.ahead, 2*disk.PageBytes), cmp.Or(c.most, maxRead))
	size := min(max(need, int64(c.ahead)), limit-pos)
	if int64(cap(c.buf)) < size {
		c.buf = make([]byte, size)
	}
	n, err := c.read(pos, c.buf[:size])
	if err == nil {
		n = int(size)
	}
	c.start = pos
	c.buf = c.buf[:n]
	c.failed = err
	c.bytesRead += int(size)
	if int64(n) < need {
		return nil, false, err
	}
	c.sawData = c.sawData || len(disk.TrimZeros(c.buf)) > 0
	return c.buf, false, nil
}

// bytes returns the bytes from pos on, n or more of them, but none beyond limit or the end of the segment. They are
// valid until the next call.
func (c *scanner) bytes(pos int64, n int, limit int64) []byte {
	limit = min(limit, c.l.segmentEnd(pos))
	want := min(int64(n), limit-pos)
	if c.err != nil || want <= 0 {
		return nil
	}
	var b []byte
	b, _, c.err = c.at(pos, limit, want)
	return b
}

// forget drops the window, because the copy has changed.
func (c *scanner) forget() { c.buf, c.lent = c.buf[:0], nil }

// unreadable returns the first I/O error in [from, to), or nil.
func (c *scanner) unreadable(from, to int64) error {
	c.forget()
	c.badPage = nil
	for from < to && c.err == nil {
		from += int64(len(c.bytes(from, maxRead, to)))
	}
	return c.badPage
}

// frameAt returns the frame at pos if it is sound. With [message.ErrShort] it is sound as far as it lies before limit.
func (c *scanner) frameAt(pos, limit int64) (soundFrame, error) {
	room := min(limit, c.l.segmentEnd(pos)) - pos
	for need := headBytes; ; {
		b := c.bytes(pos, need, limit)
		if c.err != nil {
			return soundFrame{}, c.err
		}
		f, n, err := c.l.parseSound(b, pos, &c.rec)
		switch {
		case !errors.Is(err, message.ErrShort):
			return f, err
		case pos+int64(max(n, len(b)+1)) > c.l.segmentEnd(pos):
			return f, errBeyondSegment
		case int64(len(b)) >= room:
			return f, err
		}
		need = max(n, len(b)+1)
	}
}

// blankMayHide reports whether the blank at pos may replace lost records: the next frame would have fitted into it, or
// bytes follow its head.
func (c *scanner) blankMayHide(pos, limit int64) bool {
	end := c.l.segmentEnd(pos)
	if len(disk.TrimZeros(c.bytes(pos+blankBytes, headBytes, pos+blankBytes+headBytes))) > 0 {
		return true
	}
	next, err := c.frameAt(end, limit)
	return err != nil || next.blank || int64(len(next.b))+blankBytes <= end-pos
}

// verify walks from pos, where a frame begins, until it has passed to. It returns where it has stopped, and why if
// that is too early. The log may end at limit inside a frame, as that of a slave does.
func (c *scanner) verify(pos, to, limit int64) (int64, error) {
	for pos < min(to, limit) {
		f, err := c.frameAt(pos, limit)
		if errors.Is(err, message.ErrShort) {
			return pos, nil
		}
		if err != nil {
			return pos, err
		}
		pos = f.end
	}
	return pos, nil
}

// nextSound returns the first position in [from, to) at which a sound frame begins and ends by limit. Frames carry
// their position, so a copy of one in the body of a message or in a misdirected page does not count.
func (c *scanner) nextSound(from, to, limit int64) (int64, bool) {
	for pos := from; pos < to; {
		b := c.bytes(pos, 2*disk.PageBytes, limit)
		if len(b) < blankBytes {
			if c.err != nil || len(b) == 0 {
				break
			}
			pos += int64(len(b))
			continue
		}

		// The last bytes are looked at again with those that follow them.
		n := int(min(int64(len(b)-blankBytes+1), disk.PageBytes, to-pos))
		if bytes.Equal(b[:n], disk.ZeroPage[:n]) && len(b) > n+blankBytes && b[n]|b[n+1]|b[n+2] == 0 {
			pos += int64(n)
			continue
		}
		i := 0
		for i < n && !c.l.mayBegin(b[i:], pos+int64(i)) && !resume.Carries(b[i:], pos+int64(i)) {
			i++
		}
		pos += int64(i)
		if i < n {
			if _, err := c.frameAt(pos, limit); err == nil {
				return pos, true
			}
			pos = c.resumable(pos, limit).Skip(pos)
		}
	}
	return to, false
}

// afterCorrupt returns where the search for a sound frame begins after the corrupt one at pos.
func (c *scanner) afterCorrupt(pos, limit int64) int64 {
	return c.resumable(pos, limit).After(pos)
}

// resumable returns the segment of pos for the rule that passes over corrupt frames.
func (c *scanner) resumable(pos, limit int64) resume.Log {
	log := resume.Log{
		Limit: min(limit, c.l.segmentEnd(pos)),
		Bytes: func(pos int64, n int) []byte { return c.bytes(pos, n, limit) },
		Sound: func(pos int64) bool {
			_, err := c.frameAt(pos, limit)
			return err == nil
		},
	}
	if c.l.units != nil {
		log.Unit = c.l.units.Unit
	}
	return log
}

// frameBefore returns a position at or before pos, in its segment and not before first, at which a frame begins. It
// reads only near pos, unless the log is corrupt there.
func (c *scanner) frameBefore(pos, first, limit int64) int64 {
	first = max(first, pos-pos%c.l.segmentBytes)
	for window := int64(disk.PageBytes); pos-window > first && c.err == nil; window *= 16 {
		if at, ok := c.nextSound(pos-window, pos+1, limit); ok {
			return at
		}
	}
	return first
}

// showsData reports whether the copy returns anything but zeros, in what was read or between first and pos.
func (c *scanner) showsData(first, pos int64) bool {
	segment := pos - pos%c.l.segmentBytes
	for _, at := range []int64{pos - 2*disk.PageBytes, segment, segment - c.l.segmentBytes, first} {
		if at = max(at, first); !c.sawData {
			c.bytes(at, 2*disk.PageBytes, at+2*disk.PageBytes)
		}
	}
	return c.sawData
}

// resume returns the position of the first sound frame after the corrupt one at pos, or limit.
func (c *scanner) resume(pos, limit int64) int64 {
	next, _ := c.nextSound(c.afterCorrupt(pos, limit), limit, limit)
	return next
}
