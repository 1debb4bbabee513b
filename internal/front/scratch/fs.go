package scratch

import (
	"os"

	"rmq/internal/base/vfs"
)

// FS is the real file system for a store that ends with its process. It skips syncs, and it counts as full only when little
// space is left: a laptop's disk may be above the 90 % at which a broker rejects messages.
var FS vfs.FS = temporaryFS{vfs.OS}

// roomy is the free space, in bytes, from which on the disk counts as at most half full.
const roomy = 1 << 30

type temporaryFS struct{ vfs.FS }

func (fsys temporaryFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := fsys.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return temporaryFile{f}, nil
}

func (temporaryFS) SyncDir(string) error { return nil }
func (temporaryFS) SyncFS(string) error  { return nil }

func (fsys temporaryFS) Usage(name string) (vfs.Usage, error) {
	u, err := fsys.FS.Usage(name)
	u.Free = u.Avail
	u.Total = min(u.Total, u.Avail+roomy)
	return u, err
}

type temporaryFile struct{ vfs.File }

func (temporaryFile) Sync() error     { return nil }
func (temporaryFile) SyncData() error { return nil }
