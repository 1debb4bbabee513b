package labtest

import (
	"os"

	"rmq/internal/base/vfs"
)

// A developer's disk may be above the 90 % at which a store rejects messages, or lack the gigabytes that a benchmark plans
// for and does not write. So a package whose tests use the real disk imports this one. Later tiers see the true figures, as
// their programs do.
func init() {
	if firstTier() {
		vfs.OS = halfEmpty{vfs.OS}
	}
}

var realDisk = vfs.OS

// halfEmpty reports a large disk that is half empty.
type halfEmpty struct{ vfs.FS }

func (fsys halfEmpty) Usage(name string) (vfs.Usage, error) {
	u, err := fsys.FS.Usage(name)
	u.Total = 128 << 30
	u.Free = u.Total / 2
	u.Avail = u.Free
	return u, err
}

// InMemory moves the temporary directories of the first tier to tmpfs, if that has room and TMPDIR is not set. Call it in
// TestMain of a package that makes many stores, and depends on no property of a disk: it saves a quarter of their CPU time.
func InMemory() {
	const dir, room = "/dev/shm", 2 << 30
	if u, err := realDisk.Usage(dir); err != nil || u.Avail < room || !firstTier() || os.Getenv("TMPDIR") != "" {
		return
	}
	if probe, err := os.MkdirTemp(dir, ""); err == nil && os.Remove(probe) == nil {
		_ = os.Setenv("TMPDIR", dir) // the name is valid
		vfs.OS = sparse{vfs.OS}
	}
}

// sparse reserves no blocks. tmpfs would allocate and free each page of a segment, of which a test uses a few.
type sparse struct{ vfs.FS }

func (fsys sparse) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := fsys.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return sparseFile{f}, nil
}

type sparseFile struct{ vfs.File }

func (f sparseFile) Allocate(off, n int64) error {
	last := min(n, 1) // sets the size
	return f.File.Allocate(off+n-last, last)
}
