package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/windows"

	"rmq/internal/base/host"
)

func (osFS) Lock(name string) (io.Closer, error) {
	take := lockFile
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		take = lockDir
	}
	release, err := take(name)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return nil, &LockedError{Path: name}
	}
	if err != nil {
		return nil, &os.PathError{Op: "lock", Path: name, Err: err}
	}
	return closer(sync.OnceValue(release)), nil
}

type closer func() error

func (c closer) Close() error { return c() }

// lockFile locks byte 0, as Java does, and writes [LockText].
func lockFile(name string) (release func() error, err error) {
	f, err := host.OpenFile(name, os.O_RDWR|os.O_CREATE, FileMode)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	release, err = lockFirstByte(f, windows.LOCKFILE_EXCLUSIVE_LOCK)
	if err != nil {
		return nil, err
	}
	if _, err = f.WriteAt([]byte(LockText), 0); err == nil {
		err = f.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, release())
	}
	return release, nil
}

// lockFirstByte owns f: release closes it, and so does a failure.
func lockFirstByte(f *os.File, flags uint32) (release func() error, err error) {
	h := windows.Handle(f.Fd())
	if err := windows.LockFileEx(h, flags|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, new(windows.Overlapped)); err != nil {
		_ = f.Close() // nothing was written
		return nil, err
	}
	return func() error {
		// Windows may take its time to release the lock of a closed handle.
		return errors.Join(windows.UnlockFileEx(h, 0, 1, 0, new(windows.Overlapped)), f.Close())
	}, nil
}

// lockDir creates a kernel object that is named after the identity of a directory, since a directory has no bytes to
// lock. The object ends with its last handle, so also with a process that is killed.
func lockDir(name string) (release func() error, err error) {
	dir, err := host.Open(name, 0, windows.OPEN_EXISTING)
	if err != nil {
		return nil, err
	}
	var id windows.ByHandleFileInformation
	if err := errors.Join(windows.GetFileInformationByHandle(dir, &id), windows.CloseHandle(dir)); err != nil {
		return nil, err
	}

	object := fmt.Sprintf(`Global\rmq-lock-%x-%x-%x`, id.VolumeSerialNumber, id.FileIndexHigh, id.FileIndexLow)
	event, err := windows.CreateEvent(nil, 0, 0, windows.StringToUTF16Ptr(object))
	switch {
	case errors.Is(err, windows.ERROR_ALREADY_EXISTS):
		_ = windows.CloseHandle(event) // the holder keeps it
		return nil, windows.ERROR_LOCK_VIOLATION
	case errors.Is(err, windows.ERROR_ACCESS_DENIED): // a process of another user has it
		return nil, windows.ERROR_LOCK_VIOLATION
	case err != nil:
		return nil, err
	}
	return func() error { return windows.CloseHandle(event) }, nil
}

// LockHolder reports whether a process has the lock of the lock file name. Windows does not tell which: pid is 0.
func LockHolder(name string) (pid int, held bool) {
	f, err := host.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return 0, false
	}
	release, err := lockFirstByte(f, 0)
	if err == nil {
		_ = release() // taken only as a test
	}
	return 0, errors.Is(err, windows.ERROR_LOCK_VIOLATION)
}
