package host

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/windows"
)

// OpenFile is [os.OpenFile] for a file that may be renamed or removed while it is open. Package os does not allow that.
// A new file inherits the access control list of its directory.
func OpenFile(name string, flag int, _ os.FileMode) (*os.File, error) {
	var access uint32
	if flag&os.O_WRONLY == 0 {
		access |= windows.GENERIC_READ
	}
	switch {
	case flag&os.O_APPEND != 0:
		access |= windows.FILE_GENERIC_WRITE &^ windows.FILE_WRITE_DATA
	case flag&(os.O_WRONLY|os.O_RDWR) != 0:
		access |= windows.GENERIC_WRITE
	}
	var mode uint32
	switch {
	case flag&os.O_CREATE == 0:
		mode = windows.OPEN_EXISTING
	case flag&os.O_EXCL != 0:
		mode = windows.CREATE_NEW
	default:
		mode = windows.OPEN_ALWAYS
	}

	h, err := Open(name, access, mode)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	f := os.NewFile(uintptr(h), name)
	if flag&os.O_TRUNC != 0 {
		if err := f.Truncate(0); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, nil
}

// Open is CreateFile for a file or a directory that others may read, write, rename and remove meanwhile.
func Open(name string, access, mode uint32) (windows.Handle, error) {
	long, err := LongPath(name)
	if err != nil {
		return 0, err
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	return windows.CreateFile(&long[0], access, share, nil, mode, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
}

// LongPath returns name in the form that may have more than 260 characters, with a final zero.
func LongPath(name string) ([]uint16, error) {
	abs, err := filepath.Abs(name)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(abs, `\\`) {
		abs = `\\?\` + abs
	}
	return windows.UTF16FromString(abs)
}

// RemoveAll is [os.RemoveAll], also where the call with which that deletes is not implemented, as in Wine.
func RemoveAll(name string) error {
	err := os.RemoveAll(name)
	if !errors.Is(err, windows.ERROR_INVALID_FUNCTION) {
		return err
	}
	// The walk does not follow links, and has each directory before its entries.
	var all []string
	err = filepath.WalkDir(name, func(at string, _ os.DirEntry, err error) error {
		all = append(all, at)
		return err
	})
	for _, at := range slices.Backward(all) {
		err = errors.Join(err, os.Remove(at))
	}
	return err
}

// TryLock takes an advisory lock on f in place of the one that f has, unless another open file has a conflicting one.
// Closing f releases it.
func TryLock(f *os.File, exclusive bool) (taken bool, err error) {
	// A lock keeps readers out of its range here, so it covers a byte far beyond the end.
	at := &windows.Overlapped{OffsetHigh: 1 << 30}
	h := windows.Handle(f.Fd())
	_ = windows.UnlockFileEx(h, 0, 1, 0, at) // f may have no lock

	var flags uint32 = windows.LOCKFILE_FAIL_IMMEDIATELY
	if exclusive {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	err = windows.LockFileEx(h, flags, 0, 1, 0, at)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return false, nil
	}
	return err == nil, err
}

// Inode returns 0: Windows has the number of a file only for an open handle.
func Inode(os.FileInfo) uint64 { return 0 }

// Allocated returns the size of a file. Holes count too.
func Allocated(info os.FileInfo) int64 { return info.Size() }

// Space returns the size in bytes of the file system that holds name, its free part, and the part of that which this
// user may take.
func Space(name string) (total, free, avail int64, err error) {
	info, err := os.Stat(name)
	if err != nil {
		return 0, 0, 0, err
	}
	dir := name
	if !info.IsDir() {
		dir = filepath.Dir(name)
	}
	var t, f, a uint64
	long, err := LongPath(dir)
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(&long[0], &a, &t, &f)
	}
	if err != nil {
		return 0, 0, 0, &os.PathError{Op: "statfs", Path: name, Err: err}
	}
	// Under a quota the total is that of the user, and the free part that of the disk.
	return int64(t), int64(min(f, t)), int64(a), nil
}

// SameOwner returns false: it is not known.
func SameOwner(string, string) bool { return false }
