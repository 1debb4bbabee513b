package transport

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that the shortest of the newest round trips counts.
func TestTrips(t *testing.T) {
	var r trips
	for _, d := range []time.Duration{9, 7, 8} {
		r.add(d)
		require.Zero(t, r.least(), "too few")
	}
	r.add(100)
	require.EqualValues(t, 7, r.least())
	r.add(100)
	r.add(100)
	require.EqualValues(t, 8, r.least())
}
