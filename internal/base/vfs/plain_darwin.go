package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// reserve allocates the blocks of [off, off+n) that are beyond the size of f. macOS cannot fill a hole.
func reserve(f *os.File, size, off, n int64) error {
	if off+n <= size {
		return nil
	}
	more := unix.Fstore_t{Flags: unix.F_ALLOCATEALL, Posmode: unix.F_PEOFPOSMODE, Length: off + n - size}
	return retry(func() error {
		return unix.FcntlFstore(f.Fd(), unix.F_PREALLOCATE, &more)
	})
}
