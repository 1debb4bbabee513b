package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"rmq/engine"
	"rmq/internal/disk/resume"
	"rmq/message"
)

var (
	_ engine.Filler  = Framing{}
	_ engine.Lineage = Framing{}
)

// Precedes implements [engine.Lineage]. One leader has written all entries of a term, in one order: a log that has one
// of them has those before it.
func (Framing) Precedes(frame, later []byte) bool {
	a, errA := ParseHeader(frame)
	b, errB := ParseHeader(later)
	if errA != nil || errB != nil || a.Filled || b.Filled || a.Index >= b.Index {
		return false
	}
	return a.Term == b.Term || a.Term == prevTerm(&b)
}

// Filled reports whether the frame at the start of b is marked with [Header.Filled]. The engine requests such frames
// from the other members again.
func (Framing) Filled(b []byte) bool {
	return Filled(b)
}

// Fill implements [engine.Filler]. It keeps every header and every record that is sound in any copy, and puts fillers
// in place of the other records. A frame that cannot be restored exactly is marked ([Header.Filled]). Where headers are
// lost too, new ones keep the number of entries, see [stretch].
func (Framing) Fill(h engine.Hole) error {
	f := &filler{Hole: h}
	if h.Before != nil {
		var err error
		if f.prev, err = ParseHeader(h.Before); err != nil {
			return err
		}
	}

	for pos := h.From; pos < h.To; {
		var err error
		if pos, err = f.step(pos); err != nil {
			return err
		}
	}
	return nil
}

// filler closes one hole, from its front.
type filler struct {
	engine.Hole
	prev Header // of the frame before the next one; Index 0: not known

	window    [][]byte // the copies that were read last
	windowPos int64
}

// step writes the blank or the frames at pos, and returns the position after them.
func (f *filler) step(pos int64) (int64, error) {
	copies, err := f.copies(pos, HeaderBytes)
	if err != nil {
		return 0, err
	}
	if h, ok := f.soundHeader(copies, pos); ok && (f.prev.Index == 0 || h.Index == f.prev.Index+1) {
		return h.End(), f.refill(h)
	}
	if slices.ContainsFunc(copies, func(b []byte) bool { return isBlank(b, pos, f.SegmentBytes) }) {
		return f.segmentEnd(pos), f.putBlank(pos)
	}
	return f.rebuild(pos)
}

func (f *filler) segmentEnd(pos int64) int64 {
	return pos - pos%f.SegmentBytes + f.SegmentBytes
}

// limit returns the end of the part of the hole that is in the segment of pos.
func (f *filler) limit(pos int64) int64 {
	return min(f.To, f.segmentEnd(pos))
}

func (f *filler) putBlank(pos int64) error {
	var b [BlankBytes]byte
	message.PutBlank(b[:], int32(f.segmentEnd(pos)-pos))
	return f.Write(pos, b[:])
}

// copies returns the versions of the bytes from pos on: at least n, if the hole has that many in this segment. Their
// order is the same on every member.
func (f *filler) copies(pos int64, n int) ([][]byte, error) {
	room := f.limit(pos) - pos
	need := min(int64(n), room)
	if len(f.window) == 0 || pos < f.windowPos || pos+need > f.windowPos+int64(len(f.window[0])) {
		all, err := f.Copies(pos, int(min(max(need, engine.MaxReplicaRead), room)))
		if err != nil {
			return nil, err
		}
		slices.SortFunc(all, bytes.Compare)
		if len(all) >= 3 {
			all = slices.Insert(all, 0, majority(all[0], all[1], all[2]))
		}
		f.window = all
		f.windowPos = pos
	}

	copies := make([][]byte, len(f.window))
	for i, b := range f.window {
		copies[i] = b[pos-f.windowPos:]
	}
	return copies, nil
}

// majority returns the bits that two of three copies have. It restores bytes that are corrupt in all, at different bits.
func majority(a, b, c []byte) []byte {
	m := make([]byte, len(a))
	for i := range m {
		m[i] = a[i]&b[i] | a[i]&c[i] | b[i]&c[i]
	}
	return m
}

