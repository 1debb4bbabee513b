package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmq/engine/internal/layout"
	"rmq/message"
)

// repair is one attempt to close one hole of the log: the bytes from a corrupt frame up to the next sound one.
//
//	... sound | corrupt ... corrupt | sound ...
//	          from                  to
//
// It takes each frame from the first copy that has it. What no copy has is lost, but only once every replica has
// answered.
type repair struct {
	s        *Store
	from, to int64
	limit    int64 // no frame ends after it
	cause    error // why the frame at from is corrupt
	cuts     int64 // of the log, when the hole was found
	mayFill  bool  // records that no copy has are replaced by fillers
	giveUp   bool  // also if a replica does not answer, or the disk cannot be read
	// unreadable is an I/O error inside the hole. Such bytes are not given up unasked: the next read may succeed.
	unreadable error
	// sectorGone gives such bytes up once every replica has answered.
	sectorGone bool

	file    *logCopy
	sources []*donor
	pending []byte // sound frames that are not written yet
	reached int64  // the hole is closed up to here
}

// donor is a copy from which a repair may take frames.
type donor struct {
	*logCopy
	shared int64 // its history is known to be ours up to here
}

// replicaTimeout bounds one request to a replica.
const replicaTimeout = 3 * time.Second

// errNoCopy ends a repair that may not fill.
var errNoCopy = errors.New("no replica has an intact copy")

// run closes the hole. Frames that it has found stay repaired after an error.
func (r *repair) run(ctx context.Context) error {
	r.unreadable = r.file.unreadable(r.from, r.to)
	r.findSources(ctx)
	var before []byte // the frame before at, if it is known
	var used string
	var filled bool // a replica has given up records before this node did
	at, begun := r.from, r.from
	finish := func() error {
		if err := r.flush(at, true); err != nil || at == begun {
			return err
		}
		if filled {
			r.report(begun, at, false, nil, nil)
		} else {
			r.s.heal.repaired(begun, at, used, r.cause)
		}
		filled = false
		begun, r.reached = at, at
		return nil
	}

	for at < r.to && ctx.Err() == nil {
		f, name, ok := r.find(at)
		if !ok {
			err := finish()
			if err == nil {
				at, err = r.fill(at, before)
			}
			if err != nil {
				return err
			}
			begun, r.reached = at, at
			before = nil
			continue
		}

		used = name
		filled = filled || r.s.log.hasFiller(f.b, at)
		r.pending = append(r.pending, f.b...)
		if !f.blank {
			before = append(before[:0], f.b...)
		}
		// The rest of a blank is not written, so the pending bytes end with its head.
		if err := r.flush(at+int64(len(f.b)), f.blank || f.end == r.s.log.segmentEnd(at)); err != nil {
			return err
		}
		at = f.end
	}
	return errors.Join(finish(), context.Cause(ctx))
}

// findSources lists the other copies, and finds out which of them have our history.
func (r *repair) findSources(ctx context.Context) {
	s := r.s
	memory := s.memoryCopy()
	r.sources = []*donor{{memory, r.limit}, {s.diskCopy(), r.limit}}
	anchors := r.anchors(memory)
	replicas := s.o.Replicas()
	if s.o.Archive != nil && r.from < s.o.Archive.Shared() {
		replicas = append(slices.Clone(replicas), s.o.Archive)
	}
	for _, replica := range replicas {
		fetch := func(pos int64, n int) ([]byte, error) {
			ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
			defer cancel()
			return replica.ReadAt(ctx, pos, n)
		}
		src := &donor{logCopy: s.replicaCopy(replica.Name(), fetch)}
		for _, a := range anchors {
			if bytes.HasPrefix(src.bytes(a.pos, len(a.head), r.limit), a.head) {
				src.shared = r.limit
				break
			}
		}
		src.bytes(r.from, headBytes, r.limit) // a replica that is not asked cannot be missed
		if h, ok := replica.(History); ok && src.err == nil {
			src.shared = max(src.shared, h.Shared())
		}
		r.traceLineage(src, anchors)
		r.sources = append(r.sources, src)
	}
}

// traceLineage extends the history that src shares to its last frame in the hole that precedes an anchor.
func (r *repair) traceLineage(src *donor, anchors []anchor) {
	lineage, ok := r.s.log.o.Framing.(Lineage)
	for pos := max(r.from, src.shared); ok; {
		if pos, ok = src.nextSound(pos, r.to, r.limit); !ok {
			return
		}
		f, _ := src.frameAt(pos, r.limit) // nextSound has seen it
		precedes := func(a anchor) bool { return lineage.Precedes(f.b, a.head) }
		if !f.blank && slices.ContainsFunc(anchors, precedes) {
			src.shared = f.end
		}
		pos = f.end
	}
}

// anchor is the head of a sound frame. A log that has it at the same position has the same history before it: a record
// carries the times and hosts of its birth, a unit its term.
type anchor struct {
	pos  int64
	head []byte
}

