package engine

import (
	"context"
	"fmt"
	"math"

	"rmq/message"
)

// Retract is [Store.TruncateTo] for a log that differs from the one it follows. It also removes records after pos that
// readers have seen, rewinds queues and index, and lowers the limit of SetConfirm to pos, if there is one. It is only
// for the owner of the confirm position. Meanwhile nothing may be appended or confirmed.
//
// The dispatcher pauses until Retract returns. A crash in between leaves the log as it was before, or as it is after.
// The messages may have been acknowledged, so their bytes are always saved in broken/. On a full disk the result is a
// [SpaceError], and the call can be tried again. Other errors are those of TruncateTo; one after the queues were
// changed poisons the store.
func (s *Store) Retract(ctx context.Context, pos int64) error {
	ceiling := s.log.confirm.Load()
	if err := s.hide(ctx, pos); err != nil {
		return err
	}
	if err := s.truncate(pos, s.keepAside); err != nil {
		return err
	}
	if ceiling == math.MaxInt64 {
		s.SetConfirm(ceiling)
	}
	return nil
}

// hide removes the records after pos from the view of readers, and from queues and index. The log keeps them.
func (s *Store) hide(ctx context.Context, pos int64) error {
	l, k := s.log, s.keeper
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	l.syncing.Lock() // a sync that ended meanwhile would make the records visible again
	defer l.syncing.Unlock()
	s.disp.turn.Lock()
	defer s.disp.turn.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	if err := l.refusal(); err != nil {
		return err
	}
	if low := s.Min(); pos < low {
		return fmt.Errorf("retract to %d, the log begins at %d: %w", pos, low, ErrOffsetTooSmall)
	}
	if pos >= l.visible.Load() {
		return nil
	}
	if err := l.beginsAt(pos, l.dispatched.Load()); err != nil {
		return fmt.Errorf("retract to %d: %w", pos, err)
	}

	// A cancellation halfway through would poison the store.
	ctx = context.WithoutCancel(ctx)

	ceiling := l.confirm.Load()
	dispatched := l.dispatched.Load()
	visible := l.visible.Load()

	// The log keeps the bytes, so publishVisible would show them again: the ceiling goes down as well.
	l.confirm.Store(pos)
	l.dispatched.Rewind(pos)
	l.visible.Rewind(pos)
	l.Cuts.Add(1) // so that a reader with an entry of these records does not report damage
	if s.disp.again != nil {
		s.disp.again()
	}

	// Rewind the checkpoint first: after a crash in between it must not claim entries that are gone.
	if err := k.rewind(pos); err != nil {
		// Queues and index still have the records. Show them again, or the next try would find nothing to hide.
		l.confirm.Store(ceiling)
		l.visible.Advance(visible)
		l.dispatched.Advance(dispatched)
		return err
	}
	err := s.queues.Truncate(ctx, pos)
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
	err = fmt.Errorf("%w: retract to %d: %w", ErrPoisoned, pos, err)
	l.failed = err
	s.failAppends("retracted", nil, err)
	return err
}

// beginsAt verifies that a record begins at pos. It verifies nothing if pos is at or after end.
func (l *CommitLog) beginsAt(pos, end int64) error {
	reader := l.reader()
	defer reader.close()
	stopAtFirst := func(int64, *message.Record) bool { return false }
	_, err := reader.Walk(pos, end, false, stopAtFirst)
	return err
}

// rewind lowers the positions and times in the state file and the stock checkpoint to pos. Called with mu held.
func (k *keeper) rewind(pos int64) error {
	if err := k.s.queues.RewindOffsets(); err != nil {
		return err
	}

	n := 0
	for n < len(k.times) && k.times[n].pos <= pos {
		n++
	}
	k.times = k.times[:n]

	millis := k.timeBelow(pos)
	k.s.disp.lastTime.Store(millis)
	k.last = min(k.last, pos)
	k.saved.Dispatched = min(k.saved.Dispatched, pos)
	k.saved.LastTime = min(k.saved.LastTime, millis)

	page := k.page
	page.Physic = min(page.Physic, millis)
	page.Logics = min(page.Logics, millis)
	page.Index = min(page.Index, millis)
	page.Confirm = min(page.Confirm, pos)
	return k.savePage(page)
}
