package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"rmq/engine/mappedfile"
	"rmq/message"
)

// editing is a log on which no append, write or sync runs. It is valid during the function that gets it.
type editing struct {
	l    *CommitLog
	lost []ackBatch // appends that were removed
}

// edit calls f with all locks of the log, unless the log has ended. The owner's locks have their places in the lock order: a
// checkpoint flushes the log, and the dispatcher reads it. dispatcher may be nil.
func (l *CommitLog) edit(checkpoints, dispatcher sync.Locker, f func(*editing) error) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.writeAll() // records with an offset go to the file first, so that a truncation can copy them
	for _, lock := range []sync.Locker{checkpoints, &l.syncing, dispatcher, &l.mu} {
		if lock != nil {
			lock.Lock()
			defer lock.Unlock()
		}
	}
	if err := l.ended(); err != nil {
		return err
	}

	e := &editing{l: l}
	err := f(e)
	l.failAppends(e.lost, l.failed)
	return err
}

// poison ends the log, because positions and files no longer agree. Only a recovery can find out what the files contain.
func (e *editing) poison(what string, pos int64, cause error) error {
	e.l.failed = fmt.Errorf("%w: %s %d: %w", ErrPoisoned, what, pos, cause)
	return e.l.failed
}

// truncate removes the log from pos on, which must not be visible. With mustKeep it fails if there is no room for a copy.
// saveState is called when the positions have gone back, before the files change.
func (e *editing) truncate(pos int64, mustKeep bool, saveState func() error) (removed cut, _ error) {
	l := e.l
	tail := l.tail.Load()
	switch visible := l.visible.Load(); {
	case pos < visible:
		return removed, fmt.Errorf("truncate to %d, readers have seen up to %d: %w", pos, visible, ErrOffsetTooSmall)
	case pos > tail:
		return removed, fmt.Errorf("truncate to %d, the log ends at %d: %w", pos, tail, ErrOffsetTooLarge)
	case pos == tail && l.written.Load() == tail:
		return removed, nil
	}

	// The copy comes first: if it must be made and the disk is full, nothing has changed yet.
	tails, err := l.tailsAfter(pos, tail)
	if err == nil {
		err = l.keep(tails, mustKeep)
	}
	if IsFull(err) {
		return removed, fmt.Errorf("truncate to %d: %w", pos, err)
	}
	if err == nil {
		// The state file must not promise more than is left, or the next start would take the truncation for corruption.
		l.flushed.Rewind(pos)
		l.ackable.Rewind(pos)
		if err := saveState(); err != nil {
			return removed, err
		}
	}
	l.written.Rewind(pos)
	l.tail.Store(pos)
	e.dropAfter(pos)

	if err == nil {
		removed, err = l.zeroTails(pos, tails, errors.New("other nodes do not have it"))
	}
	if err != nil {
		err = e.poison("truncate to", pos, err)
	}
	return removed, err
}

// hide takes the records from pos on, which are visible, out of the view of readers. undo shows them again.
func (e *editing) hide(pos int64) (undo func(), err error) {
	l := e.l
	ceiling := l.confirm.Load()
	dispatched := l.dispatched.Load()
	visible := l.visible.Load()

	// A record must begin there.
	reader := l.reader()
	defer reader.close()
	if _, err := reader.Walk(pos, dispatched, false, func(int64, *message.Record) bool { return false }); err != nil {
		return nil, err
	}

	// The log keeps the bytes, so publishVisible would show them again: the ceiling goes down as well.
	l.confirm.Store(pos)
	l.dispatched.Rewind(pos)
	l.visible.Rewind(pos)
	l.Cuts.Add(1) // so that a reader with an entry of these records does not report damage
	return func() {
		l.confirm.Store(ceiling)
		l.visible.Advance(visible)
		l.dispatched.Advance(dispatched)
	}, nil
}

