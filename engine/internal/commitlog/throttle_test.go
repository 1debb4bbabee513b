package commitlog

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a writer at 1 GiB/s does not reach the limit during a sync of a fast disk or of a slow one, the first
// included, and that it still gets most of the room.
func TestThrottleKeepsRoom(t *testing.T) {
	const half, write = 512 << 20, 256 << 10
	for _, c := range []struct{ last, running time.Duration }{
		{time.Second, time.Second},
		{5 * time.Second, 5 * time.Second},
		{0, 2 * time.Second},
	} {
		var th throttle
		began := time.Unix(1, 0)
		room := int64(half)
		for now := began; now.Sub(began) < c.running; {
			room -= write
			now = now.Add(time.Second/4096 + th.pause(write, room, 0, c.last, now))
		}
		require.Positive(t, room, c)
		require.Less(t, room, int64(half/3), c)
	}
}
