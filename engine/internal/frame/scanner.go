package frame

import (
	"bytes"
	"cmp"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/internal/disk/resume"
	"rmq/message"
)

// Source supplies the unverified bytes of one copy of the log: the tail cache, a mapping, a file, the device or a replica.
type Source struct {
	Name string
	// Read fills b, which is within one segment. With an error it returns how many bytes are valid all the same.
	Read func(pos int64, b []byte) (valid int, err error)
	// Lend, if set, is tried before Read. It returns bytes from pos on that need no copy, or nil. Each call ends the last loan.
	Lend func(pos int64) []byte
	// Ahead is the bytes that a read takes at least. It doubles with each one, up to Most; 0: MaxRead.
	Ahead, Most int
}

// MaxRead bounds the bytes that a scanner reads at once, unless a frame needs more.
const MaxRead = 1 << 20

// Scanner is the one reader of frames. It walks over sound ones, and finds the next one after corruption by the rule of package
// resume. Not for concurrent use.
type Scanner struct {
	Source
	walking
	l *Format

	Rec       message.Record // being verified
	Err       error          // of the first read that failed outside a walk; the copy has no bytes from then on
	failed    error          // of the last read
	BadPage   error          // the first I/O error that was replaced by zeros
	BytesRead int
	SawData   bool // a read has returned a byte that is not zero

	buf, lent      []byte
	start, lentPos int64 // their positions
	cuts           int64 // of the log when they were read
}

// Scan returns a scanner of the bytes of src.
func (l *Format) Scan(src Source) *Scanner {
	return &Scanner{Source: src, l: l, cuts: l.Cuts.Load()}
}

// Borrow lets c use b, the bytes at pos, without a read.
func (c *Scanner) Borrow(pos int64, b []byte) { c.lent, c.lentPos = b, pos }

// at returns the bytes from pos on, need or more of them, but none beyond limit, which is in the segment of pos. They are valid
// until the next call.
func (c *Scanner) at(pos, limit, need int64) (b []byte, lent bool, err error) {
	if cuts := c.l.Cuts.Load(); cuts != c.cuts {
		c.Forget()
		c.cuts = cuts
	}
	if end := c.lentPos + int64(len(c.lent)); pos >= c.lentPos && pos+need <= end {
		return c.lent[pos-c.lentPos : min(end, limit)-c.lentPos], true, nil
	}
	if end := c.start + int64(len(c.buf)); pos >= c.start && pos+need <= end {
		return c.buf[pos-c.start : min(end, limit)-c.start], false, nil
	}

	if c.Turn != nil {
		c.Turn()
	}
	if c.Lend != nil {
		if c.Borrow(pos, c.Lend(pos)); int64(len(c.lent)) >= need {
			return c.lent[:min(int64(len(c.lent)), limit-pos)], true, nil
		}
	}
	c.Ahead = min(max(2*c.Ahead, 2*disk.PageBytes), cmp.Or(c.Most, MaxRead))
	size := min(max(need, int64(c.Ahead)), limit-pos)
	if c.Lend != nil && len(c.lent) > 0 {
		size = min(need, size) // the frames after this one are in memory again
	}
	if int64(cap(c.buf)) < size {
		c.buf = make([]byte, size)
	}
	n, err := c.Read(pos, c.buf[:size])
	if err == nil {
		n = int(size)
	}
	c.start = pos
	c.buf = c.buf[:n]
	c.failed = err
	c.BytesRead += int(size)
	if int64(n) < need {
		return nil, false, err
	}
	c.SawData = c.SawData || len(disk.TrimZeros(c.buf)) > 0
	return c.buf, false, nil
}

// Bytes returns the bytes from pos on, n or more of them, but none beyond limit or the end of the segment. They are
// valid until the next call.
func (c *Scanner) Bytes(pos int64, n int, limit int64) []byte {
	limit = min(limit, c.l.SegmentEnd(pos))
	want := min(int64(n), limit-pos)
	if c.Err != nil || want <= 0 {
		return nil
	}
	var b []byte
	b, _, c.Err = c.at(pos, limit, want)
	return b
}

// Forget drops the window, because the copy has changed.
func (c *Scanner) Forget() { c.buf, c.lent = c.buf[:0], nil }

// Unreadable returns the first I/O error in [from, to), or nil.
func (c *Scanner) Unreadable(from, to int64) error {
	c.Forget()
	c.BadPage = nil
	for from < to && c.Err == nil {
		from += int64(len(c.Bytes(from, MaxRead, to)))
	}
	return c.BadPage
}

// FrameAt returns the frame at pos if it is sound. With [message.ErrShort] it is sound as far as it lies before limit.
func (c *Scanner) FrameAt(pos, limit int64) (Sound, error) {
	room := min(limit, c.l.SegmentEnd(pos)) - pos
	for need := HeadBytes; ; {
		b := c.Bytes(pos, need, limit)
		if c.Err != nil {
			return Sound{}, c.Err
		}
		f, n, err := c.l.ParseSound(b, pos, &c.Rec)
		switch {
		case !errors.Is(err, message.ErrShort):
			return f, err
		case pos+int64(max(n, len(b)+1)) > c.l.SegmentEnd(pos):
			return f, errBeyondSegment
		case int64(len(b)) >= room:
			return f, err
		}
		need = max(n, len(b)+1)
	}
}

