package engine

import (
	"errors"
	"sync/atomic"

	"rmq/internal/watermark"
	"rmq/message"
)

// logFormat is all that it takes to verify the frames of one log. Safe for concurrent use.
type logFormat struct {
	framing      Framing
	units        Units // nil: records are not grouped into units
	segmentBytes int64
	coverage     *coverage
	cuts         *atomic.Int64 // counts truncations: bytes read before one may have been replaced
}

// newFormat returns the format of a log. dispatched is the position up to which its coverage is known.
func newFormat(framing Framing, segmentBytes int64, dispatched *watermark.Mark) logFormat {
	units, _ := framing.(Units)
	return logFormat{framing, units, segmentBytes, &coverage{dispatched: dispatched}, new(atomic.Int64)}
}

// blankBytes is the room that a record must leave after it in its segment.
const blankBytes = 8

// headBytes covers the header of any frame, and with it the fields that contradict a corrupt length.
const headBytes = 256

// segmentEnd returns the end of the segment that has pos.
func (l *logFormat) segmentEnd(pos int64) int64 {
	return pos - pos%l.segmentBytes + l.segmentBytes
}

// soundFrame is a verified record, unit or blank.
type soundFrame struct {
	b     []byte // of a blank only its head
	end   int64
	blank bool
}

var (
	errBeyondSegment = errors.New("frame does not end within its segment")
	errNoUnit        = errors.New("record stands in no frame")
	errBlankSize     = errors.New("blank does not end with its segment")
)

// parseSound verifies the frame at the start of b: a whole unit, if the framing has units. With [message.ErrShort] it
// needs n bytes. It overwrites rec.
func (l *logFormat) parseSound(b []byte, pos int64, rec *message.Record) (f soundFrame, n int, err error) {
	if l.units != nil {
		if n, err = l.unitAt(b, pos, true); err != nil {
			return f, n, err
		}
		if n > 0 {
			return soundFrame{b: b[:n], end: pos + int64(n)}, n, nil
		}
	}

	n, kind, err := l.framing.Next(b, pos, rec)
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
func (l *logFormat) eachRecord(frame []byte, pos int64, f func(b []byte, rec *message.Record)) {
	var rec message.Record
	for len(frame) > 0 {
		n, kind, err := l.framing.Next(frame, pos, &rec)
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
func (l *logFormat) hasFiller(frame []byte, pos int64) (found bool) {
	l.eachRecord(frame, pos, func(_ []byte, rec *message.Record) {
		found = found || rec.IsFiller()
	})
	return found
}

// mayBegin reports whether the 8 or more bytes in b look like the start of a frame.
func (l *logFormat) mayBegin(b []byte, pos int64) bool {
	switch {
	case message.IsBlank(b):
		return true
	case l.units == nil:
		return message.IsRecord(b)
	}
	n, _ := l.units.Unit(b, pos) // a header that is cut short or corrupt is no less a candidate
	return n > 0
}

// filledUnits is a framing whose units can be filled without having a filler record.
type filledUnits interface {
	Filled(unit []byte) bool
}

// isFilled reports whether a sound frame at pos was written in place of a lost one.
func (l *logFormat) isFilled(frame []byte, pos int64) bool {
	if units, ok := l.framing.(filledUnits); ok {
		return units.Filled(frame)
	}
	return l.hasFiller(frame, pos)
}

// minFrameBytes is a lower bound for the length of a frame.
func (l *logFormat) minFrameBytes() int64 {
	if l.units != nil {
		return blankBytes
	}
	return message.MinFillerBytes
}

// unitAt returns the length of the unit that b begins with, or 0, and verifies it if check is set. With message.ErrShort it needs
// that many bytes.
func (l *logFormat) unitAt(b []byte, pos int64, check bool) (int, error) {
	n, err := l.units.Unit(b, pos)
	switch {
	case err != nil || n == 0 || !check:
		return n, err
	case len(b) < n:
		return n, message.ErrShort
	}
	return n, l.units.CheckUnit(b[:n], pos)
}

// countSound returns the number of records in b, the bytes at pos, that are sound by themselves.
func (l *logFormat) countSound(b []byte, pos int64) (n int64) {
	c := &scanner{l: l.loose(), lent: b, lentPos: pos}
	for end := pos + int64(len(b)); ; {
		var ok bool
		if pos, ok = c.nextSound(pos, end, end); !ok {
			return n
		}
		f, _ := c.frameAt(pos, end) // nextSound has seen it
		if !f.blank && !Torn(&c.rec) {
			n++
		}
		pos += int64(len(f.b))
	}
}

// loose returns the format in which a record counts without its unit.
func (l *logFormat) loose() *logFormat {
	return &logFormat{framing: l.framing, segmentBytes: l.segmentBytes, coverage: l.coverage, cuts: new(atomic.Int64)}
}
