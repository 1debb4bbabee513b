package engine

import (
	"errors"
	"fmt"

	"rmq/engine/internal/layout"
	"rmq/engine/mappedfile"
)

// Mend replaces damaged bytes of the log by b, which comes from another copy and which the caller has verified. b
// equals the log wherever that is not damaged. The range must be in one segment, and below the flushed and visible
// positions. Mend saves the old bytes in broken/, and returns when b is on disk. Readers may go on meanwhile, and may
// still see damage.
//
// Errors: [ErrOffsetTooSmall] or [ErrOffsetTooLarge] if the range must not be mended, [FileError] if the old bytes
// cannot be saved or b cannot be written, and [ErrPoisoned] if b cannot be synced.
func (s *Store) Mend(pos int64, b []byte) error {
	l := s.log
	l.syncing.Lock()
	defer l.syncing.Unlock()
	l.mu.Lock()
	err := l.refusal()
	l.mu.Unlock()
	if err != nil {
		return err
	}

	end := pos + int64(len(b))
	limit := min(l.flushed.Load(), l.visible.Load())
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
	s.pruneBroken()
	kept, err := s.copyAside(layout.BrokenCorrupt, m, pos, end)
	if err != nil {
		return err
	}

	if err := s.overwriteLocked(m, pos, b); err != nil {
		return err
	}
	s.o.Logger.Warn("log repaired from another copy",
		"path", m.Path(), "from", pos, "to", end, "kept", kept)
	return nil
}

// overwrite replaces corrupt bytes within one segment by b, durably. cuts is the number of truncations when b was
// chosen.
func (s *Store) overwrite(pos int64, b []byte, cuts int64) error {
	l := s.log
	l.syncing.Lock()
	defer l.syncing.Unlock()
	if l.Cuts.Load() != cuts {
		return errTruncated
	}
	m := s.files.Acquire(pos)
	if m == nil {
		return ErrOffsetTooSmall
	}
	defer m.Release()
	return s.overwriteLocked(m, pos, b)
}

var errTruncated = errors.New("the log was truncated meanwhile")

// overwriteLocked writes b at pos of m and syncs it. The caller holds syncing.
func (s *Store) overwriteLocked(m *mappedfile.MappedFile, pos int64, b []byte) error {
	l := s.log
	// Counted before and after, so that the scrubber records no sum of a state in between.
	s.overwrites.Add(1)
	defer s.overwrites.Add(1)
	if err := s.sums.forget(pos, pos+int64(len(b))); err != nil {
		return err
	}
	info, statErr := m.File().Stat()
	if err := m.Rewrite(b, pos); err != nil {
		return err
	}
	// Retention goes by the time of the last write, oldest segment first. A repair must not hold it up.
	if statErr == nil && m.End() <= l.written.Load() {
		_ = s.o.FS.Chtimes(m.Path(), info.ModTime()) // the segment is only kept longer
	}

	err := m.Sync()
	if err != nil && s.group != nil {
		// The kernel reports a lost write only once, and this sync may have covered other bytes of the segment.
		err = fmt.Errorf("%w: repair at %d: %w", ErrPoisoned, pos, err)
		l.mu.Lock()
		l.failed = err
		l.mu.Unlock()
		s.failAppends("mended", nil, err)
	}
	return err
}
