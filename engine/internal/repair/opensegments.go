package repair

import (
	"context"
	"fmt"
	"time"

	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/run"
)

// Other programs can delete, move, replace or truncate a segment while it is open.

const (
	watchPeriod = time.Second
	watchBatch  = 100 // older segments that are checked in one period
)

// watchSegments checks the segments that get appends in each period, and the others in turn.
func (h *Healer) watchSegments(ctx context.Context) error {
	next := int64(0)
	for range run.Ticks(ctx, watchPeriod) {
		if h.log.Poisoned() {
			break
		}
		newest := h.log.Written.Load() - 1
		h.RestoreNames(newest)
		if next < h.log.Min() || h.log.SegmentEnd(next) > newest {
			next = h.log.Min()
		}
		for i := 0; i < watchBatch && h.log.SegmentEnd(next) <= newest && ctx.Err() == nil; i++ {
			h.checkSegment(next)
			next = h.log.SegmentEnd(next)
		}
	}
	return nil
}

// RestoreNames checks the segments from pos on.
func (h *Healer) RestoreNames(pos int64) {
	for m := h.log.Files.Find(max(pos, h.log.Min())); m != nil; m = h.log.Files.Find(m.End()) {
		h.checkSegment(m.Start())
	}
}

// checkSegment is restoreSegment with its failure logged.
func (h *Healer) checkSegment(pos int64) {
	if err := h.restoreSegment(pos); err != nil && h.logged.Due(h.log.SegmentPath(pos)) {
		h.o.Logger.Error("a segment is missing from its directory or short: the next start lacks its messages", "err", err)
	}
}

// restoreSegment gives the segment at pos its length and its name back.
func (h *Healer) restoreSegment(pos int64) error {
	m := h.log.Files.Acquire(pos)
	if m == nil {
		return nil
	}
	defer m.Release()
	if err := h.restoreSize(m); err != nil {
		return err
	}
	return h.restoreName(m)
}

// RestoreSize gives the open segment at pos its length back, if it was truncated, and has its records repaired.
func (h *Healer) RestoreSize(pos int64) error {
	m := h.log.Files.Acquire(pos)
	if m == nil {
		return nil
	}
	defer m.Release()
	return h.restoreSize(m)
}

func (h *Healer) restoreSize(m *mappedfile.MappedFile) error {
	info, err := m.File().Stat()
	if err != nil || info.Size() == h.o.SegmentBytes {
		return err
	}
	h.o.Logger.Warn("a segment has the wrong length: it is restored",
		"path", m.Path(), "bytes", info.Size(), "want", h.o.SegmentBytes)
	if err := m.File().Truncate(h.o.SegmentBytes); err != nil {
		return err
	}

	// The segment now looks new, and would hold up retention. It is no younger than the next one with records.
	written := h.log.Written.Load()
	if next, err := h.o.FS.Stat(h.log.SegmentPath(m.End())); err == nil && m.End() < written {
		_ = h.o.FS.Chtimes(m.Path(), next.ModTime()) // the segment is only kept longer
	}
	// The length does not show where the hole begins, because a later write extends the file.
	if from, to := max(m.Start(), h.log.First()), min(m.End(), written); from < to && h.o.Replicas != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.add(from, to)
	}
	return nil
}

// restoreName writes m to its path again, if its file was deleted or replaced.
func (h *Healer) restoreName(m *mappedfile.MappedFile) error {
	if !m.Detached() {
		return nil
	}
	if current, err := h.log.Reattach(m, h.o.Checkpoints); !current {
		return nil
	} else if err != nil {
		return fmt.Errorf("%s was deleted or replaced, and cannot be written again: %w", m.Path(), err)
	}
	h.Repairs.Add(1)
	h.o.Logger.Warn("a segment was deleted or replaced while in use, and is written again: no message is lost",
		"path", m.Path(), "fix", "to free disk space, lower fileReservedTime and run 'mqadmin deleteExpiredCommitLog'")
	return nil
}
