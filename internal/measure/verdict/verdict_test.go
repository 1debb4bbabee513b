package verdict

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// The critical values are those of the printed tables.
func TestCritical(t *testing.T) {
	for freedom, want := range map[float64]float64{1: 63.657, 2: 9.925, 3: 5.841, 5: 4.032, 8: 3.355, 29: 2.756, 1000: 2.581} {
		require.InEpsilon(t, want, critical(0.01, freedom), 0.001, freedom)
	}
	require.InEpsilon(t, 12.924, critical(0.001, 3), 0.001)
}

func logsOf(xs ...float64) (logs []float64) {
	for _, x := range xs {
		logs = append(logs, math.Log(x))
	}
	return logs
}

// Each outcome has its evidence, and swapping the sides mirrors it.
func TestOutcomes(t *testing.T) {
	mirror := map[Outcome]Outcome{Better: Worse, Worse: Better, Tied: Tied, Near: Near, Undecided: Undecided}
	for name, c := range map[string]struct {
		rule   Rule
		ratios []float64
		want   Outcome
	}{
		"no round":                 {Rule{}, nil, Undecided},
		"one round":                {Rule{}, []float64{31}, Undecided},
		"a large lead":             {Rule{}, []float64{20, 31, 42}, Better},
		"a higher latency":         {Rule{Lower: true}, []float64{20, 31, 42}, Worse},
		"noise":                    {Rule{}, []float64{0.63, 2.49, 1.29}, Undecided},
		"no spread":                {Rule{}, []float64{1, 1}, Tied},
		"a small lead":             {Rule{}, []float64{1.02, 1.021, 1.019}, Tied},
		"a narrow band":            {Rule{Band: 0.01}, []float64{1.02, 1.021, 1.019}, Better},
		"only the order":           {Rule{NoTie: true}, []float64{1, 1.001, 0.999}, Undecided},
		"equal builds":             {Rule{}, []float64{0.96, 1.04, 0.97, 1.03}, Undecided},
		"equal rivals":             {Rule{Rivals: true}, []float64{0.96, 1.04, 0.97, 1.03}, Near},
		"noisy rivals":             {Rule{Rivals: true}, []float64{0.9, 1.1, 0.92, 1.08}, Undecided},
		"a rival ahead by a tenth": {Rule{Rivals: true}, []float64{0.9, 0.91, 0.89, 0.9}, Worse},
		"one rival":                {Rule{}, []float64{0.8, 0.85, 0.83, 0.89}, Worse},
		"one of five":              {Rule{Among: 5}, []float64{0.8, 0.85, 0.83, 0.89}, Undecided},
	} {
		logs := logsOf(c.ratios...)
		require.Equal(t, c.want, c.rule.Paired(logs).Outcome, name)
		for i := range logs {
			logs[i] = -logs[i]
		}
		require.Equal(t, mirror[c.want], c.rule.Paired(logs).Outcome, name)
	}
}

// Sides of equal size and spread have 2n - 2 degrees of freedom.
func TestUnpaired(t *testing.T) {
	v := Rule{}.Unpaired([]float64{-0.1, 0, 0.1}, []float64{0.9, 1, 1.1})
	require.Equal(t, Better, v.Outcome)
	require.InDelta(t, 1-4.604*math.Sqrt(0.02/3), math.Log(v.Low), 0.001)
	require.Equal(t, Verdict{Ratio: 1, Rounds: 1, Outcome: Undecided, P: 1}, Rule{}.Unpaired([]float64{0}, []float64{-1, 1}))
}

// Runs that stop at a look, or at the end of any budget, seldom call equal sides different, and find 15 %.
func TestErrorRate(t *testing.T) {
	labtest.Long(t)
	const runs, seed = 1000, 1
	t.Log("seed", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	shares := func(ratio, noise, stalls float64) map[Outcome]float64 {
		side := func() float64 {
			x := noise / math.Sqrt2 * rng.NormFloat64()
			if rng.Float64() < stalls {
				x -= 0.5 * rng.Float64()
			}
			return x
		}
		got := map[Outcome]float64{}
		for range runs {
			var logs []float64
			v := Verdict{Outcome: Undecided}
			for budget := 20 + rng.IntN(30); len(logs) < budget && v.Outcome == Undecided; {
				logs = append(logs, math.Log(ratio)+side()-side())
				if n := len(logs); n == LastLook(n) || n == budget {
					v = Rule{}.Paired(logs)
				}
			}
			got[v.Outcome] += 1.0 / runs
		}
		t.Logf("ratio %g, noise %g, stalls %g: %.9v", ratio, noise, stalls, got)
		return got
	}

	for _, equal := range []map[Outcome]float64{shares(1, 0.05, 0), shares(1, 0.27, 0), shares(1, 0.05, 0.1)} {
		require.LessOrEqual(t, equal[Better]+equal[Worse], 0.06)
	}
	require.GreaterOrEqual(t, shares(0.85, 0.09, 0)[Worse], 0.99)
	require.GreaterOrEqual(t, shares(0.85, 0.05, 0.1)[Worse], 0.95)
}

func TestCriticalInvertsTails(t *testing.T) {
	for _, freedom := range []float64{1, 1.3, 2, 3, 7.5, 29, 500} {
		for _, risk := range []float64{0.2, 0.05, 0.01, 1e-4, 1e-7} {
			require.InEpsilon(t, risk, tails(critical(risk, freedom), freedom), 1e-4, "freedom %g", freedom)
		}
	}
}
