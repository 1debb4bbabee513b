package engine

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/commitlog"
	"rmq/internal/base/vfs"
)

// Proves that pages are released only while writes are slow and the log grows fast, never those that are unflushed or kept,
// and not while a consumer reads that far back.
func TestRecycler(t *testing.T) {
	const body = 1 << 20
	var now atomic.Int64
	now.Store(time.Now().UnixNano())
	s := open(t, Options{
		Flush: AsyncFlush,
		FS:    vfs.OS, Dir: t.TempDir(), SegmentBytes: 20 << 20, TailCache: 2 << 20, MaxHashSlots: 64, MaxIndexEntries: 1024,
		FlushInterval: time.Hour, MaxUnflushed: 1 << 30, Retention: RetentionOptions{Disabled: true},
		Clock: func() time.Time { return time.Unix(0, now.Load()) },
	})
	defer func() { require.NoError(t, s.Close()) }()

	// The test takes the place of the goroutine that releases.
	var cpu, cost atomic.Int64
	kick, release := s.log.RecycleByHand(func() time.Duration { return time.Duration(cpu.Add(cost.Load())) })

	rec := record("T", 0, make([]byte, body), "k")
	slow := func(nsPerByte float64, pause time.Duration) bool {
		cost.Store(int64(nsPerByte * body))
		for i := range 2*commitlog.RecycleStep/body + 2 {
			if i == commitlog.RecycleStep/body+1 && len(kick) > 0 {
				<-kick // of a step that began at another cost
			}
			now.Add(int64(pause))
			mustAppend(t, s, rec)
		}
		require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
		return len(kick) > 0
	}
	require.False(t, slow(0.5, time.Millisecond), "pages are cheap")
	require.False(t, slow(2.5, time.Second), "the writer has time")
	require.True(t, slow(2.5, 3*time.Millisecond))

	release()
	require.Zero(t, s.Stats().RecycledBytes, "nothing is flushed")
	require.NoError(t, s.Flush(t.Context()))

	r, err := s.Get("T", 0, 0, 2, body)
	require.NoError(t, err)
	require.Positive(t, s.Stats().MappedBytes)
	r.Release()
	release()
	require.Zero(t, s.Stats().RecycledBytes, "a consumer is at the beginning")

	now.Add(int64(commitlog.ReaderGrace))
	r = mustLookup(t, s, 0)
	r.Release()
	header, err := s.ReadRaw(0, 64, UptoWritten) // as raft's comparison of logs does
	require.NoError(t, err)
	header.Release()
	release()
	flushed := s.Stats().Flushed
	require.Equal(t, flushed-flushed%commitlog.RecycleStep-commitlog.RecycleStep, s.Stats().RecycledBytes)
	if canEvict(t, s) {
		require.False(t, residency(t, s)(0), "the consumer's mapping keeps the page")
	}

	r, err = s.Get("T", 0, 1, 1, body)
	require.NoError(t, err)
	require.Equal(t, 1, r.Count(), "it comes from the disk")
	r.Release()
}
