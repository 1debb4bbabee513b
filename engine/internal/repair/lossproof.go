package repair

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/queue"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

// A copy in which a repair finds no sound frame counts as follows:
//
//	it is unreachable, or cannot read any of its log    unknown, until an operator gives the records up
//	a few pages give I/O errors, and others can be read unknown for evidence.Patience, then gone
//	it returns nothing but zeros, wherever it is read   the same
//	its bytes are corrupt in each of several surveys    gone

var (
	errNoCopy = errors.New("no replica has an intact copy")
	// errDoubt marks the failures that count as a loss once they have lasted for evidence.Patience.
	errDoubt = errors.New("its disk may recover")
)

// doubt measures for how long every attempt has ended at bad pages or zeros.
type doubt struct{ since time.Time }

// note takes the result of an attempt. A wait for an unreachable replica does not count.
func (d *doubt) note(err error) {
	switch {
	case errors.Is(err, disk.ErrUnsteady): // a replica has filled its own copy meanwhile
	case !errors.Is(err, errDoubt) && !isBadSector(err):
		d.since = time.Time{}
	case d.since.IsZero():
		d.since = time.Now()
	}
}

func (d *doubt) hasLasted() bool {
	return !d.since.IsZero() && time.Since(d.since) >= evidence.Patience
}

// isBadSector reports whether a repair has ended at an I/O error of this node, with no replica left to wait for.
func isBadSector(err error) bool {
	return errors.Is(err, vfs.ErrIO) && !errors.Is(err, disk.ErrRepairing)
}

// loss is the extent of the frames that no copy has.
type loss struct {
	to    int64
	after []byte // the sound frame at to, or nil
}

// survey reads all copies again for a frame at pos that the repair has not found. Pass the error to [evidence.Of].
func (r *repair) survey(pos int64) (loss, error) {
	lost := loss{to: r.to}
	var unknown error
	// At the end of the log the caller truncates if a replica is unreachable, so this node's reads must be repeated anyway.
	for round := 0; round < evidence.Reads && (unknown == nil || !r.mayFill); round++ {
		if round > 0 {
			r.readAgain()
			r.compareHistories()
			if _, _, ok := r.findOriginal(pos); ok {
				return lost, nil
			}
		}
		r.narrow(&lost, pos)
		r.unreadable = cmp.Or(r.unreadable, r.file.Unreadable(pos, lost.to))
		r.ownUnknown = cmp.Or(r.ownUnknown, r.ownDoubt(pos))
		unknown = cmp.Or(unknown, r.waitsFor(pos, lost.to), r.ownUnknown)
	}
	return lost, cmp.Or(unknown, evidence.Proven(errNoCopy))
}

// surveyRun returns how far from pos on no copy has an original frame. A replica that has filled a large hole has many
// fillers in a row, and a survey of each would take thousands of round trips.
func (r *repair) surveyRun(pos int64) int64 {
	to := r.to
	for range evidence.Reads {
		r.readAgain()
		for _, src := range r.everyCopy() {
			for at, ok := src.NextSound(pos, to, r.limit); ok; at, ok = src.NextSound(at, to, r.limit) {
				if f, err := src.FrameAt(at, r.limit); err == nil && r.h.log.IsFilled(f.B, at) {
					at = f.End
				} else {
					to = at
				}
			}
		}
		if to == pos || cmp.Or(r.file.Unreadable(pos, to), r.ownDoubt(pos), r.waitsFor(pos, to)) != nil {
			return pos
		}
	}
	return to
}

// everyCopy returns this node's file and all sources.
func (r *repair) everyCopy() []*donor {
	return append([]*donor{{Scanner: r.file, shared: r.limit}}, r.sources...)
}

// readAgain drops all bytes that were read from the copies.
func (r *repair) readAgain() {
	for _, src := range r.everyCopy() {
		src.Forget()
		src.SawData = false
	}
}

// narrow ends a loss that begins at pos at the next frame that any copy has.
func (r *repair) narrow(lost *loss, pos int64) {
	from := max(r.file.AfterCorrupt(pos, r.limit), pos+r.h.log.MinFrameBytes())
	for _, src := range r.everyCopy() {
		if at, ok := src.NextSound(from, min(lost.to+1, src.shared), r.limit); ok {
			f, _ := src.FrameAt(at, r.limit) // NextSound has seen it
			*lost = loss{at, bytes.Clone(f.B)}
		}
	}
}

