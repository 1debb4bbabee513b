package vfstest

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
)

// Proves that rules in text mean what they say, and that mistakes are told with the line.
func TestParseRules(t *testing.T) {
	rules, err := ParseRules("# a comment\n\nsync *commitlog* nth=2 onward err=EIO short=3\nwrite * delay=20ms\nusage * full=95\n")
	require.NoError(t, err)
	require.Equal(t, []Rule{
		{Op: vfs.OpSync, Match: "*commitlog*", Nth: 2, Onward: true, Err: syscall.EIO, Short: 3},
		{Op: vfs.OpWrite, Match: "*", Delay: 20 * time.Millisecond},
		{Op: vfs.OpUsage, Match: "*", Full: 95},
	}, rules)
	f := NewFaulty(NewHeap(), rules...)
	file, err := f.OpenFile("/commitlog", os.O_CREATE|os.O_RDWR, 0o644)
	require.NoError(t, err)
	defer file.Close()
	began := time.Now()
	_, err = file.WriteAt([]byte("x"), 0)
	require.NoError(t, err)
	require.GreaterOrEqual(t, time.Since(began), 20*time.Millisecond)
	require.NoError(t, file.Sync())
	require.ErrorIs(t, file.Sync(), syscall.EIO)
	require.ErrorIs(t, file.Sync(), syscall.EIO)
	u, err := f.Usage("/")
	require.NoError(t, err)
	require.InDelta(t, u.Total/20, u.Free, 100, "5 % are free")
	require.Equal(t, u.Free, u.Avail)
	for text, want := range map[string]string{
		"nonsense *": "begin with one of", "sync": "pattern", "sync * err=EPERM": "use EIO", "sync * nth=x": "sync * nth=x", "sync * what": "use nth",
	} {
		_, err := ParseRules(text)
		require.ErrorContains(t, err, want)
	}
}

// Proves that a bad sector fails the reads of its page alone, and only until the page is written.
func TestBadSector(t *testing.T) {
	rules, err := ParseRules("read /a sector=5000 err=EIO")
	require.NoError(t, err)
	heap := NewHeap()
	require.NoError(t, vfs.WriteSynced(heap, "/a", 0, 0o644, make([]byte, 3*4096)))
	f, err := NewFaulty(heap, rules...).OpenFile("/a", os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()

	page := make([]byte, 4096)
	for _, written := range []int64{0, 4096} {
		for off, want := range map[int64]error{0: nil, 1: vfs.ErrIO, 8191: vfs.ErrIO, 8192: nil} {
			_, err = f.ReadAt(page, off)
			require.ErrorIs(t, err, want, "at %d", off)
		}
		_, err = f.WriteAt(page, written)
		require.NoError(t, err)
	}
	_, err = f.ReadAt(page, 4096)
	require.NoError(t, err)
}
