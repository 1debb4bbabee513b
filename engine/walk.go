package engine

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"math"

	"rmq/engine/format"
	"rmq/internal/vfs"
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
		n := min(int64(len(b)), sectorBytes-pos%sectorBytes)
		if b[0] == 0 && len(bytes.TrimLeft(b[:n], "\x00")) == 0 {
			return true
		}
		b = b[n:]
		pos += n
	}
	return false
}

const sectorBytes = 512

// logReader reads the bytes of the log from a position on: from memory while the newest bytes
// are there, else from the file through a buffer of its own. Not for concurrent use.
type logReader struct {
	l     *CommitLog
	c     *chunk // referenced between calls
	buf   []byte
	start int64          // position of buf[0]
	n     int            // valid bytes in buf
	cuts  int64          // CommitLog.cuts when c and buf were read
	turn  func()         // if set, runs before the bytes that at has returned become invalid
	rec   message.Record // of the walk
	stop  int64          // the walk ends at the first frame outside a unit at or after it; 0: no such limit
	unit  unitRange      // the unit that the walk is in, or was in last
	// siblings, if set, may take records from the bytes b that follow the visited one at pos. It returns their length, and
	// they get no visit.
	siblings func(pos int64, rec *message.Record, b []byte) int

	// other, if set, gets each frame that is not a record; of a blank only its head.
	other func(pos int64, b []byte)

	checkFiles bool // bytes from a file are verified, also by a walk that does not ask for it
	inUnit     bool // the walk may begin at a record inside a unit
}

// unitRange is the range [start, end) of a unit in the log.
type unitRange struct{ start, end int64 }

// whole returns the start of the unit if pos is inside it, and pos otherwise.
func (u unitRange) whole(pos int64) int64 {
	if u.start < pos && pos < u.end {
		return u.start
	}
	return pos
}

// readAhead is the number of bytes that a logReader reads from a file at once, unless a frame needs more.
const readAhead = 1 << 20

// at returns the bytes from pos to some point at or before end, at least need of them if the
// segment and end allow. They stay valid until the next call or close. end must be written.
func (r *logReader) at(pos, end int64, need int) ([]byte, error) {
	// After a truncation the bytes that were read ahead may have been replaced.
	if cuts := r.l.cuts.Load(); cuts != r.cuts {
		r.turned()
		r.close()
		r.n = 0
		r.cuts = cuts
	}

	// Try the cheapest source first: the chunk in hand, another chunk, the buffer, and then the file.
	if c := r.c; c != nil {
		inChunk := pos >= c.start && pos < c.end()
		if inChunk && min(c.end(), end)-pos >= int64(need) {
			return c.buf[pos-c.start : min(c.end(), end)-c.start], nil
		}
	}
	r.turned()
	r.close()
	if c := r.l.chunks.find(pos); c != nil {
		if min(c.end(), end)-pos >= int64(need) {
			r.c = c
			return c.buf[pos-c.start : min(c.end(), end)-c.start], nil
		}
		c.release()
	}
	bufEnd := r.start + int64(r.n)
	have := bufEnd - pos
	inBuffer := pos >= r.start && have > 0
	if inBuffer && have >= int64(need) {
		return r.buf[pos-r.start : min(bufEnd, end)-r.start], nil
	}

	m := r.l.files.Acquire(pos)
	if m == nil {
		return nil, ErrOffsetTooSmall
	}
	defer m.Release()
	want := max(int64(need), readAhead)
	want = min(want, end-pos, m.End()-pos)
	if int64(len(r.buf)) < want {
		r.buf = make([]byte, want)
	}
	r.n = 0
	n, err := m.ReadAt(r.buf[:want], pos)
	if errors.Is(err, vfs.ErrIO) {
		// The error belongs to the frame that needs the bad page, which may be far ahead.
		n = readUntilBad(m, r.buf[:want], pos)
		want = min(want, int64(max(need, 1)))
	}
	if int64(n) < want {
		return nil, err
	}
	r.start = pos
	r.n = n
	return r.buf[:n], nil
}

// readUntilBad fills b from pos on, page by page, and returns the number of bytes before the first that fails.
func readUntilBad(f io.ReaderAt, b []byte, pos int64) (n int) {
	for n < len(b) {
		at := pos + int64(n)
		page := b[n:min(len(b), n+int(pageBytes-at%pageBytes))]
		if got, _ := f.ReadAt(page, at); got < len(page) { // the caller has the error
			break
		}
		n += len(page)
	}
	return n
}

// turned calls turn, if it is set: the bytes that at has returned are about to become invalid.
func (r *logReader) turned() {
	if r.turn != nil {
		r.turn()
	}
}

// close releases the chunk in hand. The reader stays usable.
func (r *logReader) close() {
	if r.c != nil {
		r.c.release()
		r.c = nil
	}
}

