package storetool

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"rmq/engine"
	"rmq/internal/resume"
	"rmq/internal/vfs"
	"rmq/message"
)

// damage is a range of the log that holds no records, and why the reader stopped at its start.
type damage struct {
	from, to int64
	err      error
	zeros    bool // nothing but zeros
	// before and after are the beginnings of the sound frames next to it, blanks apart; nil if there is none.
	before, after []byte
	lastTime      int64 // store time of the last record before it
}

// visitor is called with the content of the log, front to back. Nil members are not called. An error ends
// the walk; errStop ends it without one.
type visitor struct {
	// units verifies the units of a framing that has them, and makes damage a range of whole units. The walk must begin
	// at one.
	units  bool
	record func(pos int64, raw []byte, r *message.Record) error
	blank  func(pos, size, left int64) error
	// damaged receives a range between good records.
	damaged func(damage) error
}

// errStop ends a walk early. It is not a failure.
var errStop = errors.New("stop")

// tail describes the log after the last good record.
type tail struct {
	end  int64  // end of the last good record, or of the segment if a blank follows it
	used int64  // end of the last byte after end that is not zero; end if there is none
	err  error  // why there is no record at end; nil at the end of a segment
	last []byte // the beginning of the last good frame
}

// walker reads the log of a store front to back, and steps over bytes that it cannot read.
type walker struct {
	s   *Store
	ctx context.Context
	v   visitor

	f     vfs.File // the open file of seg
	seg   *segment
	buf   []byte
	start int64   // position of buf[0]
	n     int     // valid bytes in buf
	open  *damage // damage whose end is not found yet: it continues in the next segment, or is the tail
	end   int64   // end of the last good frame
	steps int     // frames so far; ctx is checked at every 4096th

	units   engine.Units // nil unless the visitor asks for them
	unitEnd int64        // of the last unit that was verified
	last    []byte       // the beginning of the last good unit, or frame

	lastTime int64 // store time of the last good record
}

// headBytes covers the header of any frame.
const headBytes = 128

// readAhead is the size in bytes of one read or write.
const readAhead = 1 << 20

// walk visits the log from position from on, or from its beginning if that is later.
func (s *Store) walk(ctx context.Context, from int64, v visitor) (tail, error) {
	w := &walker{
		s:   s,
		ctx: ctx,
		v:   v,
		end: max(from, s.low()),
	}
	if v.units {
		w.units = s.units
	}
	defer w.close()
	err := w.run(from)
	if err != nil && !errors.Is(err, errStop) {
		return tail{}, err
	}

	// Damage that is still open has no good record after it: it is the tail.
	t := tail{end: w.end, used: w.end, last: w.last}
	if err != nil || w.open == nil {
		return t, nil
	}
	t.err = w.open.err
	t.used, err = s.lastUsed(w.end)
	return t, err
}

func (w *walker) close() {
	if w.f != nil {
		_ = w.f.Close() // read only
		w.f = nil
	}
}

// run walks the segments from position from on.
func (w *walker) run(from int64) error {
	for i := range w.s.segments {
		seg := &w.s.segments[i]
		segEnd := seg.start + w.s.o.SegmentBytes
		if from >= segEnd {
			continue
		}
		afterGap := i > 0 && seg.start > w.s.segments[i-1].start+w.s.o.SegmentBytes
		crossesGap := afterGap && from < seg.start
		if crossesGap && w.open == nil {
			w.open = &damage{
				from: w.end,
				err:  errors.New("a segment is missing"),
			}
		}

		w.close()
		f, err := w.s.o.FS.OpenFile(seg.path, os.O_RDONLY, 0)
		if err != nil {
			return err
		}
		w.f = f
		w.seg = seg
		w.n = 0
		if err := w.segment(max(from, seg.start), segEnd); err != nil {
			return err
		}
	}
	return nil
}

