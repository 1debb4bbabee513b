package steady

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/steady/steadytest"
)

// Proves that steps are followed at once, and that only the return from a step forwards counts as taken back.
func TestSteps(t *testing.T) {
	var wall steadytest.Clock
	c := New(wall.Now)
	for i, step := range []struct {
		hours     time.Duration
		takenBack bool
	}{{24, false}, {24, false}, {-48, true}, {-1, false}, {1, false}, {-1, false}, {3, false}, {-1, false}} {
		wall.Pass(time.Hour)
		wall.Step(step.hours * time.Hour)
		require.WithinDuration(t, wall.Now().Round(0), c.Now(), Slack)
		require.Equal(t, step.takenBack, c.TakenBack(), i)
	}
}
