package buffers

import (
	"bytes"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// collectUntil runs the garbage collector until done is true.
func collectUntil(t *testing.T, what string, done func() bool) {
	t.Helper()
	require.Eventually(t, func() bool {
		runtime.GC()
		return done()
	}, time.Minute, time.Millisecond, what)
}

func fill(b []byte, with byte) { copy(b, bytes.Repeat([]byte{with}, len(b))) }

// Proves that dropped buffers are used again, and that one is not while its holder keeps even its last byte.
func TestGiveReusesOnlyWhatWasDropped(t *testing.T) {
	const size, dropped, held = 1000, 'd', 'h'
	r := &reclaimer{limit: 1 << 30}
	var kept [][]byte
	reused := 0
	collectUntil(t, "buffers come back", func() bool {
		for i := range 8 {
			b := r.give(size)
			if b[0] == dropped {
				reused++
			}
			fill(b, dropped)
			if i == 0 {
				fill(b, held)
				kept = append(kept, b[size-1:])
			}
		}
		return reused > 100
	})
	require.Equal(t, bytes.Repeat([]byte{held}, len(kept)), bytes.Join(kept, nil))
}

// Proves that no more than the limit circulates, and nothing once the process stops asking.
func TestGiveBoundsItsMemory(t *testing.T) {
	r := &reclaimer{limit: 64 << 10}
	var kept [][]byte
	for range 20 {
		for _, n := range []int{1, 4095, 4096, 4097, 1 << 20} {
			b := r.give(n)
			require.Len(t, b, n)
			require.Equal(t, n, cap(b), "the bytes of an earlier holder are out of reach")
			kept = append(kept, b)
		}
	}
	require.InDelta(t, 62<<10, r.circulating.Load(), 2<<10)
	runtime.KeepAlive(kept)
	collectUntil(t, "idle buffers are freed", func() bool { return r.circulating.Load() == 0 })
}
