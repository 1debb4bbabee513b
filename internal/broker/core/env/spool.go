package env

import (
	"errors"
	"os"
	"path"
	"sync"

	"rmq/internal/base/memory"
	"rmq/internal/base/vfs"
)

// A spool takes at most maxSpool bytes and a hundredth of the disk, whose use decides about retention.
const (
	maxSpool     = 1 << 30
	spoolsToDisk = 100
)

func (e *Env) spool(name string) *memory.Spool {
	return memory.NewSpool(func() (memory.File, int64, error) { return e.createSpool(name) })
}

// createSpool makes the file for the bytes of slow clients. It is in the store, because a temporary directory may be in memory.
func (e *Env) createSpool(name string) (_ memory.File, room int64, err error) {
	fs := e.FS
	dir := e.Conf().StoreDir()
	disk, err := fs.Usage(dir)
	if err != nil {
		return nil, 0, err
	}
	room = min(maxSpool, disk.Total/spoolsToDisk, disk.Avail/4)
	name = path.Join(dir, "rmq", name)
	f, err := fs.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, 0, err
	}
	s := &spoolFile{File: f, maxDirty: e.Memory.Limit.Of(memory.Spooled) / 2}
	if fs.Remove(name) != nil {
		s.remove = func() error { return fs.Remove(name) }
	}
	return s, room, nil
}

// spoolFile bounds its dirty pages. With too many, the kernel stalls every thread of the control group that needs a page.
type spoolFile struct {
	vfs.File
	remove   func() error // set on a system that cannot remove an open file
	maxDirty int64

	mu    sync.Mutex // held during a sync, so that other writers wait
	dirty int64
}

// WriteAt implements io.WriterAt.
func (f *spoolFile) WriteAt(p []byte, at int64) (int, error) {
	if err := f.admit(int64(len(p))); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, at)
}

func (f *spoolFile) admit(bytes int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dirty += bytes; f.dirty <= f.maxDirty {
		return nil
	}
	f.dirty = bytes
	return f.SyncData()
}

// Close removes the file.
func (f *spoolFile) Close() error {
	err := f.File.Close()
	if f.remove != nil {
		err = errors.Join(err, f.remove())
	}
	return err
}
