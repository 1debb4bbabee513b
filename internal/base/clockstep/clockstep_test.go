package clockstep

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/internal/base/steady/steadytest"
)

const minute = 60_000

// Proves how much is left of a wait of 30 minutes, after 10 of which the clock steps.
func TestDue(t *testing.T) {
	const from = 1_700_000_000_000
	delay := Wait{After: 1, From: from, For: 30 * minute}
	named := delay.Until(from+30*minute, from)
	for name, c := range map[string]struct {
		wait  Wait
		steps []int64 // minutes
		boot  bool    // the first step is an unmeasured one
		left  int64
	}{
		"delay, forwards":              {delay, []int64{60}, false, 20},
		"delay, back":                  {delay, []int64{-480}, false, 20},
		"delay, there and back":        {delay, []int64{1440, -1440}, false, 20},
		"delay, boot ahead":            {delay, []int64{5, -5}, true, 20},
		"delay, boot a year behind":    {delay, []int64{-525_600, 525_600}, true, 30},
		"named, back":                  {named, []int64{-60}, false, 80},
		"named, back and forth":        {named, []int64{-60, 60}, false, 20},
		"named, doubtful step":         {named, []int64{1440}, false, 15},
		"named, there and back":        {named, []int64{1440, -1440}, false, 20},
		"named, producer's clock wins": {delay.Until(from+72*minute, from+60*minute), []int64{60}, false, 2},
	} {
		now := int64(from + 10*minute)
		steps := Steps{{ID: 1}}
		for i, by := range c.steps {
			now += by * minute
			step := Step{ID: int64(i + 2), At: now, Back: by < 0, Unmeasured: c.boot && i == 0}
			if !step.Unmeasured {
				step.By = by * minute
			}
			steps = append(steps, step)
		}
		due, ok := steps.Due(Parse([]byte(c.wait.String())))
		require.True(t, ok, name)
		require.Equal(t, c.left*minute, due-now, name)
	}
}

// Proves that delays keep their length over any steps, restarts and changes between the leaders of two machines.
func TestHistoryModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var (
			clocks [2]steadytest.Clock
			nodes  [2]*History
			leader int
			saved  = []byte("{}")
			ends   = map[Wait]time.Time{} // by the monotonic clock
		)
		start := func(i int) {
			nodes[i] = New(clocks[i].Now, string(rune('a'+i)), slog.New(slog.DiscardHandler))
		}
		lead := func() {
			require.NoError(t, nodes[leader].Adopt(saved))
			nodes[leader].Lead(0)
			nodes[leader].Need()
		}
		step := func(t *rapid.T) {
			clocks[rapid.IntRange(0, 1).Draw(t, "node")].Step(time.Duration(rapid.IntRange(-30, 30).Draw(t, "hours")) * time.Hour)
		}
		start(0)
		start(1)
		lead()
		nodes[1].Compare(nodes[0].Begin())
		t.Repeat(map[string]func(*rapid.T){
			"step": step,
			"pass": func(*rapid.T) {
				clocks[0].Pass(time.Hour)
				clocks[1].Pass(time.Hour)
			},
			"send": func(*rapid.T) {
				w := nodes[leader].Begin()
				w.For = 180 * minute
				ends[w] = clocks[0].Now().Add(3 * time.Hour)
			},
			"restart": func(t *rapid.T) {
				step(t)
				start(leader)
				lead()
			},
			"failover": func(t *rapid.T) {
				step(t)
				nodes[leader].Resign()
				leader = 1 - leader
				lead()
				nodes[1-leader].Compare(nodes[leader].Begin())
			},
			"": func(t *rapid.T) {
				h := nodes[leader]
				require.NoError(t, h.Save(func(text []byte) error { saved = text; return nil }))
				for w, end := range ends {
					due, ok := h.Steps().Due(w)
					require.True(t, ok)
					require.InDelta(t, end.Sub(clocks[0].Now()).Milliseconds(), due-h.Now().UnixMilli(), minute)
				}
			},
		})
	})
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("1.z.-3.0"))
	f.Fuzz(func(t *testing.T, text []byte) {
		w := Parse(text)
		require.Equal(t, w, Parse([]byte(w.String())))
		require.GreaterOrEqual(t, w.FirstDue(), int64(0))
	})
}