// anchors returns frames after the hole, some of them far apart, since a replica may have corruption nearby too.
func (r *repair) anchors(memory *logCopy) (found []anchor) {
	l := r.s.log
	add := func(c *logCopy, from int64) {
		pos, ok := c.nextSound(from, min(from+MaxReplicaRead, r.limit), r.limit)
		if !ok {
			return
		}
		// Blanks and fillers are the same in every history.
		if f, err := c.frameAt(pos, r.limit); err == nil && !f.blank && !l.hasFiller(f.b, pos) {
			found = append(found, anchor{pos, bytes.Clone(f.b[:min(len(f.b), headBytes)])})
		}
	}
	for _, from := range []int64{r.to, r.to + 2*pageBytes, r.to + MaxReplicaRead, l.segmentEnd(r.to)} {
		add(r.file, from)
	}
	if chunks := *l.chunks.list.Load(); len(chunks) > 0 {
		add(memory, max(chunks[0].start, r.from))
	}
	if last := r.s.heal.last; last.pos >= r.from && last.head != nil && r.cuts == 0 {
		found = append(found, last)
	}
	return found
}

// find returns a sound frame for the position, and the name of the copy that has it.
func (r *repair) find(pos int64) (soundFrame, string, bool) {
	l := r.s.log
	var last soundFrame // the last resort
	var lastName string
	for i, src := range r.sources {
		if r.endIsGone(src, pos) {
			continue
		}
		f, err := src.frameAt(pos, r.limit)
		if err != nil || f.end > src.shared && !r.resembles(f, pos) {
			continue
		}
		// A replica's blank or filler may stand for records that it has lost, and that another copy has.
		if i < ownSources || !f.blank && !l.hasFiller(f.b, pos) {
			return f, src.name, true
		}
		if f.end <= r.to {
			last, lastName = f, src.name
		}
	}
	if f, ok := r.merge(pos); ok {
		return f, "parts of several copies", true
	}
	return last, lastName, last.b != nil && r.waitsFor() == nil
}

// endIsGone reports whether the record that src has at pos passes its checks only because a bad or wrong page has taken
// its checksum. During a start nothing else knows that it must have one.
func (r *repair) endIsGone(src *donor, pos int64) bool {
	f, err := src.frameAt(pos, r.limit)
	if err != nil || f.blank || r.s.log.units != nil || src.rec.HasChecksum() {
		return false
	}
	return Torn(&src.rec) && f.end%pageBytes == 0 || r.s.lostChecksum(src.logCopy, pos, &src.rec)
}

// ownSources is the number of sources that are not replicas. They come first.
const ownSources = 2

// resembles reports whether our corrupt bytes at pos can only be those of f. Two frames of different histories differ
// both in their header and after it.
func (r *repair) resembles(f soundFrame, pos int64) bool {
	const header = 64
	own := r.file.bytes(pos, len(f.b), r.limit)
	if len(own) < len(f.b) {
		return false
	}
	own = own[:len(f.b)]
	if len(own) > header {
		return bytes.Equal(own[:header], f.b[:header]) || bytes.Equal(own[header:], f.b[header:])
	}
	wrong := 0
	for i := range own {
		if own[i] != f.b[i] {
			wrong++
		}
	}
	return wrong <= 1
}

// waitsFor returns the error of a replica that has not answered, unless the operator has given it up.
func (r *repair) waitsFor() error {
	if r.giveUp {
		return nil
	}
	for _, src := range r.sources[ownSources:] {
		if src.err != nil {
			return src.err
		}
	}
	return nil
}

// copies returns the n bytes at pos of our file and of each replica with the same history.
func (r *repair) copies(pos int64, n int) (all [][]byte) {
	add := func(c *logCopy) {
		if b := c.bytes(pos, n, r.limit); len(b) >= n {
			all = append(all, bytes.Clone(b[:n]))
		}
	}
	add(r.file)
	for _, src := range r.sources[ownSources:] {
		if pos+int64(n) <= src.shared {
			add(src.logCopy)
		}
	}
	return all
}

// merge builds the frame at pos from copies that are all corrupt, at different places.
func (r *repair) merge(pos int64) (f soundFrame, ok bool) {
	l := r.s.log
	room := min(r.to, l.segmentEnd(pos)) - pos
	sound := func(b []byte) bool {
		var err error
		f, _, err = l.parseSound(b, pos, &r.file.rec)
		return err == nil && !f.blank && (l.units != nil || r.file.rec.HasChecksum() || !Torn(&r.file.rec))
	}
	// Each copy has its own idea of the length.
	tried := map[int]bool{}
	for _, head := range r.copies(pos, int(min(room, blankBytes))) {
		n := message.RecordSize(head)
		if n < blankBytes || int64(n) > min(room, maxMergeBytes) || tried[n] {
			continue
		}
		tried[n] = true
		if combine(r.copies(pos, n), sound) {
			return f, true
		}
	}
	return soundFrame{}, false
}