// segment walks one file from pos on.
func (w *walker) segment(pos, segEnd int64) error {
	have := w.seg.start + w.seg.have
	var rec message.Record
	for pos < segEnd {
		w.steps++
		if w.steps&0xfff == 0 && w.ctx.Err() != nil {
			return context.Cause(w.ctx)
		}

		inUnit := pos < w.unitEnd
		raw, kind, err := w.frame(pos, have, &rec)
		if err != nil {
			// An error of the disk ends the walk. Any other is damage, which stays open until a good frame follows.
			if errors.As(err, new(*os.PathError)) {
				return err
			}
			if w.open == nil {
				w.open = &damage{from: pos, err: err}
			}
			if pos, err = w.afterCorrupt(pos, have); err != nil {
				return err
			}
			if pos < 0 {
				return nil
			}
			continue
		}

		if kind == engine.FrameBlank {
			if w.open != nil && pos == w.seg.start {
				return nil // a blank alone proves nothing
			}
			// A blank fills the rest of its segment. If it has another length, either that length is damaged or
			// records follow it.
			if size := int64(rec.Size); size != segEnd-pos {
				next, err := w.resync(pos+8, have)
				if err != nil {
					return err
				}
				if next >= 0 { // damage that looks like a blank
					if w.open == nil {
						why := fmt.Errorf("a blank record says that %d bytes are left where there are %d",
							size, segEnd-pos)
						w.open = &damage{from: pos, err: why}
					}
					pos = next
					continue
				}
				rec.Size = int32(size)
			}
			if err := w.settle(pos, nil); err != nil {
				return err
			}
			if w.v.blank != nil {
				if err := w.v.blank(pos, int64(rec.Size), segEnd-pos); err != nil {
					return err
				}
			}
			w.end = segEnd
			return nil
		}

		// A good frame ends the open damage, which the visitor receives first.
		head := raw[:min(len(raw), headBytes)]
		if err := w.settle(pos, head); err != nil {
			return err
		}
		if !inUnit {
			w.last = append(w.last[:0], head...)
		}
		if kind == engine.FrameRecord {
			w.lastTime = rec.StoreTimestamp
		}
		if kind == engine.FrameRecord && w.v.record != nil {
			if err := w.v.record(pos, raw, &rec); err != nil {
				return err
			}
		}
		pos += int64(len(raw))
		w.end = pos
	}
	return nil
}

// settle reports the range without records that ends at pos, before the frame that begins with head.
func (w *walker) settle(pos int64, head []byte) error {
	if w.open == nil {
		return nil
	}
	d := *w.open
	w.open = nil
	d.to = pos
	d.lastTime = w.lastTime
	d.before = bytes.Clone(w.last)
	d.after = bytes.Clone(head)
	if w.v.damaged == nil {
		return nil
	}
	used, err := w.s.usedIn(d.from, d.to)
	if err != nil {
		return err
	}
	d.zeros = used == d.from
	return w.v.damaged(d)
}

var (
	errNearEnd      = errors.New("the record leaves fewer than 8 bytes to the end of the segment")
	errChecksumGone = errors.New("record has lost its checksum")
	errNoUnit       = errors.New("no frame header")
)

// unit verifies the unit at pos, unless a blank is there.
func (w *walker) unit(pos, have int64) error {
	b, err := w.at(pos, have, headBytes)
	if err != nil || message.IsBlank(b) {
		return err
	}
	n, err := w.units.Unit(b, pos)
	switch {
	case err != nil:
		return err
	case n == 0 && allZero(b[:min(len(b), 8)]):
		return errZeros
	case n == 0:
		return errNoUnit
	}
	if b, err = w.at(pos, have, n); err != nil {
		return err
	}
	if len(b) < n {
		return fmt.Errorf("%w: a frame of %d bytes, %d are left in the segment", message.ErrShort, n, len(b))
	}
	if err := w.units.CheckUnit(b[:n], pos); err != nil {
		return err
	}
	w.unitEnd = pos + int64(n)
	return nil
}

