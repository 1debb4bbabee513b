package resend

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a lasting rejection reaches the client, and that an old one does not count against the next hand-over.
func TestRejectionsExpire(t *testing.T) {
	const change = 2 * time.Second
	var r Rejections
	require.True(t, r.MayRetry(time.Second, change))
	require.True(t, r.MayRetry(2*time.Second, change))
	require.False(t, r.MayRetry(3*time.Second, change))
	require.True(t, r.MayRetry(time.Minute, change))
}
