package mappedfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"

	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// Detached reports whether the open file is no longer the one at its path: it was deleted, moved or replaced.
func (m *MappedFile) Detached() bool {
	named, err := m.o.FS.Stat(m.path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && vfs.Replaced(m.f, named)
}

// Reattach copies the bytes of m before end to a new file at its path, which takes its place in the run. The caller has
// a reference to m, and nothing writes to it meanwhile.
func (q *MappedFileQueue) Reattach(m *MappedFile, end int64) error {
	return q.ReattachIf(m, end, func() bool { return true })
}

// ReattachIf is Reattach for a file that may be written during the copy. It calls unchanged afterwards, from when on nothing may
// write, and returns [ErrOther] if that reports false.
func (q *MappedFileQueue) ReattachIf(m *MappedFile, end int64, unchanged func() bool) error {
	fsys := q.o.FS
	made := path.Join(q.o.Making, "restored-"+format.FileName(m.start))
	if err := errors.Join(fsys.MkdirAll(q.o.Making, vfs.DirMode), fsys.MkdirAll(q.o.Dir, vfs.DirMode)); err != nil {
		return err
	}
	if u, err := fsys.Usage(q.o.Making); err == nil && u.Avail < m.size {
		return &SpaceError{Path: m.path, Need: m.size, Have: u.Avail, Err: syscall.ENOSPC} // each attempt would fill the disk
	}
	f, err := fsys.OpenFile(made, os.O_RDWR|os.O_CREATE|os.O_TRUNC, vfs.FileMode)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(f, 0), io.NewSectionReader(m.f, 0, min(max(end-m.start, 0), m.size)))
	if err == nil {
		err = f.Allocate(0, m.size)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		err = f.Truncate(m.size)
	}
	if err == nil {
		err = f.Sync()
	}
	if info, statErr := m.f.Stat(); err == nil && statErr == nil {
		err = fsys.Chtimes(made, info.ModTime()) // retention goes by it
	}
	if err == nil && !unchanged() {
		err = ErrOther
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	files := slices.Clone(*q.files.Load())
	i := slices.Index(files, m)
	if err == nil && i < 0 {
		err = ErrOther
	}
	if err == nil {
		err = fsys.Rename(made, m.path)
	}
	if err != nil {
		return errors.Join(err, f.Close(), fsys.Remove(made))
	}
	files[i] = newFile(&q.o, f, m.path, m.start)
	q.files.Store(&files)
	m.Release()
	return fsys.SyncDir(q.o.Dir)
}