// frame reads and checks the frame at pos. have is the position at which the file ends.
func (w *walker) frame(pos, have int64, r *message.Record) ([]byte, engine.FrameKind, error) {
	if w.units != nil && pos >= w.unitEnd {
		if err := w.unit(pos, have); err != nil {
			return nil, 0, err
		}
	}
	need := 0
	for {
		b, err := w.at(pos, have, need)
		if err != nil {
			return nil, 0, err
		}
		n, kind, err := w.s.o.Framing.Next(b, pos, r)

		// The frame is longer than the buffer, and the file has more bytes: read again.
		fileHasMore := int64(len(b)) < have-pos
		if errors.Is(err, message.ErrShort) && fileHasMore && need <= len(b) {
			want := max(n, len(b)+1, 4096)
			need = int(min(int64(want), have-pos))
			continue
		}
		// Next accepts a frame of another kind by its header alone, so the rest may not be in the buffer yet.
		if err == nil && n > len(b) && kind == engine.FrameOther {
			if int64(n) <= have-pos {
				need = n
				continue
			}
			err = fmt.Errorf("%w: a frame of %d bytes, %d are left in the segment", message.ErrShort, n, have-pos)
		}
		if err != nil {
			return nil, 0, describe(b, err)
		}

		if kind == engine.FrameBlank {
			return nil, kind, nil
		}
		if kind == engine.FrameRecord {
			if err := w.s.o.Framing.Check(b[:n], pos, r); err != nil {
				if r.PhysicalOffset != pos {
					err = fmt.Errorf("physical offset is %d, the record stands at %d", r.PhysicalOffset, pos)
				}
				return nil, 0, err
			}
			if w.s.covered(pos) && !r.HasChecksum() && !r.IsFiller() {
				return nil, 0, errChecksumGone
			}
		}

		if kind == engine.FrameRecord && w.units == nil && !r.HasChecksum() && engine.Torn(r) {
			// Recovery cuts a torn record. If a good frame follows, a broker has kept the record and gone on.
			size := n
			var next message.Record
			_, _, err := w.frame(pos+int64(size), have, &next)
			if errors.As(err, new(*os.PathError)) {
				return nil, 0, err
			}
			if err != nil {
				return nil, 0, engine.ErrTorn
			}
			// Reading the next frame may have refilled the buffer, which r aliases.
			if b, err = w.at(pos, have, size); err != nil {
				return nil, 0, err
			}
			if n, _, err = w.s.o.Framing.Next(b, pos, r); err != nil {
				return nil, 0, err
			}
		}

		// The rest of the segment must have room for a blank.
		left := w.seg.start + w.s.o.SegmentBytes - pos - int64(n)
		if left < 8 && left != 0 {
			return nil, 0, errNearEnd
		}
		return b[:n], kind, nil
	}
}

// describe adds to err the size or magic found in b, which does not begin with a record.
func describe(b []byte, err error) error {
	size := int32(0)
	magic := uint32(0)
	if len(b) >= 8 {
		size = int32(message.RecordSize(b))
		magic = binary.BigEndian.Uint32(b[4:])
	}
	switch {
	case errors.Is(err, message.ErrBadMagic) && size == 0 && magic == 0:
		return errZeros
	case errors.Is(err, message.ErrBadMagic):
		return fmt.Errorf("%w: %#x", err, magic)
	case errors.Is(err, message.ErrLength):
		return fmt.Errorf("%w: total size says %d", err, size)
	case errors.Is(err, message.ErrShort) && len(b) >= 8:
		return fmt.Errorf("%w: total size says %d, %d bytes are left in the segment", err, size, len(b))
	}
	return err
}

var errZeros = errors.New("zeros where a record should be")

// at returns the bytes from pos on: at least need of them, unless the file ends earlier, at have. They are valid until
// the next call.
func (w *walker) at(pos, have int64, need int) ([]byte, error) {
	bufEnd := w.start + int64(w.n)
	buffered := bufEnd - pos
	enough := pos >= w.start && buffered >= int64(need) && buffered > 0
	needsRefill := buffered < 4096 && bufEnd != have
	if enough && !needsRefill {
		return w.buf[pos-w.start : w.n], nil
	}

	want := min(max(int64(need), readAhead), have-pos)
	if want <= 0 {
		return nil, nil
	}
	if int64(len(w.buf)) < want {
		w.buf = make([]byte, want)
	}
	w.n = 0
	n, err := w.f.ReadAt(w.buf[:want], pos-w.seg.start)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	w.start = pos
	w.n = n
	return w.buf[:n], nil
}

// candidate returns the first offset in b, which is at pos, at which a record or a unit may begin, or else len(b).
func (w *walker) candidate(b []byte, pos int64) int {
	for i := 0; i+8 <= len(b); i++ {
		const span = pageBytes + resume.PeekBytes
		switch {
		case i%pageBytes == 0 && len(b) >= i+span && allZero(b[i:i+span]):
			i += pageBytes - 1
		case message.IsRecord(b[i:]) || resume.Carries(b[i:], pos+int64(i)):
			return i
		case w.units != nil:
			if n, _ := w.units.Unit(b[i:], pos+int64(i)); n > 0 {
				return i
			}
		}
	}
	return len(b)
}

