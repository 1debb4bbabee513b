package buffers

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a buffer has the length that was asked for and less than twice the room, also one that is lent again.
func TestGet(t *testing.T) {
	for _, n := range []int{0, 1, 2, 3, 4, 5, 4095, 4096, 4097, 1 << 20, 1<<20 + 1} {
		for range 2 {
			b := Get(n)
			require.Len(t, *b, n)
			require.Less(t, cap(*b), max(2*n, 2))
			Put(b)
		}
	}
}
