//go:build unix

package background

import (
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a goroutine whose descriptor is ready runs within a few steps of busy work, on one processor. With
// runtime.Gosched in place of Yield it takes thousands.
func TestYieldServesReadyDescriptors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	defer w.Close()

	var counts []int
	for range 20 {
		var served atomic.Bool
		go func() {
			_, _ = r.Read(make([]byte, 1))
			served.Store(true)
		}()
		runtime.Gosched() // the reader begins to wait
		_, err := w.Write([]byte{1})
		require.NoError(t, err)
		steps := 0
		for ; !served.Load(); steps++ {
			Foreground(time.Now())
			Yield()
		}
		counts = append(counts, steps)
	}
	// The runtime's monitor polls too. While the kernel preempts it, nobody can run a reader that it has found ready.
	slices.Sort(counts)
	require.LessOrEqual(t, counts[len(counts)*3/4], 3*(maxCredit+1), "%v", counts)
}

// Proves that bulk work yields only for a while after a client has waited.
func TestContentionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		Foreground(time.Now())
		time.Sleep(memory)
		require.True(t, Contended())
		time.Sleep(time.Second)
		require.False(t, Contended())
	})
}
