package mappedfile

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// TestPace fills a file on a simulated disk beside a log that grows at a constant rate. The file has to be full before the log
// needs it, and the disk may not be asked for much more than that takes. Beside appends nothing is filled, unless it must be.
func TestPace(t *testing.T) {
	const (
		size = int64(1 << 30)
		disk = 2 << 30 // bytes a second
	)
	for _, c := range []struct {
		name string
		room int64   // bytes until the log needs the file
		rate float64 // of appends, bytes a second
		most float64 // of filling
		sync int64   // bytes appended a sync; 0: the file must be full
	}{
		{"no appends", size / 2, 0, disk, 1 << 10},
		{"a lone producer", size, 2 << 20, 1.4*(2<<20) + paceFloor, 0},
		{"steady", size, 100 << 20, 1.4*100<<20 + paceFloor, 0},
		{"the log is near its end", size / 8, 50 << 20, 8*1.4*50<<20 + paceFloor, 0},
		{"the disk is busy with syncs", size, 100 << 20, 1 << 20, 32 << 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			now, began := time.Unix(0, 0), time.Unix(0, 0)
			from := size - c.room
			p := pace{start: size, size: size, seen: from}
			end := func() int64 { return from + int64(c.rate*now.Sub(began).Seconds()) }
			if c.sync > 0 {
				p.syncs = func() int64 { return end() / c.sync }
			}
			filled := int64(0)
			for filled < size && !p.due(end(), now) {
				filled += fillStep
				now = now.Add(time.Second * fillStep / disk)
				for wait := p.wait(filled, end(), now); wait > 0 && !p.due(end(), now); wait = p.wait(filled, end(), now) {
					now = now.Add(min(wait, yieldStep))
				}
			}
			require.Less(t, end(), size, "the log had to wait")
			require.Equal(t, c.sync == 0 || c.rate == 0, filled == size, "%d filled", filled)
			require.LessOrEqual(t, float64(filled)/now.Sub(began).Seconds(), 1.01*c.most)
		})
	}
}

// Proves that nothing is filled while the log has most of its file left, unless the file has to be filled.
func TestPaceWaitsForNeed(t *testing.T) {
	now := time.Unix(0, 0)
	p := pace{start: 1 << 30, size: 1 << 30, syncs: func() int64 { return 0 }}
	require.Positive(t, p.wait(fillStep, 0, now))
	require.Positive(t, p.wait(fillStep, 100<<20, now.Add(time.Minute)))
	require.False(t, p.due(100<<20, now.Add(time.Minute)))
	require.Positive(t, p.wait(fillStep, 200<<20, now.Add(2*time.Minute)))
	require.Zero(t, p.wait(fillStep, 200<<20, now.Add(3*time.Minute)))
	require.Zero(t, (&pace{start: 1 << 30, size: 1 << 30}).wait(fillStep, 0, now))
}

// TestPaceAfterCalm proves that what was filled while nothing was appended is no reason to pause for long, nor the calm one to hurry.
func TestPaceAfterCalm(t *testing.T) {
	now := time.Unix(0, 0)
	p := pace{start: 1 << 30, size: 1 << 30}
	require.Zero(t, p.wait(500<<20, 0, now))
	now = now.Add(time.Minute)
	require.Zero(t, p.wait(600<<20, 1000, now), "the first append")
	require.InDelta(t, float64(fillStep)/paceFloor, p.wait(600<<20+fillStep, 2000, now).Seconds(), 0.001)
	require.Zero(t, p.wait(602<<20, 2000, now.Add(paceCalm+1)), "calm again")
}

// Proves that a pause in filling ends at once when a caller begins to wait for the file.
func TestYieldEndsForWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAllocator(nil, AllocatorOptions{})
		began := time.Now()
		busy := &pace{append: began, syncs: func() int64 { return 0 }}
		done := make(chan error, 1)
		go func() {
			_, err := a.yield(t.Context(), busy, fillStep)
			done <- err
		}()
		synctest.Wait()
		require.Empty(t, done, "filling pauses beside a busy log")

		a.change(func() { a.waiting++ }) // as Await does
		require.NoError(t, <-done)
		require.Zero(t, time.Since(began))
	})
}
