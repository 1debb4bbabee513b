//go:build plain

package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// reserve allocates the blocks of [off, off+n) and leaves the size of f alone, as on the other systems.
func reserve(f *os.File, _, off, n int64) error {
	return retry(func() error {
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, off, n)
	})
}
