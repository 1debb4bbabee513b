package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"rmq/engine/format"
	"rmq/engine/internal/disk"
	"rmq/engine/mappedfile"
	"rmq/internal/vfs"
)

// restoreSegments gives a log with replicas the files that it should have, in their full length, before they are
// opened. It returns the ranges that were missing: they are zeros now, and are repaired like any other corruption.
func (s *Store) restoreSegments(ld *loaded) (missing [][2]int64, err error) {
	o, state := &s.o, ld.state
	entries, err := disk.ReadDirOrNone(o.FS, o.CommitLogDir)
	if err != nil {
		return nil, err
	}
	var starts []int64
	for _, e := range entries {
		if start, err := format.ParseFileName(e.Name()); err == nil && !e.IsDir() {
			starts = append(starts, start)
		}
	}
	slices.Sort(starts)

	first, promised := int64(0), state != nil && state.First != nil && ld.promised() > state.Start
	switch {
	case promised && len(starts) == 0:
		first = *state.First
		starts = []int64{first}
	case promised:
		first = min(*state.First, starts[0])
	case len(starts) == 0:
		return nil, nil
	default:
		first = starts[0]
	}
	if len(o.replicas()) == 0 {
		if first < starts[0] {
			s.heal.lost(first, starts[0], nil, nil, errOldestGone)
		}
		return nil, nil
	}

	// A file with a wrong name must not make this create files without end.
	last := starts[len(starts)-1]
	if state != nil && last > max(state.Flushed, state.Start)+o.MaxUnflushed+2*o.SegmentBytes+stateEveryBytes {
		return nil, nil
	}
	if state == nil && (last-first)/o.SegmentBytes > 2*int64(len(starts)) {
		return nil, nil
	}
	// Newest first: each file takes the age of the next one, so that retention is not held up.
	age := o.Clock()
	for start := last; start >= first; start -= o.SegmentBytes {
		name := path.Join(o.CommitLogDir, format.FileName(start))
		size := int64(0)
		switch info, err := o.FS.Stat(name); {
		case err == nil:
			size, age = info.Size(), info.ModTime()
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
		unused := size == 0 && start == last && ld.promised() <= start
		if size == o.SegmentBytes || unused {
			continue
		}
		o.Logger.Warn("a segment is missing or has the wrong length: it is restored from a replica",
			"path", name, "bytes", size, "want", o.SegmentBytes)
		if err := setLength(o.FS, name, o.SegmentBytes); err != nil {
			return nil, err
		}
		_ = o.FS.Chtimes(name, age) // the segment is only kept longer
		if size < o.SegmentBytes {
			missing = append(missing, [2]int64{start + size, start + o.SegmentBytes})
		}
	}
	return missing, nil
}

var errOldestGone = errors.New("the oldest segments are missing, and retention has not removed them")

// setLength creates the file if it is missing, and makes its length n, durably.
func setLength(fsys vfs.FS, name string, n int64) error {
	if err := fsys.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if err = f.Truncate(n); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), fsys.SyncDir(path.Dir(name)))
}

// restoreSize gives the open segment at pos its length back, if it was truncated.
func (s *Store) restoreSize(pos int64) error {
	m := s.files.Acquire(pos)
	if m == nil {
		return nil
	}
	defer m.Release()
	info, err := m.File().Stat()
	if err != nil || info.Size() == s.o.SegmentBytes {
		return err
	}
	s.o.Logger.Warn("a segment has the wrong length: it is restored",
		"path", m.Path(), "bytes", info.Size(), "want", s.o.SegmentBytes)
	return m.File().Truncate(s.o.SegmentBytes)
}

// restoreSegment gives the segment at pos its name and its length back.
func (s *Store) restoreSegment(pos int64) error {
	if m := s.files.Find(pos); m != nil {
		if err := s.restoreName(m); err != nil {
			return err
		}
	}
	return s.restoreSize(pos)
}

// restoreName writes the open segment m to its path again, if its file was deleted or replaced.
func (s *Store) restoreName(m *mappedfile.MappedFile) error {
	if !m.Acquire() {
		return nil
	}
	defer m.Release()
	if !m.Detached() {
		return nil
	}

	if listed, err := s.log.Reattach(m, &s.keeper.mu); !listed {
		return nil
	} else if err != nil {
		return fmt.Errorf("%s was deleted or replaced, and cannot be written again: %w", m.Path(), err)
	}
	s.heal.repairs.Add(1)
	s.o.Logger.Warn("a segment was deleted or replaced while in use, and is written again: no message is lost",
		"path", m.Path(), "fix", "to free disk space, lower fileReservedTime and run 'mqadmin deleteExpiredCommitLog'")
	return nil
}

// restoreNames is restoreName for the segments from pos on.
func (s *Store) restoreNames(pos int64) {

	for m := s.files.Find(max(pos, s.Min())); m != nil; m = s.files.Find(m.End()) {
		if err := s.restoreName(m); err != nil && s.heal.logged.Due(m.Path()) {
			s.o.Logger.Error("a segment is missing from its directory: the next start lacks its messages", "err", err)
		}
	}
}

// retireLost removes the oldest segments while they have nothing but a blank: all their records were lost. Readers then
// begin after them, as after retention.
func (s *Store) retireLost() {
	t := storeTarget{s}
	for {
		start := s.Min()
		f, err := s.log.FileCopy().FrameAt(start, s.Written())
		if err != nil || !f.Blank || t.retire(segmentAge{Start: start, End: f.End}) != nil {
			return
		}
		if err := t.forget(f.End); err != nil {
			s.o.Logger.Error("retention", "err", err)
		}
	}
}
