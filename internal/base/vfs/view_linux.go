//go:build !plain

package vfs

import (
	"errors"
	"os"
	"slices"
	"sync"
	"unsafe"

	"github.com/edsrzf/mmap-go"
	"golang.org/x/sys/unix"
)

func (f *osFile) View(off, n int64) (View, error) {
	mm, err := f.mapRegion(off, n, mmap.RDONLY)
	if err != nil {
		return nil, err
	}
	return newView(f, off, mm), nil
}

func (v *osView) Stream() bool { return unix.Madvise(v.mm, unix.MADV_NORMAL) == nil }

func (v *osView) Resident(off int64) bool {
	return v.allResident(Extent{off, off + 1})
}

func (v *osView) allResident(e Extent) bool {
	var states [256]byte
	size := os.Getpagesize()
	for b := range slices.Chunk(v.pages(e), len(states)*size) {
		_, _, errno := unix.Syscall(unix.SYS_MINCORE,
			uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), uintptr(unsafe.Pointer(&states)))
		if errno != 0 || slices.ContainsFunc(states[:(len(b)+size-1)/size], func(s byte) bool { return s&1 == 0 }) {
			return false
		}
	}
	return true
}

// loadByReading is Load for a kernel that has no call for it.
func (v *osView) loadByReading(extents []Extent) error {
	for _, e := range extents {
		if !v.allResident(e) {
			if err := v.read(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// requestBytes is the kernel's default read-ahead. It may ignore the rest of a longer request.
const requestBytes = 128 << 10

func (m *osMapping) Request(extents []Extent) {
	parts := make([]Extent, 0, adviceVector)
	for _, e := range extents {
		for from := e.From &^ (pageBytes - 1); from < e.To; from += requestBytes {
			parts = append(parts, Extent{from, min(from+requestBytes, e.To)})
		}
	}
	_ = m.advise(parts, unix.MADV_WILLNEED) // Load reports what cannot be read
}

func (v *osView) Load(extents []Extent) error {
	// mincore reads only the page table, where populating visits each page, also those between the records.
	if len(extents) == 1 && v.allResident(extents[0]) {
		return nil
	}
	switch err := v.advise(extents, unix.MADV_POPULATE_READ); {
	case errors.Is(err, unix.EINVAL): // before Linux 5.14
		return v.loadByReading(extents)
	case err != nil:
		return &os.PathError{Op: "madvise", Path: v.name, Err: err}
	}
	return nil
}

func (m *osMapping) Advise(e Extent, a Advice) {
	if a == WillRead {
		m.Request([]Extent{e})
		return
	}
	advice := [...]int{
		SmallPages: unix.MADV_RANDOM,
		HugePages:  unix.MADV_HUGEPAGE,
		WillWrite:  unix.MADV_POPULATE_WRITE,
		Unused:     unix.MADV_DONTNEED,
	}
	_ = unix.Madvise(m.pages(e), advice[a]) // only advice
}

// adviceVector is the number of extents in one call.
const adviceVector = 128

// advise gives advice for many extents with one call where the kernel allows that.
func (m *osMapping) advise(extents []Extent, advice int) error {
	if len(extents) == 1 || ownProcess() < 0 {
		return m.adviseEach(extents, advice)
	}
	var iov [adviceVector]unix.Iovec
	for part := range slices.Chunk(extents, len(iov)) {
		want := 0
		for i, e := range part {
			b := m.pages(e)
			iov[i].Base = &b[0]
			iov[i].SetLen(len(b))
			want += len(b)
		}
		// A short count has no error number. The single calls find it.
		if processMadvise(ownProcess(), iov[:len(part)], advice) != want {
			if err := m.adviseEach(part, advice); err != nil {
				return err
			}
		}
	}
	return nil
}

// ownProcess returns a descriptor of this process for process_madvise. It returns -1 if that call cannot load pages:
// before Linux 6.13, and under the usual seccomp profile of a container.
var ownProcess = sync.OnceValue(func() int {
	fd, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return -1
	}
	size := os.Getpagesize()
	if page, free, err := Anonymous(size); err == nil {
		defer free() //nolint:errcheck // one page
		iov := []unix.Iovec{{Base: &page[0]}}
		iov[0].SetLen(size)
		if processMadvise(fd, iov, unix.MADV_POPULATE_READ) == size {
			return fd
		}
	}
	_ = unix.Close(fd)
	return -1
})

// processMadvise returns the number of bytes for which the advice was taken, or -1.
func processMadvise(pidfd int, iov []unix.Iovec, advice int) int {
	n, _, errno := unix.Syscall6(unix.SYS_PROCESS_MADVISE,
		uintptr(pidfd), uintptr(unsafe.Pointer(&iov[0])), uintptr(len(iov)), uintptr(advice), 0, 0)
	if errno != 0 {
		return -1
	}
	return int(n)
}
