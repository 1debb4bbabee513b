package results

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/verdict"
)

// noises are shapes that measured values come in: even, with a long tail, and with two modes.
var noises = map[string]func(*rand.Rand) float64{
	"normal": func(r *rand.Rand) float64 { return r.NormFloat64() },
	"skewed": func(r *rand.Rand) float64 { return r.ExpFloat64() * r.ExpFloat64() },
	"bimodal": func(r *rand.Rand) float64 {
		if r.Float64() < 0.3 {
			return 8 + r.NormFloat64()
		}
		return r.NormFloat64()
	},
}

// Proves by simulation that an interval that calls itself known covers the true value in at least 95 % of all cases: of
// a median, of a ratio of pairs, and of a ratio of runs that share no blocks.
func TestIntervalsCoverWhatTheySay(t *testing.T) {
	labtest.Long(t)
	const trials, ratio = 1500, 0.8
	least := 0.95 - 3*math.Sqrt(0.05*0.95/trials) // three standard errors of the simulation
	for name, noise := range noises {
		rng := rand.New(rand.NewPCG(20261219, 1))
		many := make([]float64, 400_001)
		for i := range many {
			many[i] = noise(rng)
		}
		median := Median(many)
		for _, n := range []int{6, 7, 8, 10, 20} {
			var ofMedian, ofPairs, ofRuns float64
			for range trials {
				xs, a, b := make([]float64, n), make([]float64, n), make([]float64, n)
				for i := range n {
					xs[i], a[i], b[i] = noise(rng), math.Exp(0.1*noise(rng)), ratio*math.Exp(0.1*noise(rng))
				}
				count := func(of *float64, iv Interval, v float64) {
					require.True(t, iv.Known)
					if iv.Contains(v) {
						*of += 1.0 / trials
					}
				}
				count(&ofMedian, EstimateOf(xs).Interval, median)
				count(&ofPairs, PairedRatio(a, b, 0.03).Interval, ratio)
				count(&ofRuns, unpairedRatio(a, b, 0.03).Interval, ratio)
			}
			t.Logf("%s, n=%d: median %.3f, pairs %.3f, runs %.3f", name, n, ofMedian, ofPairs, ofRuns)
			require.GreaterOrEqual(t, min(ofMedian, ofPairs, ofRuns), least, "%s, n=%d", name, n)
		}
	}
}

// Proves that fewer than six values give their range and no interval.
func TestFewValuesGiveARange(t *testing.T) {
	xs := []float64{5, 3, 4, 9, 7}
	require.Equal(t, Interval{Lo: 3, Hi: 9, Of: 5}, EstimateOf(xs).Interval)
	require.Equal(t, Interval{}, EstimateOf(nil).Interval)
	require.False(t, EstimateOf(xs).Interval.Contains(5))
	require.Equal(t, Interval{Lo: 3, Hi: 9, Known: true}, EstimateOf(append(xs, 6)).Interval)
	require.Equal(t, Interval{Lo: 1, Hi: 1, Of: 1}, PairedRatio([]float64{2}, []float64{2}, 0).Interval)
}

// Proves that p and the interval never contradict each other: the interval excludes "no change" exactly where p is
// 0.01 or less.
func TestIntervalAgreesWithP(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.Float64Range(0.5, 2)
		a, b := rapid.SliceOfN(value, 6, 14).Draw(t, "a"), rapid.SliceOfN(value, 6, 14).Draw(t, "b")
		for _, r := range []Ratio{PairedRatio(a, b, 0.03), unpairedRatio(a, b, 0.03)} {
			require.Equal(t, r.P <= 0.01, !r.Interval.Contains(1), "%+v", r)
			require.True(t, r.Interval.Contains(r.Value), "%+v", r)
		}
	})
}

// Proves each verdict word, and that a large ratio needs few pairs, but more than one.
func TestVerdictWords(t *testing.T) {
	six := []float64{100, 104, 97, 101, 99, 103}
	times := func(n int, f ...float64) Ratio {
		b := make([]float64, n)
		for i := range b {
			b[i] = six[i] * f[i%len(f)]
		}
		return PairedRatio(six[:n], b, 0.03)
	}
	for _, c := range []struct {
		got  Ratio
		want Verdict
	}{
		{times(6, 1.2, 1.21, 1.19), Faster},
		{times(6, 0.8, 0.81), Slower},
		{times(6, 1.01, 0.995, 1.005), Same},
		{times(6, 1.3, 0.8), Inconclusive},
		{times(5, 1.2, 1.21, 1.19), Faster},
		{times(1, 0.3), Inconclusive},
		{times(3, 1.01, 0.995, 1.005), Inconclusive},
		{times(3, 20.3, 31, 42), Faster},
		{times(2, 1.3, 0.8), Inconclusive},
		{PairedRatio([]float64{0}, []float64{1}, 0.03), NotComparable},
		{PairedRatio([]float64{1}, []float64{math.NaN()}, 0.03), NotComparable},
		{PairedRatio(nil, nil, 0.03), NotComparable},
		{unpairedRatio(six, nil, 0.03), NotComparable},
		{unpairedRatio(six, []float64{80, 81, 79, 80, 82, 78}, 0.03), Slower},
		{unpairedRatio(six[:5], []float64{80, 81, 79, 80, 82, 78}, 0.03), Slower},
	} {
		require.Equal(t, c.want, c.got.Verdict, "%+v", c.got)
	}
	r := times(6, 1.2, 1.21, 1.19)
	require.InDelta(t, 1.2, r.Value, 0.01)
	require.Equal(t, "better", r.Outcome)
}

// unpairedRatio compares two sets of runs that share no blocks.
func unpairedRatio(a, b []float64, band float64) Ratio {
	la, lb := logs(a), logs(b)
	if la == nil || lb == nil {
		return Ratio{Verdict: NotComparable, Band: band}
	}
	return ratioOf(verdict.Rule{Band: band}.Unpaired(la, lb), false, band)
}

// Contains reports whether the interval is known and includes v.
func (i Interval) Contains(v float64) bool {
	return i.Known && i.Lo <= v && v <= i.Hi
}
