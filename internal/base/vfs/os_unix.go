//go:build unix

package vfs

import (
	"errors"
	"os"
	"syscall"

	"github.com/edsrzf/mmap-go"
	"golang.org/x/sys/unix"
)

// CanMap reports whether the files of [OS] can be mapped.
const CanMap = true

func (osFS) Rename(from, to string) error {
	return os.Rename(from, to)
}

// retry repeats a system call that a signal interrupted.
func retry(f func() error) error {
	for {
		if err := f(); err != unix.EINTR { //nolint:errorlint // a bare errno from the system call
			return err
		}
	}
}

type osMapping struct {
	name string
	mm   mmap.MMap
}

func (m *osMapping) Bytes() []byte { return m.mm }

func (m *osMapping) Sync(off, n int64) error {
	from := off &^ int64(os.Getpagesize()-1)
	to := min(off+n, int64(len(m.mm)))
	if to <= from {
		return nil
	}
	// The kernel rounds the length up to whole pages; only the start has to be aligned.
	err := retry(func() error {
		return unix.Msync(m.mm[from:to], unix.MS_SYNC)
	})
	if err != nil {
		return &os.PathError{Op: "msync", Path: m.name, Err: err}
	}
	return nil
}

func (m *osMapping) Close() error {
	if m.mm == nil {
		return nil
	}
	if err := m.mm.Unmap(); err != nil {
		return &os.PathError{Op: "munmap", Path: m.name, Err: err}
	}
	return nil
}

// Replaced reports whether f is proven to be another file than the one that [FS.Stat] has found under its name.
func Replaced(f File, named os.FileInfo) bool {
	fd, hasFd := f.Fd()
	other, hasInode := named.Sys().(*syscall.Stat_t)
	var st unix.Stat_t
	return hasFd && hasInode && unix.Fstat(int(fd), &st) == nil && (st.Nlink == 0 || st.Ino != other.Ino)
}

// DataEnd returns the offset in [from, to] after which f has only holes and reserved blocks, or to if that is unknown. Call it
// before reading there: a page in the cache counts as data.
func DataEnd(f File, from, to int64) int64 {
	fd, ok := f.Fd()
	for ok && from < to {
		data, err := unix.Seek(int(fd), from, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && data >= to {
			return from
		}
		if err == nil {
			from, err = unix.Seek(int(fd), data, unix.SEEK_HOLE)
		}
		ok = err == nil && from > data
	}
	return to
}
