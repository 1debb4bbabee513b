package repair

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

// repair is one attempt to close one hole of the log: the bytes from a corrupt frame up to the next sound one.
//
//	... sound | corrupt ... corrupt | sound ...
//	          from                  to
//
// It takes each frame from the first copy that has it. What no copy has is lost, with the proof of [repair.survey].
type repair struct {
	h        *Healer
	from, to int64
	limit    int64 // no frame ends after it
	cause    error // why the frame at from is corrupt
	cuts     int64 // of the log, when the hole was found
	mayFill  bool  // records that no copy has are replaced by fillers
	giveUp   bool  // also if a replica does not answer, or the disk cannot be read
	// unreadable is an I/O error inside the hole. Such bytes are not given up unasked: the next read may succeed.
	unreadable error
	// ownUnknown is the reason for which a survey could not rule out that this node has the records.
	ownUnknown   error
	lasted       bool // bad pages and zeros have lasted for evidence.Patience
	filesMissing bool // this node's zeros are those of segments that the start has created

	file    *frame.Scanner
	sources []*donor
	pending []byte // sound frames that are not written yet
	reached int64  // the hole is closed up to here
	goneTo  int64  // no copy has an original frame between the last survey and here
}

// run closes the hole. Frames that it has found stay repaired after an error.
func (r *repair) run(ctx context.Context) error {
	r.unreadable = r.file.Unreadable(r.from, r.to)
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
			r.h.repaired(begun, at, used, r.cause)
		}
		filled = false
		begun, r.reached = at, at
		return nil
	}

	for at < r.to && ctx.Err() == nil {
		f, name, ok := r.findOriginal(at)
		if !ok {
			f, name, ok = r.findStandIn(at, evidence.Unknown)
		}
		var lost loss
		if !ok {
			var err error
			lost, err = r.survey(at)
			switch evidence.Of(err) {
			case evidence.Here:
				continue
			case evidence.Unknown:
				return cmp.Or(finish(), err)
			case evidence.Gone:
				if f, name, ok = r.findStandIn(at, evidence.Gone); ok && f.End < r.to {
					r.goneTo = r.surveyRun(f.End)
				}
			}
		}
		if !ok {
			if err := finish(); err != nil {
				return err
			}
			if err := r.fill(at, lost, before); err != nil {
				return err
			}
			at = lost.to
			begun, r.reached = at, at
			before = nil
			continue
		}

		used = name
		filled = filled || r.h.log.IsFilled(f.B, at)
		r.pending = append(r.pending, f.B...)
		if !f.Blank {
			before = append(before[:0], f.B...)
		}
		// The rest of a blank is not written, so the pending bytes end with its head.
		if err := r.flush(at+int64(len(f.B)), f.Blank || f.End == r.h.log.SegmentEnd(at)); err != nil {
			return err
		}
		at = f.End
	}
	return errors.Join(finish(), context.Cause(ctx))
}

// findOriginal returns a sound frame for the position, and the name of the copy that has it. It passes over the blanks
// and fillers of replicas: they may stand for records that the replica has lost, and that another copy has.
func (r *repair) findOriginal(pos int64) (frame.Sound, string, bool) {
	for i, src := range r.sources {
		if f, ok := r.take(src, pos); ok && (i < ownSources || !f.Blank && !r.h.log.IsFilled(f.B, pos)) {
			return f, src.Name, true
		}
	}
	f, ok := r.merge(pos, false)
	if !ok {
		f, ok = r.merge(pos, true)
	}
	return f, "parts of several copies", ok
}

// findStandIn returns the blank or the filler that a replica has at pos, if outcome allows to take it.
func (r *repair) findStandIn(pos int64, outcome evidence.Outcome) (frame.Sound, string, bool) {
	for _, src := range r.sources[ownSources:] {
		f, ok := r.take(src, pos)
		if !ok || f.End > r.to {
			continue
		}
		f.B = bytes.Clone(f.B)
		gone := outcome == evidence.Gone || f.End <= r.goneTo
		if gone || f.Blank && r.waitsFor(pos, pos+frame.BlankBytes) == nil && !src.BlankMayHide(pos, r.limit) {
			return f, src.Name, true
		}
	}
	return frame.Sound{}, "", false
}

