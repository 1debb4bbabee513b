package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a tool is measured after it has compiled and for longer than a stall, within its limits of time and messages.
func TestToolLoad(t *testing.T) {
	const cold, warm = 100, 1000 // msg/s
	for name, c := range map[string]struct {
		compiles, stalls int // until, and in, this second
		limit            int64
		ends             int
		perS             float64
	}{
		"no JVM":       {ends: 20, perS: warm},
		"slow machine": {compiles: 25, ends: 37, perS: warm},
		"never warm":   {compiles: 1000, ends: 70, perS: cold},
		"stall":        {stalls: 12, ends: 20, perS: 0.9 * warm},
		"little room":  {compiles: 2, limit: 8000, ends: 10, perS: warm},
	} {
		load := toolLoad{warmup: 10 * time.Second, dur: 2 * time.Second, limit: c.limit}
		now := count{at: time.Now()}
		perS, done := load.add(now)
		for second := 1; second <= c.ends; second++ {
			require.False(t, done, "%s, before second %d", name, second)
			now.at = now.at.Add(time.Second)
			switch {
			case second <= c.compiles:
				now.compiled += time.Second / 2
				now.n += cold
			case second != c.stalls:
				now.n += warm
			}
			perS, done = load.add(now)
		}
		require.True(t, done, name)
		require.InDelta(t, c.perS, perS, 0.01, name)
	}
}
