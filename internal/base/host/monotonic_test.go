package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that an offset of the monotonic clock changes its id, and that without one the id is the boot's, which stores have.
func TestMonotonicID(t *testing.T) {
	require.Equal(t, "b", monotonicID("b", ""))
	require.Equal(t, "b", monotonicID("b", "monotonic 0 0\nboottime 9 0\n"))
	require.Equal(t, "b/-7200/0", monotonicID("b", "monotonic   -7200   0\nboottime 0 0\n"))
	require.Empty(t, monotonicID("", "monotonic 1 0\n"))
}
