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

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/internal/base/vfs"
	"rmq/internal/base/watermark"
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

// walker feeds a visitor from a [frame.Scanner], file by file, and joins the bytes between sound frames into damage.
type walker struct {
	s *Store
	v visitor

	open     *damage // damage whose end is not found yet: it continues in the next segment, or is the tail
	end      int64   // end of the last good frame
	last     []byte  // the beginning of the last good unit, or frame
	lastTime int64   // store time of the last good record
}

// readAhead is the size in bytes of one read or write.
const readAhead = frame.MaxRead

// walk visits the log from position from on, or from its beginning if that is later.
func (s *Store) walk(ctx context.Context, from int64, v visitor) (tail, error) {
	w := &walker{s: s, v: v, end: max(from, s.low())}
	err := w.run(ctx, from)
	if err != nil && !errors.Is(err, errStop) {
		return tail{}, err
	}

	// Damage that is still open has no good record after it: it is the tail.
	t := tail{end: w.end, used: w.end, last: w.last}
	if errors.Is(err, errStop) || w.open == nil {
		return t, nil
	}
	t.err = w.open.err
	t.used, err = s.usedIn(w.end, s.high())
	return t, err
}

// run walks the segments from position from on.
func (w *walker) run(ctx context.Context, from int64) error {
	for i, seg := range w.s.segments {
		if from >= seg.start+w.s.o.SegmentBytes {
			continue
		}
		afterGap := i > 0 && seg.start > w.s.segments[i-1].start+w.s.o.SegmentBytes
		if afterGap && from < seg.start {
			w.corrupt(w.end, errors.New("a segment is missing"))
		}
		err := w.s.reading(seg.path, func(f vfs.File) error {
			return w.segment(w.s.scan(ctx, seg, f, w.v.units), max(from, seg.start))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// corrupt opens damage at pos, unless some is open. It stays open until a good frame follows.
func (w *walker) corrupt(pos int64, why error) {
	if w.open == nil {
		w.open = &damage{from: pos, err: why}
	}
}

// segment walks one file from pos on. An error of the disk ends the walk; any other is damage.
func (w *walker) segment(c *segmentScan, pos int64) (err error) {
	for pos < c.end && err == nil {
		f, why := c.frameAt(pos)
		switch {
		case c.Err != nil:
			return c.Err
		case why != nil:
			w.corrupt(pos, why)
			pos, err = c.resume(pos)
		case f.Blank:
			pos, err = w.blank(c, pos, f.End-pos)
		default:
			pos, err = w.sound(c, pos, f)
		}
	}
	return err
}

// blank visits the blank at pos, and returns where the walk continues.
func (w *walker) blank(c *segmentScan, pos, size int64) (int64, error) {
	if w.open != nil && pos == c.start {
		return c.end, nil // a blank alone proves nothing
	}
	// A blank fills the rest of its segment. If it has another length, either that length is damaged or records follow it.
	left := c.end - pos
	if size != left {
		if next, err := c.resume(pos); err != nil || next < c.end {
			w.corrupt(pos, fmt.Errorf("a blank record says that %d bytes are left where there are %d", size, left))
			return next, err
		}
	}
	err := w.settle(pos, nil)
	if err == nil && w.v.blank != nil {
		err = w.v.blank(pos, size, left)
	}
	if err == nil {
		w.end = c.end
	}
	return c.end, err
}

// sound visits the records of the frame at pos, and returns where the walk continues.
func (w *walker) sound(c *segmentScan, pos int64, f frame.Sound) (int64, error) {
	// A good frame ends the open damage, which the visitor receives first.
	head := f.B[:min(len(f.B), frame.HeadBytes)]
	if err := w.settle(pos, head); err != nil {
		return 0, err
	}
	w.last = append(w.last[:0], head...)

	for at, part := pos, f; at < f.End; at = part.End {
		if c.inUnit != nil {
			// A record may have been corrupt before its unit got a checksum.
			var why error
			if part, _, why = c.inUnit.ParseSound(f.B[at-pos:], at, &c.Rec); why != nil {
				w.corrupt(at, why)
				break
			}
		}
		if part.Record {
			w.lastTime = c.Rec.StoreTimestamp
		}
		if part.Record && w.v.record != nil {
			if err := w.v.record(at, part.B, &c.Rec); err != nil {
				return 0, err
			}
		}
		w.end = part.End
	}
	return f.End, nil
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

// segmentScan is the engine's scanner on one file of the log.
type segmentScan struct {
	*frame.Scanner
	f      vfs.File
	inUnit *frame.Format // for the parts of a unit; nil unless the scanner returns whole units

	start, end int64 // of the segment
	have       int64 // position at which the file ends
	used       int64 // end of its last byte that is not zero; 0 before the first search

	read      []byte // the bytes of the last read
	readPos   int64
	searching bool // for a sound frame, so a loss may rest on each read
}

// scan returns a scanner of f, the file of seg. Without units a record counts by itself.
func (s *Store) scan(ctx context.Context, seg segment, f vfs.File, units bool) *segmentScan {
	c := &segmentScan{f: f, start: seg.start, end: seg.start + s.o.SegmentBytes, have: seg.start + seg.have}

	// A copy in rmq/broken or a misnamed file begins anywhere. So the scanner takes the file for the end of a segment that begins at 0.
	var dispatched watermark.Mark
	whole := frame.NewFormat(s.o.Framing, c.end, &dispatched)
	if st := s.state; st != nil && st.Bare != nil {
		whole.Coverage.Bare.Store(*st.Bare)
		dispatched.Advance(st.Dispatched)
	}
	log := whole.Loose()
	if units && s.units != nil {
		c.inUnit = log
		log = &whole
	}

	c.Scanner = log.Scan(frame.Source{Ahead: readAhead, Read: func(pos int64, b []byte) (int, error) {
		if n, err := f.ReadAt(b, pos-c.start); n < len(b) || err != nil && !errors.Is(err, io.EOF) {
			return 0, cmp.Or(err, io.ErrUnexpectedEOF)
		}
		c.read = b
		c.readPos = pos
		if c.searching {
			c.doubt()
		}
		return 0, context.Cause(ctx)
	}})
	return c
}

// doubt marks the last read for [badDisk.confirm].
func (c *segmentScan) doubt() {
	if f, ok := c.f.(badFile); ok {
		f.doubt(c.read, c.readPos-c.start)
	}
}

// frameAt returns the frame at pos if it is sound and a recovery would keep it, or a blank of any length.
func (c *segmentScan) frameAt(pos int64) (frame.Sound, error) {
	f, err := c.FrameAt(pos, c.have)
	if err != nil {
		b := c.Bytes(pos, frame.BlankBytes, c.have)
		if size := message.RecordSize(b); message.IsBlank(b) && size >= frame.BlankBytes {
			return frame.Sound{Blank: true, End: pos + int64(size)}, nil
		}
		if f.Record && c.Rec.PhysicalOffset != pos {
			return f, fmt.Errorf("physical offset is %d, the record stands at %d", c.Rec.PhysicalOffset, pos)
		}
		return f, describe(b, c.have-pos, err)
	}

	if f.Record && !c.Rec.HasChecksum() && frame.Torn(&c.Rec) {
		// Recovery cuts a torn record. If a good frame follows, a broker has kept the record and gone on.
		if _, err := c.frameAt(f.End); err != nil {
			return f, frame.ErrTorn
		}
		f, err = c.FrameAt(pos, c.have) // the next frame has replaced its bytes
	}
	// The rest of the segment must have room for a blank.
	if left := c.end - f.End; left > 0 && left < frame.BlankBytes {
		err = errors.New("the record leaves fewer than 8 bytes to the end of the segment")
	}
	return f, err
}

// describe adds to err the size or magic found in b, which does not begin with a sound frame. The file has left bytes from there on.
func describe(b []byte, left int64, err error) error {
	size := message.RecordSize(b)
	switch {
	case len(b) < frame.BlankBytes:
	case allZero(b[:frame.BlankBytes]):
		return errors.New("zeros where a record should be")
	case errors.Is(err, message.ErrBadMagic):
		return fmt.Errorf("%w: %#x", err, binary.BigEndian.Uint32(b[4:]))
	case errors.Is(err, message.ErrLength):
		return fmt.Errorf("%w: total size says %d", err, size)
	case (message.IsRecord(b) || errors.Is(err, message.ErrShort)) && int64(size) > left:
		return fmt.Errorf("%w: total size says %d, %d bytes are left in the segment", message.ErrShort, size, left)
	}
	return err
}

// resume returns the position of the first record or unit after the corrupt frame at pos, or the end of the segment. A blank
// does not end damage, because fillers and [Store.staleAfter] need the frame after it.
func (c *segmentScan) resume(pos int64) (int64, error) {
	c.doubt()
	c.searching = true
	defer func() { c.searching = false }()

	// The unused part of a segment can be a gigabyte of zeros, which lastNonZero skips if it is a hole.
	if c.used == 0 {
		used, err := lastNonZero(c.f, pos-c.start, c.have-c.start)
		if err != nil {
			return 0, err
		}
		c.used = c.start + used
	}
	for pos = c.AfterCorrupt(pos, c.have); ; pos += frame.BlankBytes {
		var found bool
		if pos, found = c.NextSound(pos, c.used, c.have); !found {
			return c.end, c.Err
		}
		if !message.IsBlank(c.Bytes(pos, frame.BlankBytes, c.have)) {
			return pos, c.Err
		}
	}
}

// readLog returns n bytes of the log at pos, or fewer if their file ends or is missing.
func (s *Store) readLog(pos, n int64) ([]byte, error) {
	name, off := s.segmentAt(pos)
	if off < 0 {
		return nil, nil
	}
	return s.disk.readRange(extent{name, off, int(n)}, false)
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
		end, err := s.usedInFile(seg.path, a-seg.start, b-seg.start)
		if err != nil {
			return 0, err
		}
		if end > a-seg.start {
			used = seg.start + end
		}
	}
	return used, nil
}

// reading calls use with the named file, open for reading.
func (s *Store) reading(name string, use func(f vfs.File) error) error {
	f, err := s.o.FS.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() {
		_ = f.Close() // read only
	}()
	return use(f)
}

// readInto reads b at off of the named file. Bytes beyond its end stay as they are.
func (s *Store) readInto(name string, b []byte, off int64) error {
	return s.reading(name, func(f vfs.File) error {
		if _, err := f.ReadAt(b, off); !errors.Is(err, io.EOF) {
			return err
		}
		return nil
	})
}

// usedInFile is lastNonZero for the named file.
func (s *Store) usedInFile(name string, from, to int64) (used int64, err error) {
	err = s.reading(name, func(f vfs.File) error {
		used, err = lastNonZero(f, from, to)
		return err
	})
	return used, err
}

// lastNonZero returns the end of the last non-zero byte in [from, to) of a file, or from if there is none.
func lastNonZero(f vfs.File, from, to int64) (int64, error) {
	last := from
	err := eachData(f, from, to, func(off int64, b []byte) error {
		if kept := disk.TrimZeros(b); len(kept) > 0 {
			last = off + int64(len(kept))
		}
		return nil
	})
	return last, err
}

// eachData calls visit with the bytes that a file has in [from, to), piece by piece. It skips holes.
func eachData(f vfs.File, from, to int64, visit func(off int64, b []byte) error) error {
	to = vfs.DataEnd(f, from, to)
	buf := make([]byte, min(readAhead, max(to-from, 0)))
	for off := nextData(f, from, to); off < to; off = nextData(f, off, to) {
		n, err := f.ReadAt(buf[:min(int64(len(buf)), to-off)], off)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := visit(off, buf[:n]); err != nil || n == 0 {
			return err
		}
		off += int64(n)
	}
	return nil
}

// allZero reports whether b has only zeros.
func allZero(b []byte) bool {
	return len(disk.TrimZeros(b)) == 0
}
