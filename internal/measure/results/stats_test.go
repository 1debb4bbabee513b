package results

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/stretchr/testify/require"

	"rmq/internal/measure/factor"
)

// Proves Holm's correction on a worked example: 0.01·4, 0.03·3, 0.04·2 held up by 0.09, 0.005 … in
// the order given.
func TestHolmExample(t *testing.T) {
	got := Holm([]float64{0.01, 0.04, 0.03, 0.005})
	want := []float64{0.03, 0.06, 0.06, 0.02}
	for i := range want {
		require.InDelta(t, want[i], got[i], 1e-12, "p[%d]", i)
	}
	require.Equal(t, []float64{1, 1}, Holm([]float64{0.9, 0.8}))
	require.Empty(t, Holm(nil))
}

// Proves the interval inside a run: around the percentile of the whole, narrow when all seconds are
// alike, wide when a stretch of them is slow, absent when there are too few.
func TestWithinRun(t *testing.T) {
	run := func(slow func(sec int) bool) []*hdrhistogram.Histogram {
		rng := rand.New(rand.NewPCG(5, 6))
		var hs []*hdrhistogram.Histogram
		for sec := range 30 {
			h := NewHistogram()
			for range 500 {
				ns := 100_000 * math.Exp(0.3*rng.NormFloat64())
				if slow(sec) {
					ns *= 10
				}
				require.NoError(t, h.RecordValue(int64(ns)))
			}
			hs = append(hs, h)
		}
		return hs
	}
	even := WithinRun(run(func(int) bool { return false }), 99, 1)
	require.Greater(t, even.Lo, 190.0, "the 99th percentile of this distribution is 201 µs")
	require.Less(t, even.Hi, 212.0)
	require.Less(t, even.Hi/even.Lo, 1.15)
	uneven := WithinRun(run(func(sec int) bool { return sec >= 10 && sec < 13 }), 99, 1)
	require.Greater(t, uneven.Hi/uneven.Lo, 2.0)
	require.False(t, WithinRun(run(func(int) bool { return false })[:14], 99, 1).Known)
}

// Proves medians, quartile fences and geometric means on small sets.
func TestSmallStatistics(t *testing.T) {
	require.Equal(t, 2.0, Median([]float64{3, 1, 2}))
	require.Equal(t, 2.5, Median([]float64{4, 1, 2, 3}))
	require.True(t, math.IsNaN(Median(nil)))
	require.InDelta(t, 4, GeometricMean([]float64{2, 8}), 1e-12)
	require.Equal(t, []int{5}, TukeyOutliers([]float64{10, 11, 12, 11, 10, 40}))
	require.Empty(t, TukeyOutliers([]float64{10, 11, 12, 11, 10, 13}))
	require.Empty(t, TukeyOutliers([]float64{1, 100, 10000}), "three values have no fences")
	e := EstimateOf([]float64{10, 11, 12, 11, 10, 40})
	require.Equal(t, 6, e.N, "an outlier is flagged, not removed")
	require.Equal(t, 11.0, e.Median)
}

// Proves that a percentile is printed only where at least ten samples lie above it.
func TestPercentilePrintRules(t *testing.T) {
	require.True(t, SupportsPercentile(99.9, 10_000))
	require.False(t, SupportsPercentile(99.9, 9_999))
	require.True(t, SupportsPercentile(99.99, 100_000))
	require.False(t, SupportsPercentile(99.99, 99_999))
	require.Equal(t, "n/a (n=950)", FormatPercentile(99.9, 12, 950))
	require.Equal(t, "1.12 ms", FormatPercentile(99.9, 1120, 10_000))
}

// Proves that numbers carry three digits and a unit at every magnitude.
func TestFormats(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{FormatUS(0), "0 µs"}, {FormatUS(0.25), "250 ns"}, {FormatUS(9.99), "9.99 µs"}, {FormatUS(123.4), "123 µs"},
		{FormatUS(1040), "1.04 ms"}, {FormatUS(2.5e6), "2.50 s"}, {FormatUS(math.NaN()), "n/a"},
		{FormatRate(148_213), "148 k msg/s"}, {FormatRate(1.04e6), "1.04 M msg/s"}, {FormatRate(950), "950 msg/s"},
		{FormatBytes(1.06 * (1 << 30)), "1.06 GiB"}, {FormatBytes(999), "999 B"},
		{factor.FormatSize(1024), "1KiB"}, {factor.FormatSize(100), "100B"}, {factor.FormatSize(0), "0B"}, {factor.FormatSize(4 << 30), "4GiB"},
		{FormatPercent(0.884), "88 %"}, {FormatPercent(0.031), "3.1 %"}, {FormatPercent(0), "0 %"}, {FormatPercent(0.0001), "< 0.1 %"},
	} {
		require.Equal(t, c.want, c.got)
	}
}
