//go:build unix

package host

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// OpenFile is [os.OpenFile] for a file that may be renamed or removed while it is open.
func OpenFile(name string, flag int, perm os.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

// RemoveAll is [os.RemoveAll].
func RemoveAll(name string) error { return os.RemoveAll(name) }

// TryLock takes an advisory lock on f in place of the one that f has, unless another open file has a conflicting one.
// Closing f releases it.
func TryLock(f *os.File, exclusive bool) (taken bool, err error) {
	how := unix.LOCK_SH
	if exclusive {
		how = unix.LOCK_EX
	}
	err = unix.Flock(int(f.Fd()), how|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return false, nil
	}
	return err == nil, err
}

// Inode returns the number of a file within its file system, 0 if info has none.
func Inode(info os.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ino
	}
	return 0
}

// Allocated returns the bytes that a file takes on the disk, without its holes.
func Allocated(info os.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * 512
	}
	return info.Size()
}

// Space returns the size in bytes of the file system that holds name, its free part, and the part of that which this
// user may take.
func Space(name string) (total, free, avail int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(name, &st); err != nil {
		return 0, 0, 0, &os.PathError{Op: "statfs", Path: name, Err: err}
	}
	block := blockBytes(&st)
	return int64(st.Blocks * block), int64(st.Bfree * block), int64(st.Bavail * block), nil
}

// SameOwner reports whether two files exist and belong to one user.
func SameOwner(a, b string) bool {
	var ofA, ofB unix.Stat_t
	return unix.Lstat(a, &ofA) == nil && unix.Lstat(b, &ofB) == nil && ofA.Uid == ofB.Uid
}
