package layout

import (
	"errors"
	"io"
	"path"

	"rmq/internal/base/vfs"
)

// lockName is Apache's lock file, in the root.
const lockName = "lock"

// Locks are the locks of one open store, in the order in which they were taken.
type Locks []io.Closer

// AcquireLocks locks root and the other directories that the store writes to, for this process.
// It creates missing ones for this user alone, because they will contain messages.
//
// The root is locked as Apache does, by an fcntl lock on its file "lock", so either broker keeps
// the other one out. Two roots may name the same commit log or queue directory. Such a directory
// must contain nothing but its own files, so the directory itself is locked and no file is left
// in it. A directory in use yields a [*vfs.LockedError] with the holder's process id.
func AcquireLocks(fsys vfs.FS, root string, dirs ...string) (io.Closer, error) {
	var held Locks
	take := func(name string) error {
		l, err := fsys.Lock(name)
		if err != nil {
			return errors.Join(err, held.Close())
		}
		held = append(held, l)
		return nil
	}

	if err := fsys.MkdirAll(root, 0o700); err != nil {
		return nil, err
	}
	if err := take(path.Join(root, lockName)); err != nil {
		return nil, err
	}

	// Directories may coincide, and a second lock of the same one would fail.
	seen := map[string]bool{path.Clean(root): true}
	for _, dir := range dirs {
		dir = path.Clean(dir)
		if seen[dir] {
			continue
		}
		seen[dir] = true
		if err := fsys.MkdirAll(dir, 0o700); err != nil {
			return nil, errors.Join(err, held.Close())
		}
		if err := take(dir); err != nil {
			return nil, err
		}
	}
	return held, nil
}

// Close releases the locks, the root's last.
func (l Locks) Close() error {
	var errs []error
	for i := len(l) - 1; i >= 0; i-- {
		errs = append(errs, l[i].Close())
	}
	return errors.Join(errs...)
}
