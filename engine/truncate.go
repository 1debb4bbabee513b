package engine

import (
	"context"
	"errors"
	"fmt"
	"math"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/layout"
	"rmq/internal/disk/evidence"
)

// TruncateTo removes the log from pos on while readers go on. It never removes what is visible. A copy of the bytes
// is kept in broken/ unless the disk is full; their range is zeroed and synced before the next append. Appends after
// pos that wait for their ack fail with ErrIndeterminate.
func (s *Store) TruncateTo(pos int64) error {
	return s.truncate(pos, false)
}

func (s *Store) truncate(pos int64, mustKeep bool) error {
	return s.log.Edit(&s.keeper.mu, nil, func(e *commitlog.Editing) error {
		return s.noteCut(e.Truncate(pos, mustKeep, func() error { return s.keeper.saveState(false) }))
	})
}

// cut removes the bytes after the end that a recovery has found.
func (s *Store) cut(end int64, reason error) error {
	return s.noteCut(s.log.CutAfter(end, end, true, reason, func(to int64) error {
		// Nothing shows whether another broker has acknowledged its torn end. An owner that wants errors decides.
		if !s.o.heals() && s.report.Dropped == nil && s.report.Adopted && s.o.Dropping != nil {
			return s.o.Dropping(Dropped{From: end, To: to, Reason: reason})
		}
		return nil
	}))
}

// noteCut puts the latest truncation into the report, and passes err on.
func (s *Store) noteCut(c commitlog.Cut, err error) error {
	s.noting.Lock()
	defer s.noting.Unlock()
	if c.Bytes > 0 {
		s.report.CutBytes = c.Bytes
		s.report.CutRecords = c.Records
		s.report.CutReason = c.Reason
		s.report.Broken = c.Kept
	}
	return err
}

// edit calls f while the log, checkpoints and the dispatcher pause. The dispatcher then reloads its position.
func (s *Store) edit(f func(*commitlog.Editing) error) error {
	return s.log.Edit(&s.keeper.mu, &s.disp.turn, func(e *commitlog.Editing) error {
		if s.disp.again != nil {
			defer s.disp.again()
		}
		return f(e)
	})
}

// ResetTo makes an empty store begin at pos. Queues whose messages have expired keep their place.
func (s *Store) ResetTo(pos int64) error {
	return s.edit(func(e *commitlog.Editing) error {
		if err := s.expireQueues(); err != nil {
			return err
		}
		if s.Appended() != s.Min() || s.queues.MaxPos() > 0 {
			return fmt.Errorf("reset to %d: the log holds %d to %d, only an empty one can begin elsewhere", pos, s.Min(), s.Appended())
		}
		if err := s.keeper.rewind(pos); err != nil {
			return err
		}
		s.keeper.acked.suspend()
		if err := e.BeginAt(pos); err != nil {
			return err
		}
		s.keeper.saved.Start = pos
		s.keeper.saved.IndexEnd = -1
		return s.keeper.saveState(false)
	})
}

// Restart empties the store of a replica and lets its log continue at pos. It is needed when the leader has already
// removed the bytes that this log needs next. Messages that readers have seen are dropped, as by retention; a copy of
// the others is kept in broken/. Readers may then see the log up to pos. The caller appends nothing meanwhile.
//
// A crash in the middle leaves the beginning of the old log, and a state file that promises none of it.
func (s *Store) Restart(ctx context.Context, pos int64) error {
	return s.edit(func(e *commitlog.Editing) error {
		// A cancellation halfway through would poison the store.
		if err := s.drop(context.WithoutCancel(ctx), e, pos); err != nil {
			return e.Poison("restart at", pos, err)
		}
		return nil
	})
}

// drop does the work of Restart.
func (s *Store) drop(ctx context.Context, e *commitlog.Editing, pos int64) error {
	k := s.keeper
	tail := s.Appended()
	visible := s.Visible()
	e.Empty(pos)

	// First withdraw the promises of the state file, or a start after a crash would take the missing log for damage.
	if err := k.rewind(s.Min()); err != nil {
		return err
	}

	// No reader has seen the part after visible. The new log may lack it, so a copy is kept.
	if tail > visible {
		if err := s.noteCut(s.log.CutAfter(visible, tail, false, errors.New("the log begins elsewhere"), nil)); err != nil {
			return err
		}
	}

	if err := s.o.FS.RemoveAll(s.heal.Sums.Dir()); err != nil {
		return err
	}

	// Expire all entries before the rebuild, so that each queue continues at its end.
	if err := s.queues.DeleteBefore(visible); err != nil && !IsFull(err) {
		return err
	}
	if err := s.rebuildDerived(ctx); err != nil {
		return err
	}
	s.queues.Rebuilt()

	if low := s.Min(); visible > low {
		evidence.DeleteSegment.Record(s.o.Logger, (visible-low-1)/s.o.SegmentBytes+1).Info("segments deleted",
			"from", low, "to", visible, "why", "the log begins elsewhere", "begin", pos)
	}
	k.acked.suspend()
	if err := e.BeginAt(pos); err != nil {
		return err
	}
	k.saved.Start = pos
	k.saved.Dispatched = pos
	k.saved.IndexEnd = -1
	k.last = pos
	return k.saveState(false)
}

