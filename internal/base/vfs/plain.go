//go:build !linux || plain

package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"rmq/internal/base/host"
)

// ODirect is the open flag that bypasses the page cache. [OS] rejects it with EINVAL, like a file system without direct I/O.
const ODirect = 1 << 28

// Tuned reports whether [OS] uses the calls that only Linux has.
const Tuned = false

func (osFS) OpenFile(name string, flag int, perm os.FileMode) (File, error) {
	if flag&ODirect != 0 {
		return nil, &os.PathError{Op: "open", Path: name, Err: syscall.EINVAL}
	}
	f, err := host.OpenFile(name, flag, perm.Perm())
	if err != nil {
		return nil, portable(err)
	}
	return &plainFile{File: f, fd: f.Fd()}, nil
}

func (osFS) SyncDir(name string) error {
	return portable(syncDir(name))
}

// SyncFS syncs each file and directory below name, and the entry of name. Only Linux can wait for a whole file system.
func (osFS) SyncFS(name string) error {
	// WalkDir does not follow a link, not even at its root.
	root, err := filepath.EvalSymlinks(name)
	if err != nil {
		return portable(err)
	}
	err = filepath.WalkDir(root, func(at string, e fs.DirEntry, err error) error {
		if err == nil && (e.IsDir() || e.Type().IsRegular()) {
			err = writeOut(at, e.IsDir())
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed meanwhile
		}
		return err
	})
	if err != nil {
		return portable(err)
	}
	if err := writeOut(filepath.Dir(root), true); err != nil && !errors.Is(err, fs.ErrPermission) {
		return portable(err)
	}
	// On macOS this empties the cache of the drive, once for all the files.
	return portable(syncDir(root))
}

func (osFS) Usage(name string) (u Usage, err error) {
	u.Total, u.Free, u.Avail, err = host.Space(name)
	return u, err
}

// plainFile is a file of package os. Its Sync is F_FULLFSYNC on macOS and FlushFileBuffers on Windows, which both empty
// the cache of the drive.
type plainFile struct {
	*os.File
	fd uintptr

	mu       sync.Mutex // held while mappings are synced, so that none is closed meanwhile
	mappings map[Mapping]struct{}
}

func (f *plainFile) Fd() (uintptr, bool) { return f.fd, true }

func (f *plainFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	return n, portable(err)
}

func (f *plainFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	return n, portable(err)
}

func (f *plainFile) WritevAt(bufs [][]byte, off int64) (done int, err error) {
	for _, b := range bufs {
		n, err := f.WriteAt(b, off+int64(done))
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

func (f *plainFile) Truncate(size int64) error {
	if info, err := f.Stat(); err == nil && size > info.Size() {
		allowHoles(f.File)
	}
	return portable(f.File.Truncate(size))
}

func (f *plainFile) Allocate(off, n int64) error {
	info, err := f.Stat()
	if err != nil {
		return portable(err)
	}
	if err := reserve(f.File, info.Size(), off, n); err != nil {
		return &os.PathError{Op: "allocate", Path: f.Name(), Err: err}
	}
	if off+n <= info.Size() {
		return nil
	}
	return portable(f.File.Truncate(off + n))
}

// Sync writes the mappings out first: only Linux guarantees that a sync of the file includes them.
func (f *plainFile) Sync() error {
	f.mu.Lock()
	var err error
	for m := range f.mappings {
		err = errors.Join(err, m.Sync(0, int64(len(m.Bytes()))))
	}
	f.mu.Unlock()
	if err != nil {
		return err
	}
	return portable(f.File.Sync())
}

func (f *plainFile) SyncData() error { return f.Sync() }

// StartWriteback and DropCache are advice, which is not taken.
func (f *plainFile) StartWriteback(_, _ int64) error { return f.checkOpen() }
func (f *plainFile) DropCache(_, _ int64) error      { return f.checkOpen() }

func (f *plainFile) Direct() (DirectFile, error) { return nil, errors.ErrUnsupported }

func (f *plainFile) checkOpen() error {
	_, err := f.Seek(0, io.SeekCurrent)
	return err
}

func (f *plainFile) Map(n int64, writable bool) (Mapping, error) {
	if err := f.checkOpen(); err != nil {
		return nil, err
	}
	m, err := mapFile(f.File, n, writable)
	if err != nil {
		return nil, &os.PathError{Op: "mmap", Path: f.Name(), Err: err}
	}
	if !writable {
		return m, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mappings == nil {
		f.mappings = map[Mapping]struct{}{}
	}
	f.mappings[m] = struct{}{}
	return &plainMapping{m, f}, nil
}

// plainMapping is a writable mapping that its file syncs.
type plainMapping struct {
	Mapping
	of *plainFile
}

// Close writes the mapping out, because a later Sync of the file no longer can.
func (m *plainMapping) Close() error {
	m.of.mu.Lock()
	defer m.of.mu.Unlock()
	delete(m.of.mappings, m.Mapping)
	return errors.Join(m.Sync(0, int64(len(m.Bytes()))), m.Mapping.Close())
}

// OnlyReference reports false: only Linux can prove that nothing else has a file open.
func OnlyReference(File) bool { return false }
