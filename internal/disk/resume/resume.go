// Package resume decides where a reader of the log continues after a corrupt frame.
//
// A body may contain bytes that pass for a record, so a search from the next byte could deliver a message that nobody
// sent. A corrupt length may reach over sound records, so no length counts without a second witness.
package resume

import (
	"encoding/binary"

	"rmq/message"
)

// The layout of a record, see docs/reference/format/commitlog.md. The parser of package message stops at the first field
// that is wrong.
const (
	bodyCRCAt  = 8
	positionAt = 28
	sysFlagAt  = 36
	bodyAtV4   = 88 // with two IPv4 hosts
	moreForV6  = 12

	maxTailBytes  = 2 + message.MaxTopicBytesV2 + 2 + message.MaxPropertiesBytes // after the body
	maxFrameBytes = 64 << 20

	// PeekBytes is the number of bytes that [Carries] needs.
	PeekBytes = positionAt + 8
)

// Log is one copy of a segment.
type Log struct {
	// Limit is the position at which the bytes end.
	Limit int64
	// Bytes returns n or more bytes from pos on, or fewer if they are missing. They are valid until the next call.
	Bytes func(pos int64, n int) []byte
	// Sound reports whether a frame that passes its checks begins at pos.
	Sound func(pos int64) bool
	// Unit returns the length of the unit that b begins with, by a sound header. It is nil for a plain log.
	Unit func(b []byte, pos int64) (int, error)
}

// Carries reports whether b, which is at pos, has that position where a record has its own. It finds a record whose
// magic is corrupt.
func Carries(b []byte, pos int64) bool {
	return len(b) >= PeekBytes && int64(binary.BigEndian.Uint64(b[positionAt:])) == pos
}

// After returns where the search for a sound frame begins, given that a corrupt one begins at pos.
func (l Log) After(pos int64) int64 {
	if end := l.Skip(pos); end > pos+1 {
		return end
	}
	r, ok := l.read(pos)
	switch {
	case !ok || !r.placed || !r.hasMagic:
	case r.byParts > 0 && r.byParts < r.bySize && l.Sound(r.byParts):
		return r.byParts // the size and the body are corrupt
	case r.bySize > 0 && l.endsAt(r.bySize):
		return r.bySize // the length of the body is corrupt
	case r.bodyEnd > 0 && r.bySize > r.bodyEnd && r.bySize-r.bodyEnd <= maxTailBytes:
		return min(r.bodyEnd, l.Limit) // the end is missing, as after a torn write
	}
	return pos + 1
}

// Skip returns where a search continues that has found no sound frame at pos. It needs more proof than [Log.After],
// because pos may be inside a body.
func (l Log) Skip(pos int64) int64 {
	if end, ok := l.unitEnd(pos); ok {
		return end
	}
	r, ok := l.read(pos)
	if !ok || r.bodyEnd == 0 {
		return pos + 1
	}
	// A misdirected page has lengths that agree too, for another place.
	if r.byParts > 0 && r.byParts == r.bySize && (r.placed || l.Sound(r.bySize)) {
		return r.bySize
	}

	n := int(r.bodyEnd - r.bodyPos)
	if body := l.exactly(r.bodyPos, n); len(body) == 0 || message.BodyCRC(body) != r.bodyCRC {
		return pos + 1
	}
	witnessed := func(end int64) bool {
		return end > 0 && (l.endsAt(end) || Carries(l.exactly(end, PeekBytes), end))
	}
	if !r.placed || !witnessed(r.bySize) && !witnessed(r.byParts) {
		return r.bodyEnd
	}
	// One of the two lengths is right, so the shorter one passes no sound record.
	return max(r.bodyEnd, min(r.bySize, r.byParts))
}

