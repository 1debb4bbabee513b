package engine

import (
	"bytes"
	"cmp"
	"errors"

	"rmq/internal/resume"
	"rmq/message"
)

// logCopy reads one copy of the log, unverified, through a window: the files of this store, its memory, or a replica.
// Not for concurrent use.
type logCopy struct {
	l    *CommitLog
	name string
	read func(pos int64, b []byte) error // b is within one segment; missing bytes are zeros
	err  error                           // of the first read that failed; the copy has no bytes from then on

	start int64 // position of buf[0]
	buf   []byte
	ahead int // bytes that a read takes at least; it grows with each
	most  int // the limit of ahead; 0: MaxReplicaRead

	mapped    []byte // bytes of the copy that need no read
	mappedPos int64

	rec       message.Record // being verified
	bytesRead int

	badPage error // the first I/O error that was replaced by zeros
	sawData bool  // a read has returned a byte that is not zero
}

// headBytes covers the header of any frame, and with it the fields that contradict a corrupt length.
const headBytes = 256

// bytes returns the bytes from pos on, n or more of them, but none beyond limit or the end of the segment. They are
// valid until the next call.
func (c *logCopy) bytes(pos int64, n int, limit int64) []byte {
	limit = min(limit, c.l.segmentEnd(pos))
	want := min(int64(n), limit-pos)
	if c.err != nil || want <= 0 {
		return nil
	}
	if end := c.mappedPos + int64(len(c.mapped)); pos >= c.mappedPos && pos+want <= end {
		return c.mapped[pos-c.mappedPos : min(end, limit)-c.mappedPos]
	}
	if end := c.start + int64(len(c.buf)); pos < c.start || pos+want > end {
		c.ahead = min(max(2*c.ahead, 2*pageBytes), cmp.Or(c.most, MaxReplicaRead))
		size := min(max(want, int64(c.ahead)), limit-pos)
		if int64(cap(c.buf)) < size {
			c.buf = make([]byte, size)
		}
		c.start = pos
		c.buf = c.buf[:size]
		c.bytesRead += len(c.buf)
		if c.err = c.read(pos, c.buf); c.err != nil {
			c.forget()
			return nil
		}
		c.sawData = c.sawData || len(trimZeros(c.buf)) > 0
	}
	return c.buf[pos-c.start : min(int64(len(c.buf)), limit-c.start)]
}

// forget drops the window, because the copy has changed.
func (c *logCopy) forget() {
	c.buf = c.buf[:0]
}

// unreadable returns the first I/O error in [from, to), or nil.
func (c *logCopy) unreadable(from, to int64) error {
	c.forget()
	c.badPage = nil
	for from < to && c.err == nil {
		from += int64(len(c.bytes(from, MaxReplicaRead, to)))
	}
	return c.badPage
}

// segmentEnd returns the end of the segment that has pos.
func (l *CommitLog) segmentEnd(pos int64) int64 {
	return pos - pos%l.o.SegmentBytes + l.o.SegmentBytes
}

// soundFrame is a verified record, unit or blank.
type soundFrame struct {
	b     []byte // of a blank only its head
	end   int64
	blank bool
}

