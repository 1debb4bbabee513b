//go:build unix

package storetool

import (
	"errors"

	"golang.org/x/sys/unix"

	"rmq/internal/base/vfs"
)

// nextData skips a hole of a sparse file. It returns the first offset in [pos, to] that may hold other bytes than
// zeros.
func nextData(f vfs.File, pos, to int64) int64 {
	fd, ok := f.Fd()
	if !ok || pos >= to {
		return pos
	}
	at, err := unix.Seek(int(fd), pos, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO): // nothing but a hole up to the end
		return to
	case err != nil:
		return pos // not every file system supports SEEK_DATA: read the bytes
	}
	return min(at, to)
}
