package report

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a long duration drops its seconds only if there are none.
func TestLongDuration(t *testing.T) {
	require.Equal(t, "2m30s", longDuration(150*time.Second))
	require.Equal(t, "3m", longDuration(3*time.Minute))
}
