//go:build !linux

package storetool

import (
	"path"

	"rmq/engine/internal/disk"
	"rmq/internal/base/vfs"
)

// lockHolder returns the process that holds the lock of a store, or 0. -1 is a process whose id is not known.
func lockHolder(fsys vfs.FS, name string) int {
	pid, held := vfs.LockHolder(name)
	if !held || pid != 0 {
		return pid
	}
	abort, _ := disk.ReadFileOrNone(fsys, path.Join(path.Dir(name), "abort")) // without it the id is not known
	if pid = owner(abort); pid == 0 {
		return -1
	}
	return pid
}