// unitEnd returns the end of the unit at pos, if its header is sound and belongs there.
func (l Log) unitEnd(pos int64) (int64, bool) {
	const headBytes = 256 // the header of any unit, and the position of its first record
	if l.Unit == nil {
		return 0, false
	}
	b := l.Bytes(pos, headBytes)
	n, err := l.Unit(b, pos)
	end := pos + int64(n)
	if err != nil || n <= 0 || n > maxFrameBytes || end > l.Limit {
		return 0, false
	}
	for i := range min(len(b), headBytes, n) {
		if message.IsRecord(b[i:]) && Carries(b[i:], pos+int64(i)) {
			return end, true
		}
	}
	return end, l.Sound(end)
}

// record has the claims of a corrupt record. An end is 0 if it is impossible.
type record struct {
	placed   bool // it carries its position
	hasMagic bool
	bodyCRC  uint32
	bodyPos  int64
	bodyEnd  int64
	bySize   int64 // its end by the total size
	byParts  int64 // its end by the lengths of body, topic and properties
}

// read returns the claims of the bytes at pos, if they have the magic or the position of a record.
func (l Log) read(pos int64) (r record, ok bool) {
	be := binary.BigEndian
	b := l.Bytes(pos, bodyAtV4+2*moreForV6)
	r.placed = Carries(b, pos)
	r.hasMagic = message.IsRecord(b)
	if len(b) < bodyAtV4 || !r.placed && !r.hasMagic {
		return r, false
	}
	bodyAt := bodyAtV4
	for _, host := range []message.SysFlag{message.FlagBornHostV6, message.FlagStoreHostV6} {
		if message.SysFlag(be.Uint32(b[sysFlagAt:])).Has(host) {
			bodyAt += moreForV6
		}
	}
	if len(b) < bodyAt {
		return r, false
	}

	r.bodyCRC = be.Uint32(b[bodyCRCAt:])
	r.bodyPos = pos + int64(bodyAt)
	if n := message.RecordSize(b); n >= message.MinRecordBytes && n <= maxFrameBytes {
		r.bySize = pos + int64(n)
	}
	if n := be.Uint32(b[bodyAt-4:]); n <= maxFrameBytes {
		r.bodyEnd = r.bodyPos + int64(n)
		r.byParts = l.tailEnd(r.bodyEnd)
	}
	return r, true
}

// tailEnd returns the end of the topic and the properties that begin at pos, or 0.
func (l Log) tailEnd(pos int64) int64 {
	b := l.exactly(pos, 2)
	switch {
	case b == nil || b[0]|b[1] == 0:
		return 0
	case b[0] == 0: // the length has two bytes; the magic, which also shows that, may be corrupt
		pos += 2 + int64(b[1])
	default:
		pos += 1 + int64(b[0])
	}
	if b = l.exactly(pos, 2); b == nil {
		return 0
	}
	if end := pos + 2 + int64(binary.BigEndian.Uint16(b)); end <= l.Limit {
		return end
	}
	return 0
}

// endsAt reports whether a sound frame or the end of the log is at pos.
func (l Log) endsAt(pos int64) bool {
	const unused = 8 // the size and the magic of the next frame
	b := l.exactly(pos-1, 1+unused)
	if b == nil {
		return pos == l.Limit
	}
	// A wrong size may point into the zeros after the log, but hardly at the first of them.
	return b[0] != 0 && binary.BigEndian.Uint64(b[1:]) == 0 || l.Sound(pos)
}

// exactly returns the n bytes at pos, or nil.
func (l Log) exactly(pos int64, n int) []byte {
	if pos+int64(n) > l.Limit {
		return nil
	}
	if b := l.Bytes(pos, n); len(b) >= n {
		return b[:n]
	}
	return nil
}

// InRecords returns the Log of the plain records in b, which is at start.
func InRecords(b []byte, start int64) Log {
	from := func(pos int64, _ int) []byte {
		return b[min(pos-start, int64(len(b))):]
	}
	sound := func(pos int64) bool {
		var r message.Record
		return message.ParseRecord(from(pos, 0), &r) == nil && r.PhysicalOffset == pos && r.CheckCRC() == nil
	}
	return Log{Limit: start + int64(len(b)), Bytes: from, Sound: sound}
}
