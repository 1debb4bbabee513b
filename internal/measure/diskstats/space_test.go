package diskstats

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that zeros count as data inside a log and as reserved at its end, and that an earlier file counts only with its growth.
func TestSpaceOfLogs(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, parts ...[]byte) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), bytes.Join(parts, nil), 0o644))
	}
	text := bytes.Repeat([]byte("x"), 10_001)
	write("removed", text)
	write("kept", text)
	before := FilesIn(dir)
	require.NoError(t, os.Remove(filepath.Join(dir, "removed")))

	write("segment", text, make([]byte, 4<<20), text, make([]byte, 9<<20))
	write("prepared", make([]byte, 1<<20))
	write("empty")
	after := FilesIn(dir)
	if after[filepath.Join(dir, "prepared")] < 1<<20 {
		t.Skip("this file system stores no zeros")
	}
	data, reserved := after.Since(before)
	require.InDelta(t, 2*len(text)+4<<20, data, 256) // a directory can grow
	require.InDelta(t, 10<<20, reserved, 64<<10)
}