// fill replaces the lost records from pos on by fillers, up to the next frame that any copy has, and returns its
// position. before is the frame before pos, if that was repaired.
func (r *repair) fill(pos int64, before []byte) (int64, error) {
	s, l := r.s, r.s.log
	filler, can := l.o.Framing.(Filler)
	to := r.to
	from := max(r.file.afterCorrupt(pos, r.limit), pos+l.minFrameBytes())
	var after []byte
	for _, src := range append([]*donor{{r.file, r.limit}}, r.sources...) {
		if at, ok := src.nextSound(from, min(to+1, src.shared), r.limit); ok {
			to = at
			f, _ := src.frameAt(at, r.limit) // nextSound has seen it
			after = bytes.Clone(f.b)
		}
	}
	switch away := r.waitsFor(); {
	case away != nil:
		return pos, fmt.Errorf("%w: %w", ErrRepairing, away)
	case r.file.err != nil:
		return pos, r.file.err
	case r.unreadable != nil && !r.giveUp && !r.sectorGone:
		return pos, r.unreadable
	case !r.mayFill || !can:
		return pos, errNoCopy
	}

	if message.IsBlank(after) {
		after = nil
		if f, err := r.file.frameAt(l.segmentEnd(to), r.limit); err == nil && !f.blank {
			after = bytes.Clone(f.b)
		}
	}
	if before == nil {
		before = r.frameEndingAt(pos)
	}
	lost := s.describeLoss(r.file, pos, to)
	kept, err := r.keep(pos, to)
	if err != nil && !IsFull(err) && r.unreadable == nil {
		return pos, err
	}
	err = filler.Fill(Hole{
		From:         pos,
		To:           to,
		SegmentBytes: l.o.SegmentBytes,
		Before:       before,
		After:        after,
		Copies: func(pos int64, n int) ([][]byte, error) {
			return r.copies(pos, n), r.file.err
		},
		Write: r.write,
	})
	if err != nil {
		return pos, err
	}
	r.report(pos, to, true, lost, kept)
	return to, nil
}

// report names the losses in [from, to), which is sound again: the ranges between its messages that have fillers. If
// this node has filled the range, a blank may stand for lost records too.
func (r *repair) report(from, to int64, filledHere bool, messages, kept []string) {
	var lost, named bool
	begin := from
	closeAt := func(end int64) {
		if lost {
			r.s.heal.lost(begin, end, messages, kept, r.cause)
		}
		named = named || lost
		lost = false
	}
	for at := from; at < to; {
		f, err := r.file.frameAt(at, r.limit)
		if err != nil {
			lost = true
			break
		}
		records := 0
		r.s.log.eachRecord(f.b, at, func(b []byte, rec *message.Record) {
			records++
			if rec.IsFiller() {
				lost = true
				return
			}
			closeAt(rec.PhysicalOffset)
			begin = rec.PhysicalOffset + int64(len(b))
		})
		lost = lost || filledHere && records == 0
		at = f.end
	}
	closeAt(to)
	if !named {
		r.s.heal.repaired(from, to, "parts of several copies", r.cause)
	}
}

// minFrameBytes is a lower bound for the length of a frame.
func (l *CommitLog) minFrameBytes() int64 {
	if l.units != nil {
		return blankBytes
	}
	return message.MinFillerBytes
}

// frameEndingAt returns the last frame before pos that is not a blank, or nil.
func (r *repair) frameEndingAt(pos int64) (frame []byte) {
	first := r.s.first()
	for window := int64(1); frame == nil && pos-window/16 > first && window < 2*r.s.o.SegmentBytes; window *= 16 {
		for at := r.file.frameBefore(max(pos-window, first), first, r.limit); at < pos; {
			f, err := r.file.frameAt(at, r.limit)
			if err != nil {
				break
			}
			if !f.blank {
				frame = append(frame[:0], f.b...)
			}
			at = f.end
		}
	}
	return frame
}

// keep copies the bytes of [from, to) that are not zeros into broken/, and returns the names of the copies.
func (r *repair) keep(from, to int64) (kept []string, err error) {
	s := r.s
	for from < to {
		m := s.files.Acquire(from)
		if m == nil {
			break
		}
		last, err := s.lastNonZero(m, from, min(to, m.End()))
		if err == nil && last > from {
			var name string
			s.pruneBroken()
			if name, err = s.copyAside(layout.BrokenCorrupt, m, from, last); err == nil {
				kept = append(kept, name)
			}
		}
		m.Release()
		if err != nil {
			return kept, err
		}
		from = m.End()
	}
	return kept, nil
}

// flush writes the pending bytes, which end at end: all of them, or whole pages once they are many. A write to part of
// an unreadable page fails.
func (r *repair) flush(end int64, all bool) error {
	n := int64(len(r.pending))
	from := end - n
	if !all {
		if n < MaxReplicaRead {
			return nil
		}
		n -= end % pageBytes
	}
	if n == 0 {
		return nil
	}
	// The corrupt bytes are evidence of what the disk did, but not worth a failed repair.
	if from == r.from {
		_, _ = r.keep(from, from+n)
	}
	err := r.write(from, r.pending[:n])
	r.pending = r.pending[:copy(r.pending, r.pending[n:])]
	return err
}

// write replaces bytes within one segment, durably.
func (r *repair) write(pos int64, b []byte) error {
	r.file.forget()
	return r.s.overwrite(pos, b, r.cuts)
}
