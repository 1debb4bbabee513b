package commitlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/mappedfile"
	"rmq/message"
)

// Editing is a log on which no append, write or sync runs. It is valid during the function that gets it.
type Editing struct {
	l    *CommitLog
	lost []ackBatch // appends that were removed
}

// Edit calls f with all locks of the log, unless the log has ended or cannot be written. The owner's locks have their places in
// the lock order: a checkpoint flushes the log, and the dispatcher reads it. dispatcher may be nil.
func (l *CommitLog) Edit(checkpoints, dispatcher sync.Locker, f func(*Editing) error) error {
	defer l.pauseAll(checkpoints)() // records with an offset go to the file first, so that a truncation can copy them
	for _, lock := range []sync.Locker{dispatcher, &l.mu} {
		if lock != nil {
			lock.Lock()
			defer lock.Unlock()
		}
	}
	if err := cmp.Or(l.ended(), l.postponed.reason()); err != nil {
		return err
	}

	e := &Editing{l: l}
	err := f(e)
	l.failAppends(e.lost, l.failed)
	return err
}

// Poison ends the log, because positions and files no longer agree. Only a recovery can find out what the files contain.
func (e *Editing) Poison(what string, pos int64, cause error) error {
	e.l.failed = fmt.Errorf("%w: %s %d: %w", disk.ErrPoisoned, what, pos, cause)
	return e.l.failed
}

// Truncate removes the log from pos on, which must not be visible. With mustKeep it fails if there is no room for a copy.
// saveState is called when the positions have gone back, before the files change.
func (e *Editing) Truncate(pos int64, mustKeep bool, saveState func() error) (removed Cut, _ error) {
	l := e.l
	tail := l.Tail.Load()
	switch visible := l.Visible.Load(); {
	case pos < visible:
		return removed, fmt.Errorf("truncate to %d, readers have seen up to %d: %w", pos, visible, disk.ErrOffsetTooSmall)
	case pos > tail:
		return removed, fmt.Errorf("truncate to %d, the log ends at %d: %w", pos, tail, disk.ErrOffsetTooLarge)
	case pos == tail && l.Written.Load() == tail:
		return removed, nil
	}

	// The copy comes first: if it must be made and the disk is full, nothing has changed yet.
	tails, err := l.tailsAfter(pos, tail)
	if err == nil {
		err = l.keep(tails, mustKeep)
	}
	if mappedfile.IsFull(err) {
		return removed, fmt.Errorf("truncate to %d: %w", pos, err)
	}
	if err == nil {
		// The state file must not promise more than is left, or the next start would take the truncation for corruption.
		l.Flushed.Rewind(pos)
		l.Ackable.Rewind(pos)
		if err := saveState(); err != nil {
			return removed, err
		}
	}
	l.Written.Rewind(pos)
	l.Tail.Store(pos)
	e.dropAfter(pos)

	if err == nil {
		removed, err = l.zeroTails(pos, tails, errors.New("other nodes do not have it"))
	}
	if err != nil {
		err = e.Poison("truncate to", pos, err)
	}
	return removed, err
}

// Hide takes the records from pos on, which are visible, out of the view of readers. undo shows them again.
func (e *Editing) Hide(pos int64) (undo func(), err error) {
	l := e.l
	ceiling := l.Confirm.Load()
	dispatched := l.Dispatched.Load()
	visible := l.Visible.Load()

	// A record must begin there.
	reader := l.Reader()
	defer reader.Close()
	if _, err := reader.Walk(pos, dispatched, false, func(int64, *message.Record) bool { return false }); err != nil {
		return nil, err
	}

	// The log keeps the bytes, so PublishVisible would show them again: the ceiling goes down as well.
	l.Confirm.Store(pos)
	l.Dispatched.Rewind(pos)
	l.Visible.Rewind(pos)
	l.Cuts.Add(1) // so that a reader with an entry of these records does not report damage
	return func() {
		l.Confirm.Store(ceiling)
		l.Visible.Advance(visible)
		l.Dispatched.Advance(dispatched)
	}, nil
}

// Empty makes readers find an empty log, whatever the files still contain. BeginAt(pos) is to follow.
func (e *Editing) Empty(pos int64) {
	l := e.l
	l.Confirm.Store(pos)
	for _, m := range l.marks() {
		m.Rewind(min(l.Min(), pos))
	}
	e.dropAfter(0)
}

