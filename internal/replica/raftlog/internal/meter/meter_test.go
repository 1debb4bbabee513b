package meter

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// Proves that two slow writes leave the median alone, and that a third does not.
func TestDiskMeter(t *testing.T) {
	var m Disk
	require.Zero(t, m.Median())
	for _, took := range []time.Duration{1, 2, 3, 900, 800} {
		m.add(took)
	}
	require.EqualValues(t, 3, m.Median())
	m.add(700)
	require.EqualValues(t, 700, m.Median())
}

// Proves that probes time what an entry waits for in each flush mode, that one which fails is no sample, and that they
// leave no file.
func TestProbe(t *testing.T) {
	for syncs, slow := range map[bool]time.Duration{false: time.Second, true: 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			fsys := vfstest.NewFaulty(vfstest.NewHeap())
			require.NoError(t, fsys.MkdirAll("d", 0o700))
			d := NewDisk(fsys, "d", syncs)
			g := run.New(t.Context(), "test")
			g.Go("meter", func(ctx context.Context) error {
				d.Run(ctx, nil)
				return nil
			})
			median := func(rules ...vfstest.Rule) time.Duration {
				fsys.Clear()
				for _, r := range rules {
					fsys.Add(r)
				}
				for range 3 {
					synctest.Wait()
					d.Probe()
					time.Sleep(time.Minute) // virtual
				}
				return d.Median()
			}
			require.Equal(t, slow, median(vfstest.Rule{Op: vfs.OpWrite, Delay: time.Second}, vfstest.Rule{Op: vfs.OpSync, Delay: 2 * time.Second}))
			require.Equal(t, slow, median(vfstest.Rule{Op: vfs.OpWrite, Err: syscall.EIO}))
			require.Equal(t, time.Nanosecond, median())
			files, err := fsys.ReadDir("d")
			require.NoError(t, err)
			require.Empty(t, files)
			g.Cancel()
			require.NoError(t, g.Wait())
		})
	}
}

// Proves which step a round trip asks for.
func TestPaceFor(t *testing.T) {
	beat := 300 * time.Millisecond
	for trip, want := range map[time.Duration]int{
		0: 0, 40 * time.Millisecond: 0, 60 * time.Millisecond: 0, 61 * time.Millisecond: 1, 120 * time.Millisecond: 1, 240 * time.Millisecond: 2,
		400 * time.Millisecond: 3, time.Minute: 3,
	} {
		require.Equal(t, want, paceFor(trip, beat), trip)
	}
	require.Equal(t, 1, paceFor(300*time.Millisecond, time.Second))
}

// Proves that the timeouts rise at once, and fall only after an unbroken run of fast round trips.
func TestPace(t *testing.T) {
	var p Pace
	for range 2 {
		require.Equal(t, 1, p.Step(300*time.Millisecond, time.Second))
		for range paceCalm - 1 {
			require.Equal(t, 1, p.Step(time.Millisecond, time.Second))
		}
	}
	require.Zero(t, p.Step(time.Millisecond, time.Second))
}

// Proves that slow voters count only if a majority needs them.
func TestMajorityTrip(t *testing.T) {
	require.Zero(t, MajorityTrip([]time.Duration{0, 0, 0}))
	require.EqualValues(t, 2, MajorityTrip([]time.Duration{0, 9, 2}))
	require.EqualValues(t, 9, MajorityTrip([]time.Duration{0, 9, 0}))
	require.EqualValues(t, 3, MajorityTrip([]time.Duration{0, 9, 2, 8, 3}))
}