// ownDoubt returns the reason for which this node's disk may still have the frame at pos, or nil.
func (r *repair) ownDoubt(pos int64) error {
	works := r.works(r.file, pos)
	switch {
	case r.file.Err != nil:
		return r.file.Err
	case r.giveUp:
	case r.unreadable != nil:
		// A bad sector keeps the sound copies of its neighbours from being written, so a node with replicas gives it up.
		if !r.lasted || !works || r.to-r.from > MaxReplicaRead || !r.h.Replicated() {
			return r.unreadable
		}
	case !works && !r.lasted && !r.filesMissing:
		return fmt.Errorf("%w: this node reads only zeros, and %w", disk.ErrRepairing, errDoubt)
	}
	return nil
}

// waitsFor returns the reason for which another copy may still have frames in [from, to), or nil.
func (r *repair) waitsFor(from, to int64) error {
	if r.giveUp {
		return nil
	}
	var away, doubted error
	if r.h.o.Unreachable != nil {
		away = r.h.o.Unreachable(from)
	}
	for _, src := range r.sources[ownSources:] {
		works := src.archive || r.works(src.Scanner, from)
		switch bad := src.cannotRead(from, to); {
		case src.Err != nil:
			away = src.Err
		case len(src.badPages) > 0 && !works:
			away = fmt.Errorf("%s: %w", src.Name, src.BadPage)
		case r.lasted:
		case bad:
			doubted = fmt.Errorf("%s: %w, and %w", src.Name, src.BadPage, errDoubt)
		case src.hasLog && !works:
			doubted = fmt.Errorf("%s reads only zeros, and %w", src.Name, errDoubt)
		}
	}
	if err := cmp.Or(away, doubted); err != nil {
		return fmt.Errorf("%w: %w", disk.ErrRepairing, err)
	}
	return nil
}

// works reports whether a copy returns data before pos or after the hole.
func (r *repair) works(c *frame.Scanner, pos int64) bool {
	return c.ShowsData(r.h.log.First(), pos) || c.ShowsData(r.to, r.to)
}

// steadyCopies is [Hole.Copies]. A filler drops the records that the result lacks, so it needs the proof of a loss too.
func (r *repair) steadyCopies(pos int64, n int) ([][]byte, error) {
	all := r.copies(pos, n, false)
	for range evidence.Reads - 1 {
		r.readAgain()
		if !slices.EqualFunc(all, r.copies(pos, n, false), bytes.Equal) {
			return nil, fmt.Errorf("%w: %w", disk.ErrRepairing, disk.ErrUnsteady)
		}
	}
	r.unreadable = cmp.Or(r.unreadable, r.file.Unreadable(pos, pos+int64(n)))
	return all, cmp.Or(r.waitsFor(pos, pos+int64(n)), r.ownDoubt(pos))
}

// recordOutcome looks for the record of a slot at pos in verified frames. It is gone only if they have other content.
func (h *Healer) recordOutcome(slot queue.Slot, pos int64) evidence.Outcome {
	file := h.log.FileCopy()
	limit := h.log.Written.Load()
	outcome := evidence.Gone
	begin := h.frameBefore(file, pos, limit)
	_, err := file.EachFrame(begin, pos+1, limit, func(at int64, f frame.Sound) {
		h.log.EachRecord(f.B, at, func(_ []byte, rec *message.Record) {
			if rec.PhysicalOffset == pos && !rec.IsFiller() && slot.Check(rec) == nil && pos+int64(rec.Size) <= h.log.Visible.Load() {
				outcome = evidence.Here
			}
		})
	})
	switch {
	case errors.Is(err, message.ErrShort), errors.Is(err, disk.ErrOffsetTooSmall):
		return evidence.Gone // pos is outside the log
	case err != nil:
		return evidence.Unknown
	case outcome == evidence.Gone:
		h.measureLoss(begin, pos)
	}
	return outcome
}

// UnlessUnsteady returns err, the failure of a read after a repair, if the record is gone. Readers skip it then.
func (h *Healer) UnlessUnsteady(err error, slot queue.Slot, pos int64) error {
	if h.o.Replicas == nil || !IsSuspect(err) || h.recordOutcome(slot, pos) == evidence.Gone {
		return err
	}
	return fmt.Errorf("%s at %d: %w: %w", h.log.SegmentPath(pos), pos, disk.ErrRepairing, disk.ErrUnsteady)
}

// IsSuspect reports whether corruption can explain the error of a read.
func IsSuspect(err error) bool {
	return err != nil && (errors.Is(err, disk.ErrNotFound) || disk.IsDamage(err) || disk.IsUnreadable(err))
}
