//go:build linux

package drive

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// removeRemains removes the drives of this machine whose servers were killed. A live server holds a lock on its image.
func removeRemains() error {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	var errs []error
	for line := range strings.Lines(string(mounts)) {
		at, what, _ := strings.Cut(line, " - ")
		fields := strings.Fields(at)
		if len(fields) > 4 && strings.HasPrefix(what, "fuse."+serverName+" ") {
			mountPoint := fields[4]
			errs = append(errs, layout(filepath.Dir(mountPoint)).removeIfDead())
		}
	}
	return errors.Join(errs...)
}

func (l layout) removeIfDead() error {
	f, err := os.Open(l.image())
	if errors.Is(err, fs.ErrNotExist) {
		return l.remove()
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing was written

	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil // it is in use
	}
	if err != nil {
		return err
	}
	return l.remove()
}