// empty makes readers find an empty log, whatever the files still contain. beginAt(pos) is to follow.
func (e *editing) empty(pos int64) {
	l := e.l
	l.confirm.Store(pos)
	for _, m := range l.marks() {
		m.Rewind(min(l.min(), pos))
	}
	e.dropAfter(0)
}

// beginAt deletes all segments, and lets the log continue at pos.
func (e *editing) beginAt(pos int64) error {
	l := e.l
	// The first file begins at a multiple of the segment size, also when the log begins inside it.
	if err := l.files.Restart(pos - pos%l.o.SegmentBytes); err != nil {
		return err
	}
	l.forgetChunks()
	for _, m := range l.marks() {
		m.Rewind(pos)
	}
	l.startAt(pos, pos, pos, pos)
	l.alloc.Restart(pos)
	return nil
}

// dropAfter forgets the appends that end after pos, and all pending ones.
func (e *editing) dropAfter(pos int64) {
	l := e.l
	e.lost = append(l.acks.cut(pos), l.pending)
	l.pending = ackBatch{}
	l.forgetChunks()
	l.verbatim = true
}

// reattach writes the open segment m to its path again, and reports whether the log still has it.
func (l *CommitLog) reattach(m *mappedfile.MappedFile, checkpoints sync.Locker) (bool, error) {
	// Nothing may write to the old file, or retire it, while it is copied.
	for _, lock := range []sync.Locker{&l.writeMu, checkpoints, &l.syncing} {
		lock.Lock()
		defer lock.Unlock()
	}
	if l.files.Find(m.Start()) != m {
		return false, nil
	}
	return true, l.files.Reattach(m, l.written.Load())
}

// forgetChunks invalidates the cached chunks after a truncation. It drops them before it counts the cut: a reader that
// sees the new count must find none of them, or it would take removed bytes for their replacement.
// The caller holds mu.
func (l *CommitLog) forgetChunks() {
	l.chunks.clear()
	l.Coverage.Wanted.Clear()
	l.Cuts.Add(1)
	l.cur = nil
}

// failAppends fails the appends that a truncation removed, and all others if err has poisoned the store. Completions
// must not run under the caller's locks, so they run on a new goroutine.
func (l *CommitLog) failAppends(lost []ackBatch, err error) {
	if lost == nil && err == nil {
		return
	}
	l.tasks.Go("truncated", func(context.Context) error {
		for _, b := range lost {
			complete(b.head, ErrIndeterminate)
		}
		if err != nil {
			l.failWaiters(err, ackBatch{})
		}
		return nil
	})
}

// overwrite replaces corrupt bytes within one segment by b, durably. cuts is the number of truncations when b was
// chosen.
func (l *CommitLog) overwrite(pos int64, b []byte, cuts int64) error {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	if l.Cuts.Load() != cuts {
		return errTruncated
	}
	m := l.files.Acquire(pos)
	if m == nil {
		return ErrOffsetTooSmall
	}
	defer m.Release()

	// Counted before and after, so that the scrubber records no sum of a state in between.
	l.overwrites.Add(1)
	defer l.overwrites.Add(1)
	if err := l.o.Changing(pos, pos+int64(len(b))); err != nil {
		return err
	}
	info, statErr := m.File().Stat()
	if err := m.Rewrite(b, pos); err != nil {
		return err
	}
	// Retention goes by the time of the last write, oldest segment first. A repair must not hold it up.
	if statErr == nil && m.End() <= l.written.Load() {
		_ = l.o.FS.Chtimes(m.Path(), info.ModTime()) // the segment is only kept longer
	}

	err := m.Sync()
	if err != nil && l.tasks != nil {
		// The kernel reports a lost write only once, and this sync may have covered other bytes of the segment.
		err = fmt.Errorf("%w: repair at %d: %w", ErrPoisoned, pos, err)
		l.mu.Lock()
		l.failed = err
		l.mu.Unlock()
		l.failAppends(nil, err)
	}
	return err
}

var errTruncated = errors.New("the log was truncated meanwhile")
