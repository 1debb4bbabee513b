//go:build !plain

package vfs

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/edsrzf/mmap-go"
	"golang.org/x/sys/unix"
)

// ODirect is the open flag that bypasses the page cache; offsets, lengths and buffer addresses
// must then be multiples of 4096 ([AlignedBuffer]).
const ODirect = unix.O_DIRECT

// Tuned reports whether [OS] uses the calls that only Linux has.
const Tuned = true

func (osFS) OpenFile(name string, flag int, perm os.FileMode) (File, error) {
	var fd int
	err := retry(func() (err error) {
		fd, err = openFd(name, flag, uint32(perm.Perm()))
		return err
	})
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	f := &osFile{name: name, fd: fd}
	f.refs.Store(1)
	return f, nil
}

func (osFS) SyncDir(name string) error {
	return withFd("syncdir", name, unix.Fsync)
}

func (osFS) SyncFS(name string) error {
	return withFd("syncfs", name, unix.Syncfs)
}

// withFd opens name for reading, whatever it is, and calls f on its descriptor.
func withFd(op, name string, f func(fd int) error) error {
	var fd int
	err := retry(func() (err error) {
		fd, err = unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return &os.PathError{Op: op, Path: name, Err: err}
	}
	err = retry(func() error {
		return f(fd)
	})
	_ = unix.Close(fd) // read-only
	if err != nil {
		return &os.PathError{Op: op, Path: name, Err: err}
	}
	return nil
}

func (osFS) Usage(name string) (Usage, error) {
	var st unix.Statfs_t
	err := retry(func() error {
		return unix.Statfs(name, &st)
	})
	if err != nil {
		return Usage{}, &os.PathError{Op: "statfs", Path: name, Err: err}
	}
	return Usage{
		Total: int64(st.Blocks) * st.Frsize,
		Free:  int64(st.Bfree) * st.Frsize,
		Avail: int64(st.Bavail) * st.Frsize,
		Type:  st.Type,

		NoInodes: st.Files > 0 && st.Ffree == 0,
	}, nil
}

// osFile holds a bare descriptor. Each call takes a reference, so that a Close at the same time
// never lets a write reach whatever file the number is given to next.
type osFile struct {
	name   string
	fd     int
	refs   atomic.Int64 // calls in flight, and one for the owner
	closed atomic.Bool
}

func (f *osFile) Name() string { return f.name }

// acquire takes a reference to the descriptor. It returns false once the file is closed.
func (f *osFile) acquire() bool {
	for {
		n := f.refs.Load()
		if n <= 0 || f.closed.Load() {
			return false
		}
		if f.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// release drops a reference. The last one closes the descriptor.
func (f *osFile) release() error {
	if f.refs.Add(-1) == 0 {
		return unix.Close(f.fd) // never retried: the descriptor is gone either way
	}
	return nil
}

// call runs one system call on the descriptor and names the path in its error.
func (f *osFile) call(op string, fn func(fd int) error) error {
	if !f.acquire() {
		return f.fail(op, os.ErrClosed)
	}
	err := retry(func() error {
		return fn(f.fd)
	})
	_ = f.release()
	if err != nil {
		return f.fail(op, err)
	}
	return nil
}

func (f *osFile) fail(op string, err error) error {
	return &os.PathError{Op: op, Path: f.name, Err: err}
}

// Close gives the descriptor back once the calls in flight have returned.
func (f *osFile) Close() error {
	if !f.closed.CompareAndSwap(false, true) {
		return f.fail("close", os.ErrClosed)
	}
	if err := f.release(); err != nil {
		return f.fail("close", err)
	}
	return nil
}

func (f *osFile) Fd() (uintptr, bool) { return uintptr(f.fd), true }

func (f *osFile) ReadAt(p []byte, off int64) (int, error) {
	if !f.acquire() {
		return 0, f.fail("read", os.ErrClosed)
	}
	defer f.release() //nolint:errcheck // only the last release can fail, and Close reports that one

	done := 0
	for done < len(p) {
		n, err := unix.Pread(f.fd, p[done:], off+int64(done))
		switch {
		case err == unix.EINTR: // a bare errno
			continue
		case err != nil:
			return done, f.fail("read", err)
		case n == 0:
			return done, io.EOF
		}
		done += n
	}
	return done, nil
}

func (f *osFile) WriteAt(p []byte, off int64) (int, error) {
	if !f.acquire() {
		return 0, f.fail("write", os.ErrClosed)
	}
	defer f.release() //nolint:errcheck // as in ReadAt
	return f.writeAt(p, off)
}

// writeAt writes all of p. The caller holds a reference.
func (f *osFile) writeAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := unix.Pwrite(f.fd, p[done:], off+int64(done))
		switch {
		case err == unix.EINTR: // a bare errno
			continue
		case err != nil:
			return done, f.fail("write", err)
		case n == 0:
			return done, f.fail("write", io.ErrShortWrite)
		}
		done += n
	}
	return done, nil
}

// maxVector is IOV_MAX on Linux.
const maxVector = 1024

func (f *osFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	if !f.acquire() {
		return 0, f.fail("write", os.ErrClosed)
	}
	defer f.release() //nolint:errcheck // as in ReadAt

	done := 0
	for len(bufs) > 0 {
		if len(bufs) == 1 {
			n, err := f.writeAt(bufs[0], off+int64(done))
			return done + n, err
		}

		now := bufs
		if len(now) > maxVector {
			now = now[:maxVector]
		}
		want := 0
		for _, b := range now {
			want += len(b)
		}
		// Empty buffers would write 0 bytes, which counts as a short write below.
		if want == 0 {
			bufs = bufs[len(now):]
			continue
		}

		n, err := unix.Pwritev(f.fd, now, off+int64(done))
		switch {
		case err == unix.EINTR: // a bare errno
			continue
		case err != nil:
			return done, f.fail("write", err)
		case n == 0:
			return done, f.fail("write", io.ErrShortWrite)
		}
		done += n

		// Skip the buffers that were written. If the call stopped inside a buffer, write the rest of that one
		// separately, so that the caller's slice of slices is not modified.
		for len(bufs) > 0 && n >= len(bufs[0]) {
			n -= len(bufs[0])
			bufs = bufs[1:]
		}
		if n > 0 {
			m, err := f.writeAt(bufs[0][n:], off+int64(done))
			done += m
			if err != nil {
				return done, err
			}
			bufs = bufs[1:]
		}
	}
	return done, nil
}

func (f *osFile) Stat() (os.FileInfo, error) {
	var st unix.Stat_t
	err := f.call("stat", func(fd int) error {
		return unix.Fstat(fd, &st)
	})
	if err != nil {
		return nil, err
	}
	return &fileInfo{
		name:  filepath.Base(f.name),
		size:  st.Size,
		mode:  fileMode(st.Mode),
		mtime: time.Unix(st.Mtim.Sec, st.Mtim.Nsec),
		sys:   &st,
	}, nil
}

func fileMode(m uint32) os.FileMode {
	mode := os.FileMode(m & 0o777)
	if m&unix.S_IFMT == unix.S_IFDIR {
		mode |= os.ModeDir
	}
	return mode
}

// OnlyReference reports whether the file is proven to have no name, and no other descriptor or mapping in any process.
func OnlyReference(f File) bool {
	fd, ok := f.Fd()
	var st unix.Stat_t
	if !ok || unix.Fstat(int(fd), &st) != nil || st.Nlink > 0 {
		return false
	}
	// The kernel grants a write lease only to the sole opener.
	if _, err := unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return false
	}
	_, err := unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_UNLCK)
	return err == nil
}

