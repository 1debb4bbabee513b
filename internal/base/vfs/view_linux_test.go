//go:build !plain

package vfs

import (
	"bytes"
	"os"
	"path"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Proves for the ways of new and old kernels that loaded pages are touched without a wait for the disk, and that a
// page beyond the end of the file is an error.
func TestViewLoad(t *testing.T) {
	const size = 4 << 20
	var extents []Extent
	for from := int64(4000); from < size; from += 5 * pageBytes { // more than one vector
		extents = append(extents, Extent{from, from + 200})
	}
	dense := func(v *osView, all []Extent) error { return v.Load([]Extent{{all[0].From, all[len(all)-1].To}}) }
	for name, load := range map[string]func(*osView, []Extent) error{"default": (*osView).Load, "old": (*osView).loadByReading, "dense": dense} {
		t.Run(name, func(t *testing.T) {
			f, err := OS.OpenFile(path.Join(t.TempDir(), "f"), os.O_RDWR|os.O_CREATE, 0o600)
			require.NoError(t, err)
			defer f.Close()
			_, err = f.WriteAt(bytes.Repeat([]byte{1}, size), 0)
			require.NoError(t, err)
			require.NoError(t, f.Sync())
			require.NoError(t, f.DropCache(0, 0))
			v, err := f.View(0, size)
			require.NoError(t, err)
			defer v.Close()

			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			var before, after unix.Rusage
			sum := 0
			touch := func() {
				_ = unix.Getrusage(unix.RUSAGE_THREAD, &before)
				for _, e := range extents {
					sum += int(v.Bytes()[e.From] + v.Bytes()[e.To-1])
				}
				_ = unix.Getrusage(unix.RUSAGE_THREAD, &after)
			}
			require.NoError(t, load(v.(*osView), extents))
			for _, e := range extents {
				require.True(t, v.(*osView).allResident(e), "%v is loaded", e)
			}
			require.NoError(t, CatchFault(touch))
			require.Equal(t, 2*len(extents), sum)
			// Linux also counts a fault as major if it only had to wait for a lock.
			require.Equal(t, before.Inblock, after.Inblock, "blocks read from the disk")

			require.NoError(t, f.Truncate(size/2))
			require.Error(t, load(v.(*osView), extents))
			require.ErrorIs(t, CatchFault(touch), ErrFault)
		})
	}
}

// Proves that a bug is not taken for a bad page.
func TestCatchFaultLeavesOtherPanics(t *testing.T) {
	var missing *int
	require.Panics(t, func() { _ = CatchFault(func() { *missing++ }) })
}

// Proves that an interrupted copy leaves no hole. A page beyond the end of the file stands for the kill.
func TestCopyInOrder(t *testing.T) {
	page := os.Getpagesize()
	f, err := OS.OpenFile(path.Join(t.TempDir(), "f"), os.O_RDWR|os.O_CREATE, 0o600)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, f.Truncate(int64(4*page)))
	m, err := f.Map(int64(4*page), true)
	require.NoError(t, err)
	defer m.Close()
	require.NoError(t, f.Truncate(int64(page)))

	for _, n := range []int{1500, 2 * page} {
		for from := page - 700; from < page-600; from++ {
			left := m.Bytes()[from:page]
			clear(left)
			require.ErrorIs(t, CatchFault(func() { CopyInOrder(m.Bytes()[from:], bytes.Repeat([]byte{1}, n)) }), ErrFault)
			require.Equal(t, -1, bytes.IndexByte(bytes.TrimRight(left, "\x00"), 0), "%d bytes at %d", n, from)
		}
	}
}
