package frame

import (
	"errors"
	"sync/atomic"

	"rmq/internal/base/watermark"
	"rmq/message"
)

// Format is all that it takes to verify the frames of one log. Safe for concurrent use.
type Format struct {
	Framing      Framing
	Units        Units // nil: records are not grouped into units
	SegmentBytes int64
	Coverage     *Coverage
	Cuts         *atomic.Int64 // counts truncations: bytes read before one may have been replaced
}

// NewFormat returns the format of a log. dispatched is the position up to which its coverage is known.
func NewFormat(framing Framing, segmentBytes int64, dispatched *watermark.Mark) Format {
	units, _ := framing.(Units)
	return Format{framing, units, segmentBytes, &Coverage{dispatched: dispatched}, new(atomic.Int64)}
}

// BlankBytes is the room that a record must leave after it in its segment.
const BlankBytes = 8

// HeadBytes covers the header of any frame, and with it the fields that contradict a corrupt length.
const HeadBytes = 256

// SegmentEnd returns the end of the segment that has pos.
func (l *Format) SegmentEnd(pos int64) int64 {
	return pos - pos%l.SegmentBytes + l.SegmentBytes
}

// Sound is a verified record, unit or blank.
type Sound struct {
	B     []byte // of a blank only its head
	End   int64
	Blank bool
	// Record is set if the frame parses as a record, also along with the error of a failed check.
	Record bool
}

var (
	errBeyondSegment = errors.New("frame does not end within its segment")
	errNoUnit        = errors.New("record stands in no frame")
	errBlankSize     = errors.New("blank does not end with its segment")
)

// ParseSound verifies the frame at the start of b: a whole unit, if the framing has units. With [message.ErrShort] it
// needs n bytes. It overwrites rec.
func (l *Format) ParseSound(b []byte, pos int64, rec *message.Record) (f Sound, n int, err error) {
	if l.Units != nil {
		if n, err = l.unitAt(b, pos, true); err != nil {
			return f, n, err
		}
		if n > 0 {
			return Sound{B: b[:n], End: pos + int64(n)}, n, nil
		}
	}

	n, kind, err := l.Framing.Next(b, pos, rec)
	switch {
	case err != nil:
		return f, n, err
	case kind == FrameBlank && pos+int64(n) != l.SegmentEnd(pos):
		return f, n, errBlankSize
	case kind == FrameBlank:
		return Sound{B: b[:BlankBytes], End: pos + int64(n), Blank: true}, n, nil
	case l.Units != nil:
		return f, n, errNoUnit
	case n > len(b):
		return f, n, message.ErrShort
	case kind == FrameRecord:
		err = l.CheckRecord(b[:n], pos, rec)
	}
	return Sound{B: b[:n], End: pos + int64(n), Record: kind == FrameRecord}, n, err
}

// EachRecord calls f with each record of a sound frame at pos.
func (l *Format) EachRecord(frame []byte, pos int64, f func(b []byte, rec *message.Record)) {
	var rec message.Record
	for len(frame) > 0 {
		n, kind, err := l.Framing.Next(frame, pos, &rec)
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

// HasFiller reports whether a sound frame at pos stands for lost records.
func (l *Format) HasFiller(frame []byte, pos int64) (found bool) {
	l.EachRecord(frame, pos, func(_ []byte, rec *message.Record) {
		found = found || rec.IsFiller()
	})
	return found
}

// mayBegin reports whether the 8 or more bytes in b look like the start of a frame.
func (l *Format) mayBegin(b []byte, pos int64) bool {
	switch {
	case message.IsBlank(b):
		return true
	case l.Units == nil:
		return message.IsRecord(b)
	}
	n, _ := l.Units.Unit(b, pos) // a header that is cut short or corrupt is no less a candidate
	return n > 0
}

// filledUnits is a framing whose units can be filled without having a filler record.
type filledUnits interface {
	Filled(unit []byte) bool
}

// IsFilled reports whether a sound frame at pos was written in place of a lost one.
func (l *Format) IsFilled(frame []byte, pos int64) bool {
	if units, ok := l.Framing.(filledUnits); ok {
		return units.Filled(frame)
	}
	return l.HasFiller(frame, pos)
}

// MinFrameBytes is a lower bound for the length of a frame.
func (l *Format) MinFrameBytes() int64 {
	if l.Units != nil {
		return BlankBytes
	}
	return message.MinFillerBytes
}

// unitAt returns the length of the unit that b begins with, or 0, and verifies it if check is set. With message.ErrShort it needs
// that many bytes.
func (l *Format) unitAt(b []byte, pos int64, check bool) (int, error) {
	n, err := l.Units.Unit(b, pos)
	switch {
	case err != nil || n == 0 || !check:
		return n, err
	case len(b) < n:
		return n, message.ErrShort
	}
	return n, l.Units.CheckUnit(b[:n], pos)
}

// CountSound returns the number of records in b, the bytes at pos, that are sound by themselves.
func (l *Format) CountSound(b []byte, pos int64) (n int64) {
	c := &Scanner{l: l.Loose(), lent: b, lentPos: pos}
	for end := pos + int64(len(b)); ; {
		var ok bool
		if pos, ok = c.NextSound(pos, end, end); !ok {
			return n
		}
		f, _ := c.FrameAt(pos, end) // NextSound has seen it
		if !f.Blank && !Torn(&c.Rec) {
			n++
		}
		pos += int64(len(f.B))
	}
}

// Loose returns the format in which a record counts without its unit.
func (l *Format) Loose() *Format {
	return &Format{Framing: l.Framing, SegmentBytes: l.SegmentBytes, Coverage: l.Coverage, Cuts: new(atomic.Int64)}
}
