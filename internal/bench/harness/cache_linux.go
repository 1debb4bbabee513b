package harness

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// DropCache takes the files below dir out of the page cache. Pages that a process has mapped and touched stay.
func DropCache(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		// Skip the lock file: closing a file releases this process's lock on it.
		if err == nil && e.Type().IsRegular() && e.Name() != lockFile {
			err = dropFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // servers remove files meanwhile
		}
		return err
	})
}

// dropFile takes one file out of the page cache.
func dropFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	// Sync first: the kernel does not drop dirty pages.
	syncErr := f.Sync()
	dropErr := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	return errors.Join(syncErr, dropErr, f.Close())
}
