package repair

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

// WalkSound is a walk that verifies, repairs what it finds corrupt, and does not visit fillers.
func (h *Healer) WalkSound(
	ctx context.Context,
	r *commitlog.Reader,
	pos, end int64,
	visit func(pos int64, rec *message.Record) bool,
) (int64, error) {
	visitReal := func(at int64, rec *message.Record) bool {
		return rec.IsFiller() || visit(at, rec)
	}
	for repaired := int64(-1); ; {
		at, err := r.Walk(pos, end, true, visitReal)
		if err != nil && at == repaired {
			if next, ok := h.afterFiller(at, end); ok {
				pos = next
				continue
			}
		}
		if err == nil || at == repaired || errors.Is(err, disk.ErrOffsetTooSmall) {
			return at, err
		}
		// A read of the walk covers more than the frame at which it has stopped.
		n := 1
		if errors.As(err, new(*mappedfile.FileError)) {
			n = int(min(end-at, frame.MaxRead))
		}
		soon, cancel := context.WithTimeout(ctx, readerPatience)
		err = h.Repair(soon, at, n)
		cancel()
		if err != nil {
			return at, err
		}
		r.Forget()
		pos, repaired = at, at
	}
}

// afterFiller returns where a walk goes on that was to begin at pos, inside a sound frame: a record began there before
// fillers replaced it. It returns false if pos is inside a message.
func (h *Healer) afterFiller(pos, end int64) (next int64, ok bool) {
	c := h.log.FileCopy()
	for at := h.frameBefore(c, pos, end); at < pos; at = next {
		f, err := c.FrameAt(at, end)
		if err != nil {
			break
		}
		if next = f.End; next <= pos {
			continue
		}

		ok = true
		h.log.EachRecord(f.B, at, func(b []byte, rec *message.Record) {
			if from := rec.PhysicalOffset; from > pos {
				next = min(next, from)
			} else if from+int64(len(b)) > pos && !rec.IsFiller() {
				ok = false
			}
		})
		return next, ok
	}
	return 0, false
}

// WalkReadable is WalkSound that also passes over bad sectors of which no replica has the records. The healer has named
// them, and one such page must not stop every scan. mayPass, unless it is nil, decides for each of them.
func (h *Healer) WalkReadable(
	ctx context.Context,
	r *commitlog.Reader,
	pos, end int64,
	mayPass func(from, to int64) bool,
	visit func(pos int64, rec *message.Record) bool,
) (int64, error) {
	for {
		at, err := h.WalkSound(ctx, r, pos, end, visit)
		if !disk.IsDamage(err) || !errors.Is(err, vfs.ErrIO) {
			return at, err
		}

		// The walk reads ahead, so it has stopped before the sector. This copy reads around it.
		file := h.log.FileCopy()
		for pos = at; pos < end; {
			frame, bad := file.FrameAt(pos, end)
			if bad != nil {
				break
			}
			goOn := true
			h.log.EachRecord(frame.B, pos, func(_ []byte, rec *message.Record) {
				goOn = goOn && (rec.IsFiller() || visit(rec.PhysicalOffset, rec))
			})
			if !goOn {
				return pos, nil
			}
			pos = frame.End
		}
		if pos >= end {
			return pos, nil
		}
		next := file.Resume(pos, end)
		if file.Err != nil || next-pos > MaxReplicaRead || !h.log.FileCopy().ShowsData(h.log.First(), next) {
			return pos, err // more than a few sectors: the disk may come back
		}
		if mayPass != nil && !mayPass(pos, next) {
			return pos, fmt.Errorf("%w: %w", disk.ErrRepairing, err)
		}
		pos = next
	}
}

// MayLeaveOut reports whether an export goes on without [from, to), which the disk cannot read.
func (h *Healer) MayLeaveOut(from, to int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	since, known := h.unexported[from]
	if !known {
		maps.DeleteFunc(h.unexported, func(pos int64, _ time.Time) bool { return pos < h.log.Min() })
		h.unexported[from] = time.Now()
	}
	if !known || time.Since(since) < evidence.Patience {
		return false
	}
	evidence.LeaveOut.Record(h.o.Logger, 1).Error("corruption: the archive lacks the records of a bad sector",
		"path", h.log.SegmentPath(from), "from", from, "to", to, "since", since)
	return true
}
