package repair

import (
	"cmp"
	"context"
	"slices"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/internal/base/run"
	"rmq/message"
)

// A filler is not final. A replica may come back, get its file from a backup, or read again what it could not. So the
// store requests filled ranges again: soon after the loss with growing pauses, and in each cycle of the scrubber.

const (
	firstRefetch = 5 * time.Second
	lastRefetch  = time.Hour // the longest pause; then the scrubber takes over
)

// Refetch requests the recent losses again.
func (h *Healer) Refetch(ctx context.Context) (err error) {
	h.mu.Lock()
	filled := slices.Clone(h.filled)
	h.mu.Unlock()
	for _, pos := range filled {
		_, failed := h.refetch(ctx, pos)
		err = cmp.Or(err, failed)
	}
	return err
}

// noteFilled schedules requests for the frames that were filled from pos on.
func (h *Healer) noteFilled(pos int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.filled) < maxRepairJobs {
		h.filled = append(h.filled, pos)
	}
	run.Wake(h.newLoss)
}

// runRefetch requests the recent losses again, until ctx ends.
func (h *Healer) runRefetch(ctx context.Context) error {
	var pause time.Duration
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-h.newLoss:
			pause = firstRefetch
		case <-due:
			_ = h.Refetch(ctx) // the next round tries again
			pause *= 2
		}
		due = time.After(pause)

		h.mu.Lock()
		if pause > lastRefetch && len(h.newLoss) == 0 {
			h.filled = nil
			due = nil
		}
		h.mu.Unlock()
	}
}

// refetch replaces the run of filled frames and blanks at from by the originals, as far as another copy has them. It
// returns the end of the run. After an error a copy may have more.
func (h *Healer) refetch(ctx context.Context, from int64) (int64, error) {
	l := h.log
	if err := h.takeTurn(ctx); err != nil {
		return from, err
	}
	defer h.endTurn()
	r := &refetch{repair: repair{h: h, from: from, cuts: l.Cuts.Load(), limit: h.log.Dispatched.Load(), file: h.log.FileCopy()}}
	if !r.measure() || h.o.Replicas == nil || !h.Replicated() && from >= h.archiveEnd() {
		return r.to, nil
	}
	// Reads from the tail cache are not verified, so they would return the fillers in place of the records.
	if r.to > l.Chunks.Start() {
		return r.to, disk.ErrRepairing
	}

	r.findSources(ctx)
	err := r.restore(ctx)
	if r.withheld > 0 && h.logged.Due("withheld") {
		h.o.Logger.Warn("another node has lost messages whose queue offsets are no longer theirs",
			"from", from, "to", r.to, "fix", "read them there with 'mqadmin store dump', and send them again")
	}
	if r.restored > 0 {
		h.Repairs.Add(1)
		h.RepairedBytes.Add(r.restored)
		h.o.Logger.Warn("lost messages are restored from another copy",
			"path", h.log.SegmentPath(from), "from", from, "to", r.to, "bytes", r.restored, "source", r.source,
			"fix", "move consumer groups that have skipped them back with 'mqadmin resetOffsetByTime'")
	}
	return r.to, cmp.Or(err, r.waitsFor(from, r.to))
}

// refetch is a repair whose hole has been filled.
type refetch struct {
	repair
	restored int64  // bytes
	source   string // of the last of them
	withheld int    // records that cannot get their queue offsets back
}

// measure sets r.to to the end of the run, and reports whether the run may replace any record.
func (r *refetch) measure() (found bool) {
	l := r.h.log
	for r.to = r.from; r.to < r.limit; {
		f, err := r.file.FrameAt(r.to, r.limit)
		if err != nil && l.Units != nil {
			return false // only a whole run is replaced
		}
		if err != nil || !f.Blank && !l.IsFilled(f.B, r.to) {
			break
		}
		found = found || !f.Blank || l.Units == nil && r.file.BlankMayHide(r.to, r.limit)
		r.to = f.End
	}
	if found && l.Units != nil {
		return !l.IsFilled(r.frameEndingAt(r.from), r.from)
	}
	return found
}

// restore writes the originals over the run. An interruption leaves corruption, which is repaired like any other.
func (r *refetch) restore(ctx context.Context) error {
	// The bounds and numbers of filled units may be made up, so they fit only each other.
	for at := r.from; r.h.log.Units != nil && at < r.to; {
		f, ok := r.original(at)
		if !ok {
			return nil
		}
		at = f.End
	}

	done := r.from // the run is rewritten up to here
	for at := r.from; at < r.to && ctx.Err() == nil; {
		f, ok := r.original(at)
		if !ok {
			at = r.nextCandidate(at)
			continue
		}
		if at > done {
			if err := r.fillGap(done, at); err != nil {
				return err
			}
		}
		if err := r.put(ctx, f, at); err != nil {
			return err
		}
		at, done = f.End, f.End
	}
	if done == r.from {
		return nil
	}
	return r.fillGap(done, r.to)
}

// put adds the original frame at pos to the pending bytes. Its queue entries come first: they are harmless without it.
func (r *refetch) put(ctx context.Context, f frame.Sound, pos int64) (err error) {
	l := r.h.log
	l.EachRecord(f.B, pos, func(_ []byte, rec *message.Record) {
		err = cmp.Or(err, r.h.queues.RestoreEntry(ctx, rec))
	})
	if err != nil {
		return err
	}
	r.pending = append(r.pending, f.B...)
	r.restored += int64(len(f.B))
	return r.flush(pos+int64(len(f.B)), f.Blank || f.End == l.SegmentEnd(pos))
}

// fillGap writes the pending bytes, which end at from, and new fillers from there up to to.
func (r *refetch) fillGap(from, to int64) error {
	l := r.h.log
	filler, can := l.Framing.(frame.Filler)
	if from < to && (!can || l.Units != nil) {
		r.restored = 0
		return disk.ErrRepairing // a replica has gone away meanwhile
	}
	if err := r.flush(from, true); err != nil || from == to {
		return err
	}
	return filler.Fill(frame.Hole{From: from, To: to, SegmentBytes: l.SegmentBytes, Before: r.frameEndingAt(from), Write: r.write})
}

// original returns the frame that was lost at pos, if a replica has it and its records can get their offsets back.
func (r *refetch) original(pos int64) (frame.Sound, bool) {
	l := r.h.log
	for _, src := range r.sources[ownSources:] {
		f, err := src.FrameAt(pos, r.limit)
		if err != nil || f.End > min(src.shared, r.to) || f.Blank && l.Units == nil || l.IsFilled(f.B, pos) {
			continue
		}
		before := r.withheld
		l.EachRecord(f.B, pos, func(_ []byte, rec *message.Record) {
			if _, _, err := r.h.queues.SlotOf(rec); err != nil {
				r.withheld++
			}
		})
		r.source = src.Name
		return f, r.withheld == before
	}
	return frame.Sound{}, false
}

// nextCandidate returns the first position after pos at which any replica has a sound frame, or r.to.
func (r *refetch) nextCandidate(pos int64) int64 {
	next := r.to
	for _, src := range r.sources[ownSources:] {
		from := src.AfterCorrupt(pos, r.limit)
		if f, err := src.FrameAt(pos, r.limit); err == nil {
			from = f.End
		}
		if at, ok := src.NextSound(from, min(next, src.shared), r.limit); ok {
			next = at
		}
	}
	return next
}
