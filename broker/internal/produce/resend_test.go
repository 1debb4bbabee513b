package produce

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a lasting rejection reaches the client, and that an old one does not count against the next hand-over.
func TestRejectionsExpire(t *testing.T) {
	var r rejections
	require.True(t, r.mayRetry(time.Second))
	require.True(t, r.mayRetry(2*time.Second))
	require.False(t, r.mayRetry(3*time.Second))
	require.True(t, r.mayRetry(time.Minute))
}