// take returns the frame that src has at pos, if it is sound and of our history.
func (r *repair) take(src *donor, pos int64) (frame.Sound, bool) {
	if r.endIsGone(src, pos) {
		return frame.Sound{}, false
	}
	f, err := src.FrameAt(pos, r.limit)
	return f, err == nil && (f.End <= src.shared || r.resembles(f, pos))
}

// endIsGone reports whether the record that src has at pos passes its checks only because a bad or wrong page has taken
// its checksum. During a start nothing else knows that it must have one.
func (r *repair) endIsGone(src *donor, pos int64) bool {
	f, err := src.FrameAt(pos, r.limit)
	if err != nil || f.Blank || r.h.log.Units != nil || src.Rec.HasChecksum() {
		return false
	}
	return frame.Torn(&src.Rec) && f.End%disk.PageBytes == 0 || r.h.LostChecksum(src.Scanner, pos, &src.Rec)
}

// identityBytes at the start of a frame have its position, and the time or term of its origin.
const identityBytes = 64

// resembles reports whether our corrupt bytes at pos can only be those of f. Two frames of different histories differ
// both in their header and after it.
func (r *repair) resembles(f frame.Sound, pos int64) bool {
	own := r.file.Bytes(pos, len(f.B), r.limit)
	if len(own) < len(f.B) {
		return false
	}
	own = own[:len(f.B)]
	if len(own) > identityBytes {
		return bytes.Equal(own[:identityBytes], f.B[:identityBytes]) || bytes.Equal(own[identityBytes:], f.B[identityBytes:])
	}
	wrong := 0
	for i := range own {
		if own[i] != f.B[i] {
			wrong++
		}
	}
	return wrong <= 1
}

// copies returns the n bytes at pos of our file and of each replica with the same history, or with any.
func (r *repair) copies(pos int64, n int, anyHistory bool) (all [][]byte) {
	add := func(c *frame.Scanner) {
		if b := c.Bytes(pos, n, r.limit); len(b) >= n {
			all = append(all, bytes.Clone(b[:n]))
		}
	}
	add(r.file)
	for _, src := range r.sources[ownSources:] {
		if anyHistory || pos+int64(n) <= src.shared {
			add(src.Scanner)
		}
	}
	return all
}

// merge builds the frame at pos from copies that are all corrupt, at different places. No later frame vouches for the
// history of the last one, so with anyHistory it takes all copies, and requires the result to resemble our own bytes.
func (r *repair) merge(pos int64, anyHistory bool) (f frame.Sound, ok bool) {
	l := r.h.log
	room := min(r.to, l.SegmentEnd(pos)) - pos
	if anyHistory {
		room = min(r.limit, l.SegmentEnd(pos)) - pos
	}
	sound := func(b []byte) bool {
		var err error
		f, _, err = l.ParseSound(b, pos, &r.file.Rec)
		if err != nil || f.Blank || l.IsFilled(f.B, pos) {
			return false
		}
		covered := l.Units != nil || r.file.Rec.HasChecksum()
		if anyHistory {
			return covered && r.resembles(f, pos)
		}
		// Without a checksum, a mix may just be a copy whose end a wrong page has replaced.
		return covered || !frame.Torn(&r.file.Rec) && !r.h.LostChecksum(r.file, pos, &r.file.Rec)
	}
	// Each copy has its own idea of the length.
	tried := map[int]bool{}
	for _, head := range r.copies(pos, int(min(room, frame.BlankBytes)), anyHistory) {
		n := message.RecordSize(head)
		if n < frame.BlankBytes || message.IsBlank(head) || int64(n) > min(room, maxMergeBytes) || tried[n] {
			continue
		}
		tried[n] = true
		if combine(r.copies(pos, n, anyHistory), sound) {
			return f, true
		}
	}
	return frame.Sound{}, false
}