// walk calls visit for every record in [pos, end) until it returns false or a frame is not
// readable, and returns the position after the last frame that visit accepted. Blanks and frames
// without a record are stepped over without a visit. With check set, checksums and positions are
// verified, and the walk ends in front of a unit that is not whole.
//
// Here a frame is a record, a blank or the header of a unit. Package raftlog uses the word for a whole unit: a header
// and a batch of records.
func (l *CommitLog) walk(
	r *logReader,
	pos, end int64,
	check bool,
	visit func(pos int64, rec *message.Record) bool,
) (int64, error) {
	rec := &r.rec
	seg := l.o.SegmentBytes
	need := 0
	r.unit = unitRange{}
	for pos < end {
		segmentEnd := pos - pos%seg + seg
		limit := min(end, segmentEnd)
		b, err := r.at(pos, limit, need)
		if err != nil {
			return pos, err
		}

		// A unit is a run of records with one checksum. It counts as a whole or not at all, so the walk checks it on
		// entering it, and does not stop for r.stop inside it.
		outside := pos >= r.unit.end
		if outside && r.stop > 0 && pos >= r.stop {
			return pos, nil
		}
		check := check || r.checkFiles && r.c == nil
		var n int
		var kind FrameKind
		if outside && l.units != nil {
			n, err = l.enterUnit(r, b, pos, check)
		}
		if err == nil {
			n, kind, err = l.o.Framing.Next(b, pos, rec)
		}
		if err != nil {
			// If the frame is longer than b and the log has more of it, read again with a larger need.
			logHasMore := int64(len(b)) < limit-pos
			if errors.Is(err, message.ErrShort) && logHasMore && need <= len(b) {
				if len(b) < headBytes {
					n = 0 // too few bytes to contradict a corrupt length
				}
				need = max(n, len(b)+1, pageBytes)
				need = int(min(int64(need), limit-pos))
				continue
			}
			return pos, err
		}
		need = 0

		// A blank fills the rest of the segment. The walk steps over it only if all of that is below end.
		if kind == FrameBlank {
			if check && pos+int64(n) != segmentEnd {
				return pos, errBlankSize
			}
			if segmentEnd > end {
				return pos, nil
			}
			if r.other != nil {
				r.other(pos, b[:min(len(b), blankBytes)])
			}
			pos = segmentEnd
			continue
		}
		if kind == FrameOther && r.other != nil {
			r.other(pos, b[:min(len(b), n)])
		}
		if kind == FrameRecord {
			if check {
				err := l.checkRecord(b[:n], pos, rec)
				begunInside := r.inUnit && r.unit.end == 0
				if err == nil && l.units != nil && pos+int64(n) > r.unit.end && !begunInside {
					err = errNoUnit
				}
				if err != nil {
					return pos, err
				}
			}
			if !visit(pos, rec) {
				return pos, nil
			}
			if r.siblings != nil && !check {
				n += r.siblings(pos, rec, r.onlyRecords(b[n:], pos+int64(n)))
			}
		}
		pos += int64(n)
	}
	return pos, nil
}

// onlyRecords returns the front of b, the bytes at pos, in which a record needs neither the framing nor a check of r.stop.
func (r *logReader) onlyRecords(b []byte, pos int64) []byte {
	end := r.unit.end
	if _, plain := r.l.o.Framing.(Plain); plain {
		end = cmp.Or(r.stop, math.MaxInt64)
	}
	return b[:max(min(end-pos, int64(len(b))), 0)]
}

var errNoUnit = errors.New("record stands in no frame")

// enterUnit records the unit that begins at pos, if one does, and verifies it if check is
// set. b has the bytes at pos. With message.ErrShort it returns the number of bytes that it needs.
func (l *CommitLog) enterUnit(r *logReader, b []byte, pos int64, check bool) (int, error) {
	n, err := l.units.Unit(b, pos)
	if err != nil || n == 0 {
		return n, err
	}
	if check {
		if len(b) < n {
			return n, message.ErrShort
		}
		if err := l.units.CheckUnit(b[:n], pos); err != nil {
			return 0, err
		}
	}
	r.unit = unitRange{pos, pos + int64(n)}
	return n, nil
}

// tagsCode returns the third field of a record's queue entry: the hash of its tag, or, in the topics
// of delayed and timed messages, the time at which it is due.
func (l *CommitLog) tagsCode(r *message.Record) int64 {
	return l.codeOfTags(r, r.Properties.Get(message.PropTags))
}

// codeOfTags is tagsCode for a caller that has found the tags of r.
func (l *CommitLog) codeOfTags(r *message.Record, tags []byte) int64 {
	switch string(r.Topic) {
	case message.TopicSchedule:
		if level := r.Properties.DelayLevel(); level > 0 {
			return r.StoreTimestamp + l.delays.Millis(level)
		}
	case message.TopicTimer:
		if tag := r.Properties.TimerTag(); tag != 0 {
			return tag
		}
	}
	if len(tags) > 0 {
		return message.TagHash(tags)
	}
	return 0
}

// queueEntry is the consume-queue entry of the record at pos.
func (l *CommitLog) queueEntry(pos int64, r *message.Record) format.CQEntry {
	return format.CQEntry{
		Offset:   pos,
		Size:     r.Size,
		TagsHash: l.tagsCode(r),
	}
}