// soundHeader returns the header that one of copies has at its start, pos, if its frame belongs into the hole.
func (f *filler) soundHeader(copies [][]byte, pos int64) (Header, bool) {
	for _, b := range copies {
		h, err := ParseHeader(b)
		if err == nil && h.Pos == pos && h.End() <= f.limit(pos) && h.Index > f.prev.Index && h.Term >= f.prev.Term {
			return h, true
		}
	}
	return Header{}, false
}

// Records and headers carry their own position, at these offsets. That makes them cheap to find.
const (
	recordPosAt = 28
	headerPosAt = 32
)

func carries(b []byte, at int, pos int64) bool {
	return len(b) >= at+8 && int64(binary.BigEndian.Uint64(b[at:])) == pos
}

// soundRecord returns the record that one of copies has in [from, to), starting at from, which is pos in the log. It
// returns nil if there is none.
func soundRecord(copies [][]byte, from, to int, pos int64) []byte {
	for _, b := range copies {
		b = b[from:to]
		if !carries(b, recordPosAt, pos) {
			continue
		}
		var r message.Record
		if message.ParseRecord(b, &r) == nil && r.CheckCRC() == nil && !endIsGone(&r) {
			return b[:r.Size]
		}
	}
	return nil
}

// corruptBytes returns the number of bytes to pass where soundRecord has found none: at least 1, and the body of a corrupt
// record, which may look like a record.
func corruptBytes(copies [][]byte, from, to int, pos int64) int {
	least := 1
	for _, b := range copies {
		b = b[from:to]
		if !message.IsRecord(b) && !resume.Carries(b, pos) {
			continue
		}
		if n := int(resume.InRecords(b, pos).After(pos) - pos); n > 1 && (least == 1 || n < least) {
			least = n
		}
	}
	return least
}

// endIsGone reports whether r has no checksum over the whole because a bad page has taken its end, and not because an
// earlier release wrote it. Brokers end the last property.
func endIsGone(r *message.Record) bool {
	unended := len(r.Properties) > 0 && !bytes.HasSuffix(r.Properties, []byte{2})
	return !r.HasChecksum() && (unended || engine.Torn(r))
}

// refill writes the frame of h. If h is marked as filled already, its type and its checksum are not known.
func (f *filler) refill(h Header) error {
	copies, err := f.copies(h.Pos, h.Len())
	if err != nil {
		return err
	}
	f.prev = h
	frame := make([]byte, h.Len())
	h.put(frame)
	for _, b := range copies {
		if !h.Filled && h.checkBody(b) == nil {
			copy(Payload(frame), b[HeaderBytes:])
			return f.Write(h.Pos, frame)
		}
	}

	records, err := salvage(frame, copies, h.Pos)
	if err != nil {
		return err
	}
	if h.Filled || h.checkBody(frame) != nil {
		h.Filled = true
		h.Messages = records
		h.Type = FrameData
		if h.BodyLen < message.MinFillerBytes {
			h.Type = FrameMeta // a body of zeros is no document, and every release passes over it
		}
		h.seal(frame, h.Pos)
	}
	return f.Write(h.Pos, frame)
}

// salvage makes the body of frame, which is at pos, from the sound records in copies, with fillers between them. It
// returns the number of sound records. A body that is too short for a filler stays as it is.
func salvage(frame []byte, copies [][]byte, pos int64) (records int32, err error) {
	if len(frame) < HeaderBytes+message.MinFillerBytes {
		return 0, nil
	}
	done := HeaderBytes
	millis := int64(0) // of the sound record next to the fillers, since store times do not fall
	for at := done; at < len(frame); {
		rec := soundRecord(copies, at, len(frame), pos+int64(at))
		if rec == nil {
			at += corruptBytes(copies, at, len(frame), pos+int64(at))
			continue
		}
		millis = message.StoreTime(rec)
		if err := message.PutFillers(frame[done:at], pos+int64(done), millis); err != nil {
			return 0, err
		}
		at += copy(frame[at:], rec)
		done = at
		records++
	}
	return records, message.PutFillers(frame[done:], pos+int64(done), millis)
}