// BeginAt deletes all segments, and lets the log continue at pos.
func (e *Editing) BeginAt(pos int64) error {
	l := e.l
	// The first file begins at a multiple of the segment size, also when the log begins inside it.
	if err := l.Files.Restart(pos - pos%l.o.SegmentBytes); err != nil {
		return err
	}
	l.forgetChunks()
	for _, m := range l.marks() {
		m.Rewind(pos)
	}
	l.startAt(pos, pos, pos, pos)
	l.Alloc.Restart(pos)
	return nil
}

// dropAfter forgets the appends that end after pos, and all pending ones.
func (e *Editing) dropAfter(pos int64) {
	l := e.l
	e.lost = append(l.acks.cut(pos), l.pending)
	l.pending = ackBatch{}
	l.forgetChunks()
	l.verbatim = true
}

// Reattach writes the open segment m to its path again. It reports false if m was removed from the log or changed meanwhile.
func (l *CommitLog) Reattach(m *mappedfile.MappedFile, checkpoints sync.Locker) (bool, error) {
	l.reattaching.Lock()
	defer l.reattaching.Unlock()

	resume := l.pauseAll(checkpoints)
	defer func() { resume() }()
	if l.Files.Find(m.Start()) != m {
		return false, nil
	}
	if m.End() > l.Flushed.Load() {
		return true, l.Files.Reattach(m, l.Written.Load())
	}

	// Appends have left this segment, and need not wait for its copy.
	before := l.Edits()
	resume()
	resume = func() {}
	err := l.Files.ReattachIf(m, m.End(), func() bool {
		resume = l.pauseAll(checkpoints)
		return l.Edits() == before
	})
	return !errors.Is(err, mappedfile.ErrOther), err
}

// Edits counts the changes of bytes that were written before.
func (l *CommitLog) Edits() int64 {
	return l.Cuts.Load() + l.Overwrites.Load()
}

// pauseAll keeps segments from being written, synced or retired.
func (l *CommitLog) pauseAll(checkpoints sync.Locker) (resume func()) {
	resumeWrites := l.pipeline.PauseWrites()
	checkpoints.Lock()
	l.pipeline.Syncs().Lock()
	return func() {
		l.pipeline.Syncs().Unlock()
		checkpoints.Unlock()
		resumeWrites()
	}
}

// forgetChunks invalidates the cached chunks after a truncation. It drops them before it counts the cut: a reader that
// sees the new count must find none of them, or it would take removed bytes for their replacement.
// The caller holds mu.
func (l *CommitLog) forgetChunks() {
	l.Chunks.clear()
	l.Coverage.Wanted.Clear()
	l.Coverage.Noted.Store(0)
	l.Cuts.Add(1)
	l.cur = nil
	l.zeros.due.Store(0)
}

// failAppends fails the appends that a truncation removed, and all others if err has poisoned the store. Completions
// must not run under the caller's locks, so they run on a new goroutine.
func (l *CommitLog) failAppends(lost []ackBatch, err error) {
	if lost == nil && err == nil {
		return
	}
	l.tasks.Go("truncated", func(context.Context) error {
		for _, b := range lost {
			complete(b.head, disk.ErrIndeterminate)
		}
		if err != nil {
			l.failWaiters(err)
		}
		return nil
	})
}

// Overwrite replaces corrupt bytes within one segment by b, durably. cuts is the number of truncations when b was
// chosen.
func (l *CommitLog) Overwrite(pos int64, b []byte, cuts int64) error {
	l.pipeline.Syncs().Lock()
	defer l.pipeline.Syncs().Unlock()
	if l.Cuts.Load() != cuts {
		return errTruncated
	}
	m := l.Files.Acquire(pos)
	if m == nil {
		return disk.ErrOffsetTooSmall
	}
	defer m.Release()

	// Counted before and after, so that the scrubber records no sum of a state in between.
	l.Overwrites.Add(1)
	defer l.Overwrites.Add(1)
	if err := l.o.Changing(pos, pos+int64(len(b))); err != nil {
		return err
	}
	info, statErr := m.File().Stat()
	if err := m.Rewrite(b, pos); err != nil {
		return err
	}
	// Retention goes by the time of the last write, oldest segment first. A repair must not hold it up.
	if statErr == nil && m.End() <= l.Written.Load() {
		_ = l.o.FS.Chtimes(m.Path(), info.ModTime()) // the segment is only kept longer
	}

	err := m.Sync()
	if err != nil && l.tasks != nil {
		// The kernel reports a lost write only once, and this sync may have covered other bytes of the segment.
		err = fmt.Errorf("%w: repair at %d: %w", disk.ErrPoisoned, pos, err)
		l.mu.Lock()
		l.failed = err
		l.mu.Unlock()
		l.failAppends(nil, err)
	}
	return err
}

var errTruncated = errors.New("the log was truncated meanwhile")
