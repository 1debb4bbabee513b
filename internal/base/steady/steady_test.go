package steady

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/steady/steadytest"
)

// Proves that a step forwards is ignored until it has lasted, and that one which is taken back leaves no trace.
func TestSteps(t *testing.T) {
	for _, step := range []time.Duration{24 * time.Hour, time.Hour} {
		var wall steadytest.Clock
		c := New(wall.Now, slog.New(slog.DiscardHandler))
		behindAfter := func(d time.Duration) time.Duration {
			wall.Pass(d)
			return wall.Now().Round(0).Sub(c.Now()).Round(time.Minute)
		}
		wall.Step(step)
		require.Equal(t, step, behindAfter(0))
		require.Equal(t, step, behindAfter(time.Minute))
		wall.Step(-step)
		require.Zero(t, behindAfter(Patience))

		wall.Step(step)
		require.Equal(t, step, c.Ignored())
		require.Equal(t, step, behindAfter(Patience/2))
		require.Zero(t, behindAfter(Patience/2))
		require.Zero(t, c.Ignored())
	}
}

// Proves that a step back is followed at once, and so is an early return from it.
func TestStepBack(t *testing.T) {
	var wall steadytest.Clock
	c := New(wall.Now, slog.New(slog.DiscardHandler))
	for _, step := range []time.Duration{-time.Hour, time.Hour, -time.Hour} {
		wall.Step(step)
		require.Zero(t, c.Ignored())
	}
	wall.Pass(Patience)
	wall.Step(time.Hour)
	require.Equal(t, time.Hour, c.Ignored())
}

// Proves that a wall reading that was too old does not keep the clock behind, where delays would end early.
func TestLateReading(t *testing.T) {
	const lag = 900 * time.Microsecond
	for _, lateReads := range []int{1, 2} {
		var wall steadytest.Clock
		reads := 0
		c := New(func() time.Time {
			if reads++; reads == lateReads+1 {
				wall.Step(lag)
			}
			return wall.Now()
		}, slog.New(slog.DiscardHandler))
		wall.Pass(time.Duration(lateReads-1) * period)
		require.Less(t, wall.Now().Round(0).Sub(c.Now()), lag/2)
	}
}