// pass returns the position after the corrupt bytes at pos, by a rule of package resume.
func (w *walker) pass(rule func(resume.Log, int64) int64, pos, have int64) (next int64, failed error) {
	log := resume.Log{
		Limit: have,
		Bytes: func(pos int64, n int) []byte {
			b, err := w.at(pos, have, n)
			failed = cmp.Or(failed, err)
			return b
		},
		Sound: func(pos int64) bool {
			w.unitEnd = 0
			_, _, err := w.frame(pos, have, &message.Record{})
			if errors.As(err, new(*os.PathError)) {
				failed = err
			}
			return err == nil
		},
	}
	if w.units != nil {
		log.Unit = w.units.Unit
	}
	next = rule(log, pos)
	w.unitEnd = 0
	return next, failed
}

// afterCorrupt is resync after the corrupt frame at pos.
func (w *walker) afterCorrupt(pos, have int64) (int64, error) {
	if f, ok := w.f.(badFile); ok {
		f.doubt(w.buf[:w.n], w.start-w.seg.start)
	}
	pos, err := w.pass(resume.Log.After, pos, have)
	if err != nil {
		return 0, err
	}
	return w.resync(pos, have)
}

// resync returns the position of the next intact record or unit in the file, or -1 if there is none.
func (w *walker) resync(pos, have int64) (int64, error) {
	var rec message.Record
	for pos+8 <= have {
		if err := context.Cause(w.ctx); err != nil {
			return 0, err
		}

		// Skip holes: the unused part of a segment can be a gigabyte of zeros.
		data, err := nextData(w.f, pos-w.seg.start, have-w.seg.start)
		if err != nil {
			return 0, err
		}
		if at := data + w.seg.start; at > pos+8 {
			pos = at - 8 // a record begins with its size, which may begin with zeros
			if pos+8 > have {
				return -1, nil
			}
		}
		b, err := w.at(pos, have, 8)
		if err != nil {
			return 0, err
		}

		at := w.candidate(b, pos)
		if at == len(b) {
			pos += int64(max(len(b)-resume.PeekBytes+1, 1)) // the head of a record may cross the end of b
			continue
		}

		// A body can contain a magic number too, so the frame has to pass all checks.
		pos += int64(at)
		w.unitEnd = 0
		_, kind, err := w.frame(pos, have, &rec)
		if err == nil && (kind == engine.FrameRecord || w.unitEnd > pos) {
			w.unitEnd = 0
			return pos, nil
		}
		if errors.As(err, new(*os.PathError)) {
			return 0, err
		}
		if pos, err = w.pass(resume.Log.Skip, pos, have); err != nil {
			return 0, err
		}
	}
	return -1, nil
}

// readLog returns n bytes of the log at pos, or fewer if their file ends or is missing.
func (s *Store) readLog(pos, n int64) ([]byte, error) {
	name, off := s.segmentAt(pos)
	if off < 0 {
		return nil, nil
	}
	return s.disk.readRange(extent{name, off, int(n)}, false)
}

// lastUsed returns the end of the last non-zero byte at or after pos, or pos if there is none.
func (s *Store) lastUsed(pos int64) (int64, error) {
	return s.usedIn(pos, s.high())
}

// usedIn returns the end of the last non-zero byte in [from, to) of the log, or from if there is none.
func (s *Store) usedIn(from, to int64) (int64, error) {
	used := from
	for _, seg := range s.segments {
		a := max(from, seg.start)
		b := min(to, seg.start+seg.have)
		if a >= b {
			continue
		}
		f, err := s.o.FS.OpenFile(seg.path, os.O_RDONLY, 0)
		if err != nil {
			return 0, err
		}
		end, err := lastNonZero(f, a-seg.start, b-seg.start)
		_ = f.Close() // read only
		if err != nil {
			return 0, err
		}
		if end > a-seg.start {
			used = seg.start + end
		}
	}
	return used, nil
}

// lastNonZero returns the end of the last non-zero byte in [from, to) of a file, or from if there is none.
func lastNonZero(f vfs.File, from, to int64) (int64, error) {
	buf := make([]byte, min(readAhead, max(to-from, 0)))
	last := from
	for pos := from; pos < to; {
		at, err := nextData(f, pos, to)
		if err != nil {
			return 0, err
		}
		pos = at
		if pos >= to {
			break
		}

		b := buf[:min(int64(len(buf)), to-pos)]
		n, err := f.ReadAt(b, pos)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if kept := bytes.TrimRight(b[:n], "\x00"); len(kept) > 0 {
			last = pos + int64(len(kept))
		}
		if n == 0 {
			break
		}
		pos += int64(n)
	}
	return last, nil
}