// frameAt returns the frame at pos if it is sound. With [message.ErrShort] it is sound as far as it lies before limit.
func (c *logCopy) frameAt(pos, limit int64) (soundFrame, error) {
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

var (
	errBeyondSegment = errors.New("frame does not end within its segment")
	errBlankSize     = errors.New("blank does not end with its segment")
)

// parseSound verifies the frame at the start of b: a whole unit, if the framing has units. With [message.ErrShort] it
// needs n bytes. It overwrites rec.
func (l *CommitLog) parseSound(b []byte, pos int64, rec *message.Record) (f soundFrame, n int, err error) {
	if l.units != nil {
		n, err = l.units.Unit(b, pos)
		switch {
		case err != nil:
			return f, n, err
		case n > len(b):
			return f, n, message.ErrShort
		case n > 0:
			return soundFrame{b: b[:n], end: pos + int64(n)}, n, l.units.CheckUnit(b[:n], pos)
		}
	}

	n, kind, err := l.o.Framing.Next(b, pos, rec)
	switch {
	case err != nil:
		return f, n, err
	case kind == FrameBlank && pos+int64(n) != l.segmentEnd(pos):
		return f, n, errBlankSize
	case kind == FrameBlank:
		return soundFrame{b: b[:blankBytes], end: pos + int64(n), blank: true}, n, nil
	case l.units != nil:
		return f, n, errNoUnit
	case n > len(b):
		return f, n, message.ErrShort
	case kind == FrameRecord:
		err = l.checkRecord(b[:n], pos, rec)
	}
	return soundFrame{b: b[:n], end: pos + int64(n)}, n, err
}

// eachRecord calls f with each record of a sound frame at pos.
func (l *CommitLog) eachRecord(frame []byte, pos int64, f func(b []byte, rec *message.Record)) {
	var rec message.Record
	for len(frame) > 0 {
		n, kind, err := l.o.Framing.Next(frame, pos, &rec)
		if err != nil || kind == FrameBlank || n > len(frame) {
			return
		}
		if kind == FrameRecord {
			f(frame[:n], &rec)
		}
		frame = frame[n:]
		pos += int64(n)
	}
}

// hasFiller reports whether a sound frame at pos stands for lost records.
func (l *CommitLog) hasFiller(frame []byte, pos int64) (found bool) {
	l.eachRecord(frame, pos, func(_ []byte, rec *message.Record) {
		found = found || rec.IsFiller()
	})
	return found
}

// blankMayHide reports whether the blank at pos may replace lost records: the next frame would have fitted into it, or
// bytes follow its head.
func (c *logCopy) blankMayHide(pos, limit int64) bool {
	end := c.l.segmentEnd(pos)
	if len(trimZeros(c.bytes(pos+blankBytes, headBytes, pos+blankBytes+headBytes))) > 0 {
		return true
	}
	next, err := c.frameAt(end, limit)
	return err != nil || next.blank || int64(len(next.b))+blankBytes <= end-pos
}

// verify walks from pos, where a frame begins, until it has passed to. It returns where it has stopped, and why if
// that is too early. The log may end at limit inside a frame, as that of a slave does.
func (c *logCopy) verify(pos, to, limit int64) (int64, error) {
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

// zeroPage is for comparisons.
var zeroPage [pageBytes]byte

// nextSound returns the first position in [from, to) at which a sound frame begins and ends by limit. Frames carry
// their position, so a copy of one in the body of a message or in a misdirected page does not count.
func (c *logCopy) nextSound(from, to, limit int64) (int64, bool) {
	for pos := from; pos < to; {
		b := c.bytes(pos, 2*pageBytes, limit)
		if len(b) < blankBytes {
			if c.err != nil || len(b) == 0 {
				break
			}
			pos += int64(len(b))
			continue
		}

		// The last bytes are looked at again with those that follow them.
		n := int(min(int64(len(b)-blankBytes+1), pageBytes, to-pos))
		if bytes.Equal(b[:n], zeroPage[:n]) && len(b) > n+blankBytes && b[n]|b[n+1]|b[n+2] == 0 {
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
func (c *logCopy) afterCorrupt(pos, limit int64) int64 {
	return c.resumable(pos, limit).After(pos)
}

// resumable returns the segment of pos for the rule that passes over corrupt frames.
func (c *logCopy) resumable(pos, limit int64) resume.Log {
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

// mayBegin reports whether the 8 or more bytes in b look like the start of a frame.
func (l *CommitLog) mayBegin(b []byte, pos int64) bool {
	switch {
	case message.IsBlank(b):
		return true
	case l.units == nil:
		return message.IsRecord(b)
	}
	n, _ := l.units.Unit(b, pos) // a header that is cut short or corrupt is no less a candidate
	return n > 0
}

// frameBefore returns a position at or before pos, in its segment and not before first, at which a frame begins. It
// reads only near pos, unless the log is corrupt there.
func (c *logCopy) frameBefore(pos, first, limit int64) int64 {
	first = max(first, pos-pos%c.l.o.SegmentBytes)
	for window := int64(pageBytes); pos-window > first && c.err == nil; window *= 16 {
		if at, ok := c.nextSound(pos-window, pos+1, limit); ok {
			return at
		}
	}
	return first
}

// fileCopy returns the copy that readers get: the segments, through the page cache.
func (s *Store) fileCopy() *logCopy {
	c := &logCopy{l: s.log, name: "file"}
	c.read = func(pos int64, b []byte) error {
		m := s.files.Acquire(pos)
		if m == nil {
			if low, ok := s.files.Min(); ok && pos < low {
				return ErrOffsetTooSmall
			}
			clear(b)
			return nil
		}
		defer m.Release()
		bad, err := readAround(m.File(), b, pos-m.Start())
		if c.badPage == nil {
			c.badPage = bad
		}
		return err
	}
	return c
}

// diskCopy returns the copy on the device, past the page cache where the file system allows that.
func (s *Store) diskCopy() *logCopy {
	c := &logCopy{l: s.log, name: "disk"}
	var aligned []byte
	c.read = func(pos int64, b []byte) (err error) {
		m := s.files.Acquire(pos)
		if m == nil {
			return ErrOffsetTooSmall
		}
		defer m.Release()
		aligned, err = readDirect(s.o.FS, m.Path(), b, pos-m.Start(), aligned)
		return err
	}
	return c
}

// memoryCopy returns the copy in the tail cache.
func (s *Store) memoryCopy() *logCopy {
	read := func(pos int64, b []byte) error {
		clear(b)
		end := pos + int64(len(b))
		for _, listed := range *s.log.chunks.list.Load() {
			from := max(pos, listed.start)
			if from >= end {
				break
			}
			if c := s.log.chunks.find(from); c != nil {
				copy(b[from-pos:], c.buf[from-c.start:c.end()-c.start])
				c.release()
			}
		}
		return nil
	}
	return &logCopy{l: s.log, name: "memory", read: read}
}
