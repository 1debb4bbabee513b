package commitlog

import (
	"fmt"
	"os"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// longLog is a log of so many full segments. It is not shared.
func longLog(tb testing.TB, segments int64) *CommitLog {
	tb.Helper()
	o := Options{FS: vfstest.NewHeap(), CommitLogDir: "/log", StoreClock: time.Now, SegmentBytes: 1 << 20}
	require.NoError(tb, o.FS.MkdirAll(o.CommitLogDir, 0o755))
	for i := range segments {
		f, err := o.FS.OpenFile(path.Join(o.CommitLogDir, format.FileName(i*o.SegmentBytes)), os.O_RDWR|os.O_CREATE, 0o644)
		require.NoError(tb, err)
		require.NoError(tb, f.Truncate(o.SegmentBytes))
		require.NoError(tb, f.Close())
	}
	files, err := mappedfile.Open(mappedfile.Options{FS: o.FS, Dir: o.CommitLogDir, FileBytes: o.SegmentBytes})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, files.Close()) })
	l := New(&o, files, nil, queue.NewTable(queue.Options{FS: o.FS, Dir: "/q"}))
	end := files.Next()
	l.startAt(end, end, end, end)
	return l
}

// flushFrom starts write-back of what lies behind pos, and syncs it.
func (l *CommitLog) flushFrom(pos int64) error {
	l.Flushed.Rewind(pos)
	if err := l.startWriteback(pos, l.Written.Load()); err != nil {
		return err
	}
	return l.syncRange(pos, l.Written.Load())
}

// TestFlushLeavesOldSegmentsAlone proves that a flush looks only at the segments that it flushes, so that it costs the same
// however long the log is.
func TestFlushLeavesOldSegmentsAlone(t *testing.T) {
	l := longLog(t, 20)
	end := l.Written.Load()
	files := l.Files.Files()
	old := append([]*mappedfile.MappedFile{}, files...)
	clear(files[1:18]) // who looks at one of them panics; the first says where the log begins
	defer copy(files, old)
	for _, from := range []int64{end - disk.PageBytes, old[18].Start() + disk.PageBytes} {
		require.NotPanics(t, func() { require.NoError(t, l.flushFrom(from)) })
		require.Equal(t, end, l.Flushed.Load())
	}
}

// BenchmarkFlush is what a sync of the newest page costs beside the disk, in a log of a few segments and of thousands:
// retention keeps days of them.
func BenchmarkFlush(b *testing.B) {
	for _, segments := range []int64{5, 5000} {
		b.Run(fmt.Sprintf("segments=%d", segments), func(b *testing.B) {
			l := longLog(b, segments)
			end := l.Written.Load()
			b.ReportAllocs()
			for b.Loop() {
				if err := l.flushFrom(end - disk.PageBytes); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
