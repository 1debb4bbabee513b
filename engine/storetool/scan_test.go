package storetool

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// scanned returns the positions of the records in a period.
func scanned(t *testing.T, fsys vfs.FS, p period) (positions []int64, skipped int64) {
	t.Helper()
	skipped, err := Scan(t.Context(), Options{FS: fsys, Dir: "store"}, p.from, p.to, func(r *message.Record) error {
		positions = append(positions, r.PhysicalOffset)
		return nil
	})
	require.NoError(t, err)
	return positions, skipped
}

// A period gives exactly its records, and corruption counts only in the segments that it needs.
func TestScanOfAPeriod(t *testing.T) {
	second := func(i int) time.Time { return time.Unix(1_800_000_000+int64(i), 0) }
	var now atomic.Int32
	h := vfstest.NewHeap()
	o := small(h, "store")
	o.Clock = func() time.Time { return second(int(now.Load())) }
	s := openEngine(t, o)
	var all []int64
	for range 300 {
		all = append(all, sendTo(t, s, 0, true).Pos)
		now.Add(1)
	}
	require.NoError(t, s.Close())

	for from := range 290 {
		got, skipped := scanned(t, h, period{second(from), second(from + 10)})
		require.Equal(t, all[from:from+10], got)
		require.Zero(t, skipped)
	}

	for _, i := range []int{5, 280, 299} {
		name, off := logFile(all[i])
		patch(t, h, name, off+100, add(1))
	}
	got, skipped := scanned(t, h, period{})
	require.Len(t, got, 297)
	require.Equal(t, 3*(all[1]-all[0]), skipped)
	got, skipped = scanned(t, h, period{second(140), second(160)})
	require.Equal(t, all[140:160], got)
	require.Zero(t, skipped)

	failing := &flakyLog{FS: h, to: 1 << 30, spoil: func([]byte) (int, error) { return 0, vfs.ErrIO }}
	_, err := Scan(t.Context(), Options{FS: failing, Dir: "store"}, time.Time{}, time.Time{}, func(*message.Record) error { return nil })
	require.ErrorIs(t, err, vfs.ErrIO)
}

// A broker overtakes the scan after any one of its reads. That causes no gap, and is no corruption.
func TestScanBesideAWriter(t *testing.T) {
	labtest.Long(t)
	for read, overtaken := 0, true; overtaken; read++ {
		h := vfstest.NewHeap()
		o := small(h, "store")
		o.SegmentBytes = 2 * readAhead
		s := openEngine(t, o)
		all := []int64{sendTo(t, s, 0, true).Pos}
		busy := &flakyLog{FS: h, from: read, to: read + 1, spoil: func(b []byte) (int, error) {
			for s.Written() < readAhead+4096 {
				all = append(all, sendTo(t, s, 0, true).Pos)
			}
			return len(b), nil
		}}
		got, skipped := scanned(t, busy, period{})
		require.NoError(t, s.Close())
		require.Zero(t, skipped, "read %d", read)
		require.NotEmpty(t, got)
		require.Equal(t, all[:len(got)], got)
		overtaken = len(all) > 1
	}
}
