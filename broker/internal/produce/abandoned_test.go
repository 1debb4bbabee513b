package produce

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a freeze shows before and shortly after the next tick, and that a short pause does not.
func TestFreezeWatch(t *testing.T) {
	var w freezeWatch
	now := time.Hour
	require.False(t, w.thawing(now), "it has not begun to watch")
	w.tick(now)
	now += minFreeze
	w.tick(now)
	require.False(t, w.thawing(now))

	now += time.Minute
	require.True(t, w.thawing(now))
	w.tick(now)
	require.True(t, w.thawing(now+thawTime-1))
	require.False(t, w.thawing(now+thawTime))
}