var errNoAnchor = errors.New("no frame follows, so the number of lost entries is not known")

// rebuild writes the frames from pos, where no copy has a header, to the next sound header, whose position it returns.
func (f *filler) rebuild(pos int64) (int64, error) {
	s, next, err := f.survey(pos)
	if err != nil {
		return 0, err
	}

	term := prevTerm(&next)
	entries := int64(next.Index - f.prev.Index - 1)
	if f.prev.Index == 0 && (f.From > 0 || entries > s.sum((*gap).most)) {
		// The log begins here, with an entry whose index is lost. Few entries will do.
		entries = s.sum((*gap).wanted)
		f.prev = Header{Index: next.Index - 1 - uint64(entries), Term: term}
	}
	frames, blanks, ok := s.lay(entries)
	if !ok {
		return 0, fmt.Errorf("%d entries do not fit between %d and %d", entries, pos, next.Pos)
	}

	// Only the term of the last lost entry is known. No election compares the others any more.
	for _, x := range frames {
		err := f.refill(Header{
			Type:     FrameData,
			Filled:   true,
			Index:    f.prev.Index + 1,
			Term:     term,
			PrevTerm: uint32(f.prev.Term),
			Pos:      x.from,
			BodyLen:  int32(x.to - x.from - HeaderBytes),
		})
		if err != nil {
			return 0, err
		}
	}
	for _, pos := range blanks {
		if err := f.putBlank(pos); err != nil {
			return 0, err
		}
	}
	return next.Pos, nil
}

// survey finds the next sound header after pos, and the gaps between the sound records before it.
func (f *filler) survey(pos int64) (s stretch, next Header, err error) {
	g := gap{span: span{from: pos}, opens: true, mayBeBlank: pos%f.SegmentBytes > 0}
	for pos < f.To {
		size, h, err := f.nextSound(&pos)
		switch {
		case err != nil:
			return nil, h, err
		case h.Index > 0:
			g.to = pos
			return s.with(g), h, nil
		case size > 0:
			g.to = pos
			g.followed = true
			s = s.with(g)
			pos += int64(size)
			g = gap{span: span{from: pos}}
		case pos%f.SegmentBytes == 0:
			g.to = pos - BlankBytes
			g.closes = true
			s = s.with(g)
			g = gap{span: span{from: pos}, opens: true}
		}
	}

	if f.After == nil {
		return nil, next, errNoAnchor
	}
	g.to = f.To
	next, err = ParseHeader(f.After)
	return s.with(g), next, err
}

// nextSound moves pos to the next sound record or header, and returns the size of the one or the other itself. If there
// is neither, it moves pos to the end of the hole or of the segment.
func (f *filler) nextSound(pos *int64) (size int, h Header, err error) {
	for limit := f.limit(*pos); *pos < limit; {
		copies, err := f.copies(*pos, HeaderBytes)
		if err != nil {
			return 0, h, err
		}
		skip := candidate(copies, *pos)
		if skip > 0 {
			*pos += int64(skip)
			continue
		}

		if h, ok := f.soundHeader(copies, *pos); ok {
			return 0, h, nil
		}
		for _, b := range copies {
			if carries(b, recordPosAt, *pos) {
				size = max(size, min(message.RecordSize(b), MaxSentFrame))
			}
		}
		if copies, err = f.copies(*pos, max(size, engine.MaxReplicaRead/2)); err != nil {
			return 0, h, err
		}
		if rec := soundRecord(copies, 0, len(copies[0]), *pos); rec != nil {
			return len(rec), h, nil
		}
		size = 0
		*pos += int64(corruptBytes(copies, 0, len(copies[0]), *pos))
	}
	return 0, h, nil
}

// candidate returns the number of bytes at the start of copies, pos, where neither a record nor a header begins.
func candidate(copies [][]byte, pos int64) int {
	last := max(1, len(copies[0])-HeaderBytes+1)
	for at := range last {
		for _, b := range copies {
			if carries(b[at:], recordPosAt, pos+int64(at)) || carries(b[at:], headerPosAt, pos+int64(at)) {
				return at
			}
		}
	}
	return last
}