// BlankMayHide reports whether the blank at pos may replace lost records: the next frame would have fitted into it, or
// bytes follow its head.
func (c *Scanner) BlankMayHide(pos, limit int64) bool {
	end := c.l.SegmentEnd(pos)
	if len(disk.TrimZeros(c.Bytes(pos+BlankBytes, HeadBytes, pos+BlankBytes+HeadBytes))) > 0 {
		return true
	}
	next, err := c.FrameAt(end, limit)
	return err != nil || next.Blank || int64(len(next.B))+BlankBytes <= end-pos
}

// Verify walks from pos, where a frame begins, until it has passed to. It returns where it has stopped, and why if
// that is too early. The log may end at limit inside a frame, as that of a slave does.
func (c *Scanner) Verify(pos, to, limit int64) (int64, error) {
	for pos < min(to, limit) {
		f, err := c.FrameAt(pos, limit)
		if errors.Is(err, message.ErrShort) {
			return pos, nil
		}
		if err != nil {
			return pos, err
		}
		pos = f.End
	}
	return pos, nil
}

// EachFrame calls visit with each frame that begins in [pos, to), and returns the end of the last one. It stops at a frame
// that is not sound, with the error of [Scanner.FrameAt].
func (c *Scanner) EachFrame(pos, to, limit int64, visit func(pos int64, f Sound)) (int64, error) {
	for pos < to {
		f, err := c.FrameAt(pos, limit)
		if err != nil {
			return pos, err
		}
		visit(pos, f)
		pos = f.End
	}
	return pos, nil
}

// NextSound returns the first position in [from, to) at which a sound frame begins and ends by limit. Frames carry
// their position, so a copy of one in the body of a message or in a misdirected page does not count.
func (c *Scanner) NextSound(from, to, limit int64) (int64, bool) {
	for pos := from; pos < to; {
		b := c.Bytes(pos, 2*disk.PageBytes, limit)
		if len(b) < BlankBytes {
			if c.Err != nil || len(b) == 0 {
				break
			}
			pos += int64(len(b))
			continue
		}

		// The last bytes are looked at again with those that follow them.
		n := int(min(int64(len(b)-BlankBytes+1), disk.PageBytes, to-pos))
		// A record that begins in the zeros may have its position after them, and then its body must be passed.
		if peek := n + resume.PeekBytes; len(b) >= peek && bytes.Equal(b[:n], disk.ZeroPage[:n]) && len(disk.TrimZeros(b[n:peek])) == 0 {
			pos += int64(n)
			continue
		}
		i := 0
		for i < n && !c.l.mayBegin(b[i:], pos+int64(i)) && !resume.Carries(b[i:], pos+int64(i)) {
			i++
		}
		pos += int64(i)
		if i < n {
			if _, err := c.FrameAt(pos, limit); err == nil {
				return pos, true
			}
			pos = c.resumable(pos, limit).Skip(pos)
		}
	}
	return to, false
}

// AfterCorrupt returns where the search for a sound frame begins after the corrupt one at pos.
func (c *Scanner) AfterCorrupt(pos, limit int64) int64 {
	return c.resumable(pos, limit).After(pos)
}

// resumable returns the segment of pos for the rule that passes over corrupt frames.
func (c *Scanner) resumable(pos, limit int64) resume.Log {
	log := resume.Log{
		Limit: min(limit, c.l.SegmentEnd(pos)),
		Bytes: func(pos int64, n int) []byte { return c.Bytes(pos, n, limit) },
		Sound: func(pos int64) bool {
			_, err := c.FrameAt(pos, limit)
			return err == nil
		},
	}
	if c.l.Units != nil {
		log.Unit = c.l.Units.Unit
	}
	return log
}

// FrameBefore returns a position at or before pos, in its segment and not before first, at which a frame begins. It
// reads only near pos, unless the log is corrupt there.
func (c *Scanner) FrameBefore(pos, first, limit int64) int64 {
	first = max(first, pos-pos%c.l.SegmentBytes)
	for window := int64(disk.PageBytes); pos-window > first && c.Err == nil; window *= 16 {
		if at, ok := c.NextSound(pos-window, pos+1, limit); ok {
			return at
		}
	}
	return first
}

// ShowsData reports whether the copy returns anything but zeros, in what was read or between first and pos.
func (c *Scanner) ShowsData(first, pos int64) bool {
	segment := pos - pos%c.l.SegmentBytes
	for _, at := range []int64{pos - 2*disk.PageBytes, segment, segment - c.l.SegmentBytes, first} {
		if at = max(at, first); !c.SawData {
			c.Bytes(at, 2*disk.PageBytes, at+2*disk.PageBytes)
		}
	}
	return c.SawData
}

// Resume returns the position of the first sound frame after the corrupt one at pos, or limit.
func (c *Scanner) Resume(pos, limit int64) int64 {
	next, _ := c.NextSound(c.AfterCorrupt(pos, limit), limit, limit)
	return next
}
