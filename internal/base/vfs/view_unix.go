//go:build unix

package vfs

import (
	"io"
	"os"

	"github.com/edsrzf/mmap-go"
	"golang.org/x/sys/unix"
)

// osView is the View of a real file.
type osView struct {
	osMapping
	file *io.SectionReader // the same bytes
}

func newView(f File, off int64, mm mmap.MMap) *osView {
	// Without this advice a fault reads the pages around it too, which a sparse reader never needs.
	_ = unix.Madvise(mm, unix.MADV_RANDOM)
	return &osView{osMapping{name: f.Name(), mm: mm}, io.NewSectionReader(f, off, int64(len(mm)))}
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

// read brings the pages of e into the page cache by reading them.
func (v *osView) read(e Extent) error {
	n := e.To - e.From
	_, err := io.CopyN(io.Discard, io.NewSectionReader(v.file, e.From, n), n)
	return err
}
