package buffers

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a prefetch changes nothing, also at the end of a slice's memory and for one without any.
func TestPrefetch(t *testing.T) {
	all := []int64{1, 2, 3}
	for n := range len(all) + 1 {
		Prefetch(all[:n], 1<<20)
	}
	Prefetch([]byte(nil), 1)
	require.Equal(t, []int64{1, 2, 3}, all)
}
