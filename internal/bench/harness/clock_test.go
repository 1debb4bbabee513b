package harness

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A clock leaves its gaps out, also from times that a node reports later.
func TestClockSkipsGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClock()
		for turn := range int64(3) {
			time.Sleep(time.Second)
			resume := c.stop()
			time.Sleep(9 * time.Second)
			require.Equal(t, (turn+1)*second, c.now())
			resume()
		}
		require.Equal(t, 27*second, c.skipped())
		at, running := c.at(10*second + 5)
		require.True(t, running)
		require.Equal(t, second+5, at)
		_, running = c.at(15 * second)
		require.False(t, running)
	})
}
