package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a thawed server gets the time that it is busy before its load, but not more than the patience.
func TestAwaitIdle(t *testing.T) {
	for busy, want := range map[time.Duration]time.Duration{
		0:               idleSpan,
		3 * time.Second: 3*time.Second + idleSpan,
		time.Hour:       thawPatience,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitIdle(t.Context(), func() time.Duration {
				return min(time.Since(began), busy) + time.Since(began)/10
			})
			require.Equal(t, want, time.Since(began), "busy for %v", busy)
		})
	}
}
