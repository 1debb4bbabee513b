//go:build unix

package vfs

import (
	"os"

	"github.com/edsrzf/mmap-go"
	"golang.org/x/sys/unix"
)

// osView is the View of a real file.
type osView struct{ osMapping }

func newView(name string, mm mmap.MMap) *osView {
	// Without this advice a fault reads the pages around it too, which a sparse reader never needs.
	_ = unix.Madvise(mm, unix.MADV_RANDOM)
	return &osView{osMapping{name: name, mm: mm}}
}

// pages returns the bytes of e from the start of its first page. The kernel rounds the end by itself.
func (m *osMapping) pages(e Extent) []byte {
	return m.mm[e.From&^int64(os.Getpagesize()-1) : e.To]
}

func (m *osMapping) Unload(e Extent) {
	_ = unix.Madvise(m.pages(e), unix.MADV_DONTNEED) // only advice
}

// adviseEach gives advice with one call for each extent.
func (m *osMapping) adviseEach(extents []Extent, advice int) error {
	for _, e := range extents {
		if err := retry(func() error { return unix.Madvise(m.pages(e), advice) }); err != nil {
			return err
		}
	}
	return nil
}

// lockBytes is well below the smallest usual RLIMIT_MEMLOCK, 64 KiB.
const lockBytes = 16 << 10

// loadByLocking is Load for a system that has no call for it: mlock returns when the pages are in memory.
func (v *osView) loadByLocking(extents []Extent) error {
	for _, e := range extents {
		for from := e.From; from < e.To; from += lockBytes {
			b := v.pages(Extent{from, min(from+lockBytes, e.To)})
			err := unix.Mlock(b)
			_ = unix.Munlock(b) // a failed call may have locked a part
			if err != nil {
				return &os.PathError{Op: "mlock", Path: v.name, Err: err}
			}
		}
	}
	return nil
}
