package frame

import (
	"bytes"
	"errors"

	"rmq/engine/internal/disk"
	"rmq/message"
)

// FrameKind is the kind of frame at a position of the log.
type FrameKind int

// The kinds of frames.
const (
	FrameRecord FrameKind = iota // a message record
	FrameBlank                   // nothing more in this segment
	FrameOther                   // a frame without a message; step over it
)

// Framing finds records in log bytes. Recovery, dispatch, dump and verify all walk through it, so
// that a log with its own frames needs no second walker. Implementations keep no state.
type Framing interface {
	// Next reads the frame at the start of b. b begins at pos in the log and ends at the end of its segment at the
	// latest. Next fills r for a record and returns the length of the frame. With message.ErrShort it needs more bytes:
	// at least n, if n is above len(b).
	Next(b []byte, pos int64, r *message.Record) (n int, kind FrameKind, err error)
	// Check verifies the checksums and the stored position, which Next does not.
	Check(b []byte, pos int64, r *message.Record) error
}

// Units is a framing in which records are parts of larger units, each of which counts whole or not at
// all. A recovery verifies units, cuts the log before one that is not whole, and refuses records
// outside of a unit. The dispatcher never stops in the middle of one.
type Units interface {
	Framing
	// Unit returns the length of the unit at the start of b, its header included; 0 if none begins
	// there. With message.ErrShort it needs n bytes.
	Unit(b []byte, pos int64) (n int, err error)
	// CheckUnit verifies b, which is one whole unit.
	CheckUnit(b []byte, pos int64) error
}

// Plain is the framing of an ordinary commit log: records back to back
// (store-format of org.apache.rocketmq.store.CommitLog).
type Plain struct{}

// Next implements [Framing].
func (Plain) Next(b []byte, _ int64, r *message.Record) (int, FrameKind, error) {
	err := message.ParseRecord(b, r)
	switch {
	case err == nil:
		return int(r.Size), FrameRecord, nil
	case errors.Is(err, message.ErrBlank):
		return int(r.Size), FrameBlank, nil
	case len(b) >= BlankBytes && message.RecordSize(b) < 0:
		return 0, 0, message.ErrLength // the parser asks for more bytes, but none can help
	case errors.Is(err, message.ErrShort):
		return max(message.RecordSize(b), 0), 0, err
	}
	return 0, 0, err
}

var errWrongPosition = errors.New("record carries the position of another place")

// Check implements [Framing].
func (Plain) Check(_ []byte, pos int64, r *message.Record) error {
	if r.PhysicalOffset != pos {
		return errWrongPosition
	}
	return r.CheckCRC()
}

// ErrTorn is returned for a record whose end was never written.
var ErrTorn = errors.New("topic or properties of the record are torn")

// Torn reports whether r looks as if its write was interrupted. The body checksum does not cover topic and properties,
// which come last, and most records have no other checksum. A segment is full of zeros before it is written, and is
// never used twice. So after a power cut the missing part is zeros in whole sectors, and after a kill during a write
// through a mapping it is zeros up to the end of the record. Texts normally have neither, but they may. So call Torn
// only for a record whose write may have been interrupted.
func Torn(r *message.Record) bool {
	// The record ends with: topic, length of the properties (2 bytes), properties.
	propsPos := r.PhysicalOffset + int64(r.Size) - int64(len(r.Properties))
	topicPos := propsPos - 2 - int64(len(r.Topic))
	if zeroSector(r.Topic, topicPos) || zeroSector(r.Properties, propsPos) {
		return true
	}
	return bytes.HasSuffix(r.Properties, []byte{0}) || bytes.HasSuffix(r.Topic, []byte{0})
}

// zeroSector reports whether b, which begins at pos, has only zeros in one of the 512-byte
// sectors that it touches.
func zeroSector(b []byte, pos int64) bool {
	for len(b) > 0 {
		n := min(int64(len(b)), disk.SectorBytes-pos%disk.SectorBytes)
		if b[0] == 0 && len(bytes.TrimLeft(b[:n], "\x00")) == 0 {
			return true
		}
		b = b[n:]
		pos += n
	}
	return false
}
