package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"

	"rmq/internal/base/host"
)

// CanMap reports whether the files of [OS] can be mapped. Windows does not guarantee that a read sees what was stored
// through a mapping, and neither truncates nor removes a mapped file.
const CanMap = false

func mapFile(*os.File, int64, bool) (Mapping, error) { return nil, errors.ErrUnsupported }

func (*plainFile) View(_, _ int64) (View, error) { return nil, errors.ErrUnsupported }

// unixErrors has the errors that callers branch on.
var unixErrors = map[syscall.Errno]syscall.Errno{
	windows.ERROR_DISK_FULL:           syscall.ENOSPC,
	windows.ERROR_HANDLE_DISK_FULL:    syscall.ENOSPC,
	windows.ERROR_DISK_QUOTA_EXCEEDED: syscall.EDQUOT,
	windows.ERROR_NOT_SAME_DEVICE:     syscall.EXDEV,
	windows.ERROR_CRC:                 syscall.EIO,
	windows.ERROR_IO_DEVICE:           syscall.EIO,
	windows.ERROR_FILE_CORRUPT:        syscall.EIO,
	windows.ERROR_DISK_CORRUPT:        syscall.EIO,
}

// portable gives an error of package os its Unix number.
func portable(err error) error {
	if e, ok := errors.AsType[*os.PathError](err); ok {
		e.Err = unixError(e.Err)
	}
	return err
}

func unixError(err error) error {
	code, _ := errors.AsType[syscall.Errno](err)
	if known, ok := unixErrors[code]; ok {
		return known
	}
	return err
}

// allowHoles keeps a file that grows from taking its whole size at once. Without holes it only takes more space.
func allowHoles(f *os.File) {
	var n uint32
	_ = windows.DeviceIoControl(windows.Handle(f.Fd()), windows.FSCTL_SET_SPARSE, nil, 0, nil, 0, &n, nil)
}

// reserve does nothing: a file without holes gets its blocks when it grows.
func reserve(*os.File, int64, int64, int64) error { return nil }

// syncDir flushes a directory where that is possible. It needs the right to write, which a user lacks for the directories
// above the own ones, and not every file system has the call.
func syncDir(name string) error {
	h, err := host.Open(name, windows.GENERIC_WRITE, windows.OPEN_EXISTING)
	if err == nil {
		err = errors.Join(windows.FlushFileBuffers(h), windows.CloseHandle(h))
	}
	impossible := errors.Is(err, fs.ErrPermission) || errors.Is(err, windows.ERROR_INVALID_FUNCTION) || errors.Is(err, errors.ErrUnsupported)
	if err == nil || impossible {
		return nil
	}
	return &os.PathError{Op: "syncdir", Path: name, Err: err}
}

// writeOut makes a file or a directory durable.
func writeOut(name string, isDir bool) error {
	if isDir {
		return syncDir(name)
	}
	f, err := host.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrPermission) {
		return nil // then this process has not written it
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Rename replaces to atomically, also while it is open, where the file system can: NTFS since Windows 10. Elsewhere an
// open target is an error.
func (osFS) Rename(from, to string) error {
	if renameOverOpen(from, to) == nil {
		return nil
	}
	source, err := host.LongPath(from)
	target, targetErr := host.LongPath(to)
	if err = errors.Join(err, targetErr); err == nil {
		err = windows.MoveFileEx(&source[0], &target[0], windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: unixError(err)}
	}
	return nil
}

func renameOverOpen(from, to string) error {
	target, err := host.LongPath(to)
	if err != nil {
		return err
	}
	var info struct { // FILE_RENAME_INFO
		flags     uint32
		root      windows.Handle
		nameBytes uint32
		name      [2048]uint16
	}
	if len(target) > len(info.name) {
		return syscall.ENAMETOOLONG
	}
	info.flags = windows.FILE_RENAME_REPLACE_IF_EXISTS | windows.FILE_RENAME_POSIX_SEMANTICS
	info.nameBytes = uint32(2 * (copy(info.name[:], target) - 1))

	h, err := host.Open(from, windows.DELETE|windows.SYNCHRONIZE, windows.OPEN_EXISTING)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(h) //nolint:errcheck // nothing was written
	return windows.SetFileInformationByHandle(h, windows.FileRenameInfoEx, (*byte)(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)))
}

// Replaced reports whether no directory has a name for f any more.
func Replaced(f File, _ os.FileInfo) bool {
	fd, ok := f.Fd()
	var info windows.ByHandleFileInformation
	return ok && windows.GetFileInformationByHandle(windows.Handle(fd), &info) == nil && info.NumberOfLinks == 0
}

// DataEnd returns to: holes are read like other zeros here.
func DataEnd(_ File, _, to int64) int64 { return to }