// Retract is [Store.TruncateTo] for a log that differs from the one it follows. It also removes records after pos that
// readers have seen, rewinds queues and index, and lowers the limit of SetConfirm to pos, if there is one. It is only
// for the owner of the confirm position. Meanwhile nothing may be appended or confirmed.
//
// The dispatcher pauses until Retract returns. A crash in between leaves the log as it was before, or as it is after.
// The messages may have been acknowledged, so their bytes are always saved in broken/. On a full disk the result is a
// [SpaceError], and the call can be tried again. Other errors are those of TruncateTo; one after the queues were
// changed poisons the store.
func (s *Store) Retract(ctx context.Context, pos int64) error {
	ceiling := s.log.Confirm.Load()
	if err := s.log.Rejection(false); err != nil {
		return err
	}
	// A cancellation halfway through would poison the store.
	if err := s.edit(func(e *commitlog.Editing) error { return s.hide(context.WithoutCancel(ctx), e, pos) }); err != nil {
		return err
	}
	if err := s.truncate(pos, true); err != nil {
		return err
	}
	if ceiling == math.MaxInt64 {
		s.SetConfirm(ceiling)
	}
	return nil
}

// hide removes the records after pos from the view of readers, and from queues and index. The log keeps them.
func (s *Store) hide(ctx context.Context, e *commitlog.Editing, pos int64) error {
	k := s.keeper
	if low := s.Min(); pos < low {
		return fmt.Errorf("retract to %d, the log begins at %d: %w", pos, low, ErrOffsetTooSmall)
	}
	if pos >= s.Visible() {
		return nil
	}
	undo, err := e.Hide(pos)
	if err != nil {
		return fmt.Errorf("retract to %d: %w", pos, err)
	}

	// Rewind the checkpoint first: after a crash in between it must not claim entries that are gone.
	if err := k.rewind(pos); err != nil {
		// Queues and index still have the records. Show them again, or the next try would find nothing to hide.
		undo()
		return err
	}
	err = s.queues.Truncate(ctx, pos)
	if err == nil && s.index != nil {
		err = s.index.Truncate(ctx, pos)
		if IsFull(err) {
			s.o.Logger.Error("index removed, since the disk is full: the next start rebuilds it, "+
				"until then messages before now are not found by key", "err", err)
			k.suspect = true
			err = s.index.Reset(ctx)
		}
		k.saved.IndexEnd = min(k.saved.IndexEnd, s.index.DurableEnd())
		if k.suspect {
			k.saved.IndexEnd = math.MaxInt64
		}
	}
	if err == nil {
		return k.saveState(false)
	}

	// Queues or index may have records that the caller removes now. Only a recovery can find out.
	return e.Poison("retract to", pos, err)
}

// Mend replaces damaged bytes of the log by b, which comes from another copy and which the caller has verified. b
// equals the log wherever that is not damaged. The range must be in one segment, and below the flushed and visible
// positions. Mend saves the old bytes in broken/, and returns when b is on disk. Readers may go on meanwhile, and may
// still see damage.
//
// Errors: [ErrOffsetTooSmall] or [ErrOffsetTooLarge] if the range must not be mended, [FileError] if the old bytes
// cannot be saved or b cannot be written, and [ErrPoisoned] if b cannot be synced.
func (s *Store) Mend(pos int64, b []byte) error {
	l := s.log
	cuts := l.Cuts.Load()
	if err := l.Rejection(false); err != nil {
		return err
	}
	if err := s.beginChange(); err != nil {
		return err
	}
	defer s.endChange()

	end := pos + int64(len(b))
	limit := min(l.Flushed.Load(), l.Visible.Load())
	switch {
	case pos < s.Min():
		return fmt.Errorf("repair at %d, the log begins at %d: %w", pos, s.Min(), ErrOffsetTooSmall)
	case end > limit:
		return fmt.Errorf("repair up to %d, the log is on disk and visible up to %d: %w", end, limit, ErrOffsetTooLarge)
	}
	m := s.files.Acquire(pos)
	if m == nil {
		return ErrOffsetTooSmall
	}
	defer m.Release()
	if end > m.End() {
		return fmt.Errorf("repair %d to %d, the segment ends at %d: %w", pos, end, m.End(), ErrOffsetTooLarge)
	}

	// The damaged bytes are kept first: they are the only evidence of what the disk did.
	l.PruneBroken()
	kept, err := l.CopyAside(layout.BrokenCorrupt, m, pos, end)
	if err != nil {
		return err
	}

	if err := l.Overwrite(pos, b, cuts); err != nil {
		return err
	}
	s.o.Logger.Warn("log repaired from another copy",
		"path", m.Path(), "from", pos, "to", end, "kept", kept)
	return nil
}
