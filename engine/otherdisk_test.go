package engine

import (
	"context"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// twoDisks refuses to rename files into or out of the directory second.
type twoDisks struct {
	vfs.FS
	second string
}

func (d twoDisks) Rename(from, to string) error {
	if strings.HasPrefix(from, d.second) != strings.HasPrefix(to, d.second) {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: syscall.EXDEV}
	}
	return d.FS.Rename(from, to)
}

// TestLogOnOtherDisk proves that a store whose log is on another disk than its root takes messages, removes expired
// segments, opens again after a kill, and leaves nothing but segments in the log's directory when it closes.
func TestLogOnOtherDisk(t *testing.T) {
	t.Run("heap", func(t *testing.T) {
		heap := vfstest.NewHeap()
		logOnOtherDisk(t, twoDisks{heap, "/second/"}, "/s", "/second/log", func() vfs.FS { return twoDisks{heap.KillImage(), "/second/"} })
	})
	t.Run("os", func(t *testing.T) { // /dev/shm is in memory, and mostly another file system than the temporary directory
		second, err := os.MkdirTemp("/dev/shm", "rmq-test-") //nolint:usetesting // elsewhere than t.TempDir
		if err != nil {
			t.Skip("no second file system: ", err)
		}
		defer os.RemoveAll(second)
		logOnOtherDisk(t, vfs.OS, t.TempDir(), path.Join(second, "log"), nil)
	})
}

// logOnOtherDisk uses a store at root with its log at log. kill, if not nil, gives what a kill leaves of the files.
func logOnOtherDisk(t *testing.T, fsys vfs.FS, root, log string, kill func() vfs.FS) {
	ctx := context.Background()
	o := small(fsys, root)
	o.CommitLogDir, o.Retention.Disabled = log, true
	s := open(t, o)
	all := fill(t, s, 7, 250)
	require.NoError(t, s.WaitDispatchedPos(ctx, s.Visible()))
	if kill != nil {
		killed := o
		killed.FS = kill()
		again := open(t, killed)
		check(t, again, all)
		require.NoError(t, again.Close())
		onlySegments(t, killed.FS, log)
	}
	require.NoError(t, s.Flush(ctx))
	require.NoError(t, s.Checkpoint(ctx))
	expire(t, s, 3)
	require.Equal(t, 3, cleanNow(t, s, RetentionOptions{}))
	require.NoError(t, s.Close())
	onlySegments(t, fsys, log)
	s = open(t, o)
	require.Equal(t, 3*o.SegmentBytes, s.Min())
	fill(t, s, 8, 50)
	require.NoError(t, s.Close())
}

func onlySegments(t *testing.T, fsys vfs.FS, dir string) {
	t.Helper()
	entries := enginetest.List(t, fsys, dir)
	require.NotEmpty(t, entries)
	for _, e := range entries {
		_, err := format.ParseFileName(e.Name())
		require.NoError(t, err)
	}
}
