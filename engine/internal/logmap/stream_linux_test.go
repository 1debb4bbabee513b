//go:build !plain

package logmap

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that the steps after a dense reader are loaded, also in the next window and the next segment, and none after another reader.
func TestStreamLoadsAhead(t *testing.T) {
	const size = windowBytes + 2*stepBytes
	for _, pos := range []int64{0, windowBytes - 100, size - 100} {
		c, _ := endless(t, size)
		asked := func() (n int) {
			require.NoError(t, c.Group.Wait())
			for _, w := range c.windows {
				for i := range w.asked {
					if w.asked[i].Load() != 0 {
						n++
					}
				}
			}
			return n
		}
		_, ok := borrow(c, pos, 100)
		require.True(t, ok)
		require.Zero(t, asked())

		var l Loan
		c.Load(&l, []Span{{pos, pos + 100}}, nil, true)
		require.Equal(t, stepsAhead, asked(), pos)
		require.True(t, l.Read(Span{pos, pos + 100}, func([]byte) {}))
		require.Empty(t, prefetches, "a place is not given back")
	}
}
