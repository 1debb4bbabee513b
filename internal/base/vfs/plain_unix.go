//go:build darwin || (linux && plain)

package vfs

import (
	"errors"
	"os"

	"github.com/edsrzf/mmap-go"
	"golang.org/x/sys/unix"
)

// portable returns err, which has its Unix number already.
func portable(err error) error { return err }

// allowHoles does nothing: every file may have them.
func allowHoles(*os.File) {}

func syncDir(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// writeOut hands a file or a directory to the drive. On macOS it may stay in the cache of the drive until a syncDir.
func writeOut(name string, isDir bool) error {
	var st unix.Stat_t
	if !isDir && unix.Stat(name, &st) == nil {
		lockTable.Lock()
		locked := lockTable.held[inodeOf(&st)]
		lockTable.Unlock()
		if locked {
			return nil // closing it would release the lock, and Lock has synced it
		}
	}
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	if err = retry(func() error { return unix.Fsync(int(f.Fd())) }); err != nil {
		err = &os.PathError{Op: "sync", Path: name, Err: err}
	}
	return errors.Join(err, f.Close())
}

func mapFile(f *os.File, n int64, writable bool) (Mapping, error) {
	prot := mmap.RDONLY
	if writable {
		prot = mmap.RDWR
	}
	mm, err := mmap.MapRegion(f, int(n), prot, 0, 0)
	return &osMapping{name: f.Name(), mm: mm}, err
}

func (f *plainFile) View(off, n int64) (View, error) {
	if err := f.checkOpen(); err != nil {
		return nil, err
	}
	mm, err := mmap.MapRegion(f.File, int(n), mmap.RDONLY, 0, off)
	if err != nil {
		return nil, &os.PathError{Op: "mmap", Path: f.Name(), Err: err}
	}
	return newView(f, off, mm), nil
}

func (v *osView) Resident(int64) bool { return false }

func (v *osView) Request(extents []Extent) {
	_ = v.adviseEach(extents, unix.MADV_WILLNEED) // Load reports what cannot be read
}

// Load locks the pages for a moment, because mlock returns when they are in memory.
func (v *osView) Load(extents []Extent) error {
	for _, e := range extents {
		err := unix.Mlock(v.pages(e))
		_ = unix.Munlock(v.pages(e)) // a failed call may have locked a part
		if err != nil {
			if err := v.read(e); err != nil { // the cause may be only the limit of locked memory
				return err
			}
		}
	}
	return nil
}

func (m *osMapping) Advise(Extent, Advice) {}
