package harness

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// limited responds after 5 ms, and takes one message at a time. From tiresAfter on a message takes twice as long.
type limited struct {
	fakeTarget
	each, tiresAfter time.Duration
}

func (l *limited) Open(context.Context, Config) (Session, error) {
	began := time.Now()
	var busyUntil time.Duration
	return &fakeTarget{send: func(ops []*Op) {
		for _, op := range ops {
			now := time.Since(began)
			busyUntil = max(busyUntil, now) + l.each
			if now > l.tiresAfter {
				busyUntil += l.each
			}
			time.AfterFunc(busyUntil-now+5*time.Millisecond, op.Complete)
		}
	}}, nil
}

// Proves that the search finds the known capacity of a target, and never reports a rate that only a short try has kept.
func TestObjective(t *testing.T) {
	labtest.Long(t)
	for name, c := range map[string]struct {
		objective  string
		tiresAfter time.Duration
		low, high  float64
	}{
		"above full speed": {"p99:10ms", time.Hour, 905, 1005},
		"tires":            {"p99:10ms", 3 * time.Second, 200, 505},
		"out of reach":     {"p50:4ms", time.Hour, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := testPlan(t, nil)
			p.Drivers["fake"] = &limited{each: time.Millisecond, tiresAfter: c.tiresAfter}
			p.Cells = []results.Cell{testCell().With(map[string]string{results.FactorObjective: c.objective})}
			p.Cells[0].Producers = 2
			p.Reps = 1
			p.Base.MaxBytes = 0
			p.Base.Duration = 5 * time.Second
			st, err := Run(t.Context(), p)
			require.NoError(t, err)
			run, err := st.Load()
			require.NoError(t, err)
			rep := run.Cells[0].Reps[0]
			require.InDelta(t, (c.low+c.high)/2, run.Cells[0].KeptRate().Median, (c.high-c.low)/2, "%s: %+v", name, rep.Loads)
			require.InDelta(t, 5, rep.Open.MeasuredS, 0.1)
		})
	}
}

// Proves that a rate whose measurement does not fit into MaxBytes is lowered and marked, instead of breaking the round.
func TestObjectiveWithinMaxBytes(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		p := testPlan(t, nil)
		p.Drivers["fake"] = &limited{each: time.Millisecond, tiresAfter: time.Hour}
		p.Cells = []results.Cell{testCell().With(map[string]string{results.FactorObjective: "p99:10ms"})}
		p.Cells[0].Producers = 1
		p.Cells[0].SizeBytes = 1024
		p.Reps = 1
		p.Base.MaxBytes = 4 << 20
		p.Base.Duration = 15 * time.Second
		st, err := Run(t.Context(), p)
		require.NoError(t, err)
		run, err := st.Load()
		require.NoError(t, err)
		loads := run.Cells[0].Reps[0].Loads
		require.Positive(t, run.Cells[0].KeptRate().Median, "%+v", loads)
		require.True(t, slices.ContainsFunc(loads, func(l results.TriedLoad) bool { return l.EndedEarly }), "%+v", loads)
	})
}

// Proves that a false miss in any one try leaves the outcome of a search within a step of the capacity.
func TestOneStallEndsNoSearch(t *testing.T) {
	const capacity = 3420
	for _, full := range []float64{190, 20_000} {
		for stalled := range 12 {
			var b bracket
			for try, rate := 0, full; rate > 0 && try < maxTries; try++ {
				rate = b.next(results.TriedLoad{RatePerS: rate, Kept: rate <= capacity && try != stalled}, 19)
			}
			require.Greater(t, b.kept*objectiveStep, float64(capacity), "from %g, stall in try %d", full, stalled)
		}
	}
}
