//go:build explore

package explore

import (
	"os"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

const bucketDir = "/bucket"

// bucket is the directory that all nodes upload to.
type bucket struct {
	disk *vfstest.Heap
	away atomic.Bool
}

// mounted is the drive of one process, with the bucket. Each step there takes a moment, so that events fall between an
// upload, its commit and its head. A process that has ended reaches the bucket no more.
type mounted struct {
	vfs.FS
	bucket *bucket
	ended  *atomic.Bool
}

func (m mounted) at(name string) (vfs.FS, error) {
	if !strings.HasPrefix(name, bucketDir) {
		return m.FS, nil
	}
	time.Sleep(3 * time.Millisecond)
	if m.ended.Load() || m.bucket.away.Load() {
		return nil, &os.PathError{Op: "reach", Path: name, Err: vfs.ErrIO}
	}
	return m.bucket.disk, nil
}

// on calls f with the file system that has name.
func on[T any](m mounted, name string, f func(vfs.FS) (T, error)) (none T, err error) {
	fsys, err := m.at(name)
	if err != nil {
		return none, err
	}
	return f(fsys)
}

func (m mounted) do(name string, f func(vfs.FS) error) error {
	_, err := on(m, name, func(fsys vfs.FS) (bool, error) { return true, f(fsys) })
	return err
}

func (m mounted) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	return on(m, name, func(fsys vfs.FS) (vfs.File, error) { return fsys.OpenFile(name, flag, perm) })
}

func (m mounted) Stat(name string) (os.FileInfo, error) {
	return on(m, name, func(fsys vfs.FS) (os.FileInfo, error) { return fsys.Stat(name) })
}

func (m mounted) ReadDir(name string) ([]os.DirEntry, error) {
	return on(m, name, func(fsys vfs.FS) ([]os.DirEntry, error) { return fsys.ReadDir(name) })
}

func (m mounted) MkdirAll(name string, perm os.FileMode) error {
	return m.do(name, func(fsys vfs.FS) error { return fsys.MkdirAll(name, perm) })
}

func (m mounted) Remove(name string) error {
	return m.do(name, func(fsys vfs.FS) error { return fsys.Remove(name) })
}

func (m mounted) Rename(from, to string) error {
	return m.do(from, func(fsys vfs.FS) error { return fsys.Rename(from, to) })
}

func (m mounted) SyncDir(name string) error {
	return m.do(name, func(fsys vfs.FS) error { return fsys.SyncDir(name) })
}

// tierKeys make a node upload at once, and keep only the end of its log.
var tierKeys = map[string]string{
	"tieredStoreFilePath": bucketDir, "tieredStoreGroupCommitSize": "16384", "tieredStoreGroupCommitTimeout": "2500",
	"mappedFileSizeCommitLog": "65536", "fileReservedSize": "1", "cleanResourceInterval": "500", "objectStoreUploads": "2",
}

func noBucket(w *world) string {
	if !w.set.tier {
		return "there is no bucket"
	}
	return ""
}

// fill sends so much to another topic that the messages so far may leave the disks.
func (w *world) fill() error {
	leader := w.leader()
	for range 14 {
		if _, err := w.clients.Call(leader, sendRequest("Padding", 0, strings.Repeat(".", 15000), 0, nil)); err != nil {
			w.log.note("the padding: %v", err) // a node may be on its way out
			break
		}
	}
	return nil
}
