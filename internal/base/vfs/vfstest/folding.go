package vfstest

import (
	"os"
	"path"
	"strings"
	"syscall"

	"rmq/internal/base/vfs"
)

// FoldingFS ignores the case of names and keeps it, as macOS and Windows do. Like Windows it makes no name with |.
type FoldingFS struct{ vfs.FS }

// find returns name with the case of the entries that exist.
func (f FoldingFS) find(name string) string {
	at := "/"
	for part := range strings.SplitSeq(name, "/") {
		entries, _ := f.FS.ReadDir(at)
		for _, e := range entries {
			if strings.EqualFold(e.Name(), part) {
				part = e.Name()
			}
		}
		at = path.Join(at, part)
	}
	return at
}

// OpenFile implements [vfs.FS].
func (f FoldingFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	return f.FS.OpenFile(f.find(name), flag, perm)
}

// Stat implements [vfs.FS].
func (f FoldingFS) Stat(name string) (os.FileInfo, error) { return f.FS.Stat(f.find(name)) }

// ReadDir implements [vfs.FS].
func (f FoldingFS) ReadDir(name string) ([]os.DirEntry, error) { return f.FS.ReadDir(f.find(name)) }

// Remove implements [vfs.FS].
func (f FoldingFS) Remove(name string) error { return f.FS.Remove(f.find(name)) }

// RemoveAll implements [vfs.FS].
func (f FoldingFS) RemoveAll(name string) error { return f.FS.RemoveAll(f.find(name)) }

// SyncDir implements [vfs.FS].
func (f FoldingFS) SyncDir(name string) error { return f.FS.SyncDir(f.find(name)) }

// MkdirAll implements [vfs.FS].
func (f FoldingFS) MkdirAll(name string, perm os.FileMode) error {
	if strings.Contains(name, "|") {
		return &os.PathError{Op: "mkdir", Path: name, Err: syscall.EINVAL}
	}
	return f.FS.MkdirAll(f.find(name), perm)
}