// fill replaces the records from pos on, which a survey has proven gone, by fillers. before is the frame before pos, if
// that was repaired.
func (r *repair) fill(pos int64, gone loss, before []byte) error {
	h, l := r.h, r.h.log
	filler, can := l.Framing.(frame.Filler)
	if !r.mayFill || !can {
		return errNoCopy
	}

	to, after := gone.to, gone.after
	if message.IsBlank(after) {
		after = nil
		if f, err := r.file.FrameAt(l.SegmentEnd(to), r.limit); err == nil && !f.Blank {
			after = bytes.Clone(f.B)
		}
	}
	if before == nil {
		before = r.frameEndingAt(pos)
	}
	lost := h.describeLoss(r.file, pos, to)
	kept, err := r.h.log.KeepCorrupt(pos, to)
	if err != nil && !mappedfile.IsFull(err) && r.unreadable == nil {
		return err
	}
	err = filler.Fill(frame.Hole{
		From:         pos,
		To:           to,
		SegmentBytes: l.SegmentBytes,
		Before:       before,
		After:        after,
		Copies:       r.steadyCopies,
		Write:        r.write,
	})
	if err != nil {
		return err
	}
	h.noteFilled(pos)
	r.report(pos, to, true, lost, kept)
	return nil
}

// report names the losses in [from, to), which is sound again: the ranges between its messages that have fillers. If
// this node has filled the range, a blank may stand for lost records too.
func (r *repair) report(from, to int64, filledHere bool, messages, kept []string) {
	var lost, named bool
	begin := from
	closeAt := func(end int64) {
		if lost {
			r.h.lost(begin, end, messages, kept, r.cause)
		}
		named = named || lost
		lost = false
	}
	_, err := r.file.EachFrame(from, to, r.limit, func(at int64, f frame.Sound) {
		records := 0
		r.h.log.EachRecord(f.B, at, func(b []byte, rec *message.Record) {
			records++
			if rec.IsFiller() {
				lost = true
				return
			}
			closeAt(rec.PhysicalOffset)
			begin = rec.PhysicalOffset + int64(len(b))
		})
		lost = lost || filledHere && records == 0
	})
	lost = lost || err != nil
	closeAt(to)
	if !named {
		r.h.repaired(from, to, "parts of several copies", r.cause)
	}
}

// frameEndingAt returns the last frame before pos that is not a blank, or nil.
func (r *repair) frameEndingAt(pos int64) (last []byte) {
	first := r.h.log.First()
	for window := int64(1); last == nil && pos-window/16 > first && window < 2*r.h.o.SegmentBytes; window *= 16 {
		begin := r.file.FrameBefore(max(pos-window, first), first, r.limit)
		_, _ = r.file.EachFrame(begin, pos, r.limit, func(_ int64, f frame.Sound) {
			if !f.Blank {
				last = append(last[:0], f.B...)
			}
		})
	}
	return last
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
		n -= end % disk.PageBytes
	}
	if n == 0 {
		return nil
	}
	// The corrupt bytes are evidence of what the disk did, but not worth a failed repair.
	if from == r.from && r.unreadable == nil {
		_, _ = r.h.log.KeepCorrupt(from, from+n)
	}
	err := r.write(from, r.pending[:n])
	r.pending = r.pending[:copy(r.pending, r.pending[n:])]
	return err
}

// write replaces bytes within one segment, durably.
func (r *repair) write(pos int64, b []byte) error {
	r.file.Forget()
	return r.h.log.Overwrite(pos, b, r.cuts)
}

// maxNamed bounds the messages that the log line about a loss names.
const maxNamed = 8

// describeLoss names the messages in [from, to) of c, as far as their corrupt bytes allow.
func (h *Healer) describeLoss(c *frame.Scanner, from, to int64) (names []string) {
	b := c.Bytes(from, int(min(to-from, MaxReplicaRead)), to)
	var rec message.Record
	for i := 0; i < len(b) && len(names) < maxNamed; i++ {
		if !message.IsRecord(b[i:]) || message.ParseRecord(b[i:], &rec) != nil || rec.PhysicalOffset != from+int64(i) {
			continue
		}
		if h.log.CheckRecord(b[i:i+int(rec.Size)], rec.PhysicalOffset, &rec) != nil || h.log.Units == nil {
			names = append(names, fmt.Sprintf("%q/%d@%d", rec.Topic, rec.QueueID, rec.QueueOffset))
		}
	}
	return names
}