func (f *osFile) Truncate(size int64) error {
	return f.call("truncate", func(fd int) error {
		return unix.Ftruncate(fd, size)
	})
}

func (f *osFile) Allocate(off, n int64) error {
	return f.call("allocate", func(fd int) error {
		return unix.Fallocate(fd, 0, off, n)
	})
}

func (f *osFile) Sync() error {
	return f.call("sync", unix.Fsync)
}

func (f *osFile) SyncData() error {
	return f.call("sync", unix.Fdatasync)
}

func (f *osFile) StartWriteback(off, n int64) error {
	return f.call("writeback", func(fd int) error {
		return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
	})
}

func (f *osFile) DropCache(off, n int64) error {
	return f.call("fadvise", func(fd int) error {
		return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED)
	})
}

func (f *osFile) Map(n int64, writable bool) (Mapping, error) {
	prot := mmap.RDONLY
	if writable {
		prot = mmap.RDWR
	}
	mm, err := f.mapRegion(0, n, prot)
	if err != nil {
		return nil, err
	}
	return &fileMapping{osMapping{name: f.name, mm: mm}, f}, nil
}

// fileMapping is a Mapping that may be written.
type fileMapping struct {
	osMapping
	f *osFile
}

func (m *fileMapping) Advise(e Extent, a Advice) {
	if a == WillWrite {
		// An empty write waits until the file system is no longer frozen. madvise would wait with the lock of the address space,
		// and the heap could not grow.
		_ = m.f.call("write", func(fd int) error {
			_, err := unix.Pwrite(fd, nil, 0)
			return err
		})
	}
	m.osMapping.Advise(e, a)
}

func (f *osFile) mapRegion(off, n int64, prot int) (mm mmap.MMap, err error) {
	err = f.call("mmap", func(fd int) error {
		// mmap-go takes an *os.File, which owns and closes its descriptor, so it gets a duplicate.
		dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return err
		}
		tmp := os.NewFile(uintptr(dup), f.name)
		mm, err = mmap.MapRegion(tmp, int(n), prot, 0, off)
		return errors.Join(err, tmp.Close())
	})
	return mm, err
}
