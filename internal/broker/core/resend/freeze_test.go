package resend

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a freeze shows before and shortly after the next tick, and that a short pause does not.
func TestFreezeWatch(t *testing.T) {
	var w FreezeWatch
	now := time.Hour
	require.False(t, w.Thawing(now), "it has not begun to watch")
	w.Tick(now)
	now += minFreeze
	w.Tick(now)
	require.False(t, w.Thawing(now))

	now += time.Minute
	require.True(t, w.Thawing(now))
	w.Tick(now)
	require.True(t, w.Thawing(now+thawTime-1))
	require.False(t, w.Thawing(now+thawTime))
}
