package results

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"sort"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/internal/measure/verdict"
)

// Median returns the middle value, or the mean of the two in the middle; NaN for no values.
func Median(xs []float64) float64 {
	if len(xs) == 0 {
		return math.NaN()
	}
	s := slices.Clone(xs)
	slices.Sort(s)
	n := len(s)
	if n%2 == 1 {
		return s[n/2]
	}
	return (s[n/2-1] + s[n/2]) / 2
}

// GeometricMean returns the n-th root of the product of n positive values; NaN for no values.
func GeometricMean(xs []float64) float64 {
	if len(xs) == 0 {
		return math.NaN()
	}
	sum := 0.0
	for _, x := range xs {
		sum += math.Log(x)
	}
	return math.Exp(sum / float64(len(xs)))
}

// quantile interpolates linearly between order statistics of a sorted slice.
func quantile(sorted []float64, q float64) float64 {
	n := len(sorted)
	if n == 0 {
		return math.NaN()
	}
	h := q * float64(n-1)
	i := int(math.Floor(h))
	if i+1 >= n {
		return sorted[n-1]
	}
	return sorted[i] + (h-float64(i))*(sorted[i+1]-sorted[i])
}

// Interval is the uncertainty of a value.
//
// If Known is set, the interval covers the true value in 95 % of all cases for a median, which takes six values, and
// in 99 % for a [Ratio], which takes two. With fewer,
// Lo and Hi are the least and the largest of Of values, which promises nothing about the next one.
type Interval struct {
	Lo    float64 `json:"lo"`
	Hi    float64 `json:"hi"`
	Of    int     `json:"of,omitempty"` // 0 when Known
	Known bool    `json:"known"`
}

// medianInterval reaches from the k-th value from below to the k-th from above. The true median is outside when fewer
// than k values fall on one side of it, as in tosses of a coin. This needs no assumption about the distribution.
func medianInterval(xs []float64) Interval {
	if len(xs) == 0 {
		return Interval{}
	}
	s := slices.Clone(xs)
	slices.Sort(s)
	n := len(s)
	k := 0
	for outside := tosses(n, 0); outside <= 0.025; outside += tosses(n, k) {
		k++
	}
	if k == 0 {
		return Interval{
			Lo: s[0],
			Hi: s[n-1],
			Of: n,
		}
	}
	return Interval{
		Lo:    s[k-1],
		Hi:    s[n-k],
		Known: true,
	}
}

// tosses is the chance of k heads in n tosses of a coin.
func tosses(n, k int) float64 {
	logFactorial := func(v int) float64 {
		l, _ := math.Lgamma(float64(v + 1))
		return l
	}
	return math.Exp(logFactorial(n) - logFactorial(k) - logFactorial(n-k) - float64(n)*math.Ln2)
}

// WithinRun is the 95 % interval of percentile p inside one run, from its interval histograms in
// order of time: a moving-block bootstrap, because seconds that follow each other are alike
// (Künsch 1989). It shows how far a single run pins its own percentile down, and nothing about the
// next run. Fewer than three blocks give no interval.
func WithinRun(seconds []*hdrhistogram.Histogram, p float64, seed int64) Interval {
	const block, resamples = 5, 1000
	n := len(seconds)
	if n < 3*block {
		return Interval{}
	}

	// Keep dense counts over the values that occur, so that a resample is a sum of rows.
	index := map[int64]int{}
	var values []int64
	for _, h := range seconds {
		for _, bar := range h.Distribution() {
			_, seen := index[bar.To]
			if bar.Count > 0 && !seen {
				index[bar.To] = 0
				values = append(values, bar.To)
			}
		}
	}
	slices.Sort(values)
	for i, v := range values {
		index[v] = i
	}

	// Row i holds the counts of the block that starts at second i.
	rows := make([][]int64, n-block+1)
	for i := range rows {
		rows[i] = make([]int64, len(values))
		for _, h := range seconds[i : i+block] {
			for _, bar := range h.Distribution() {
				if bar.Count > 0 {
					rows[i][index[bar.To]] += bar.Count
				}
			}
		}
	}

	// Each resample draws enough blocks to cover the run, and takes their percentile in µs.
	rng := rand.New(rand.NewPCG(uint64(seed), uint64(n)))
	sum := make([]int64, len(values))
	out := make([]float64, resamples)
	for i := range out {
		clear(sum)
		total := int64(0)
		for range (n + block - 1) / block {
			for j, c := range rows[rng.IntN(len(rows))] {
				sum[j] += c
				total += c
			}
		}
		rank := int64(math.Ceil(p / 100 * float64(total)))
		for j, c := range sum {
			rank -= c
			if rank <= 0 {
				out[i] = float64(values[j]) / 1000
				break
			}
		}
	}

	slices.Sort(out)
	return Interval{
		Lo:    quantile(out, 0.025),
		Hi:    quantile(out, 0.975),
		Known: true,
	}
}

// Holm corrects p values for multiple comparisons (Holm 1979). The order is kept.
func Holm(ps []float64) []float64 {
	idx := make([]int, len(ps))
	for i := range idx {
		idx[i] = i
	}
	sort.SliceStable(idx, func(i, j int) bool {
		return ps[idx[i]] < ps[idx[j]]
	})

	out := make([]float64, len(ps))
	worst := 0.0
	for rank, i := range idx {
		worst = max(worst, min(1, ps[i]*float64(len(ps)-rank)))
		out[i] = worst
	}
	return out
}

// TukeyOutliers lists the indexes of values beyond the inner fences, 1.5 interquartile ranges
// from the quartiles. They are flagged and never removed. Below four values there are none.
func TukeyOutliers(xs []float64) []int {
	if len(xs) < 4 {
		return nil
	}
	s := slices.Clone(xs)
	slices.Sort(s)
	q1 := quantile(s, 0.25)
	q3 := quantile(s, 0.75)
	lo := q1 - 1.5*(q3-q1)
	hi := q3 + 1.5*(q3-q1)

	var out []int
	for i, x := range xs {
		if x < lo || x > hi {
			out = append(out, i)
		}
	}
	return out
}

// Estimate is the value of a cell over its repetitions.
type Estimate struct {
	Median   float64   `json:"median"`
	Interval Interval  `json:"interval"`
	N        int       `json:"n"`
	Values   []float64 `json:"values"`             // by block
	Outliers []int     `json:"outliers,omitempty"` // indexes into Values
}

// EstimateOf takes the median over runs, its interval and its outliers.
func EstimateOf(xs []float64) Estimate {
	if len(xs) == 0 {
		return Estimate{}
	}
	return Estimate{
		Median:   Median(xs),
		Interval: medianInterval(xs),
		N:        len(xs),
		Values:   slices.Clone(xs),
		Outliers: TukeyOutliers(xs),
	}
}

// Sum adds up the values.
func (e Estimate) Sum() (sum float64) {
	for _, v := range e.Values {
		sum += v
	}
	return sum
}

// Verdict is the word for a ratio.
type Verdict string

// Verdicts. Faster, Slower, Same and Inconclusive stand for better, worse, tied and undecided.
const (
	Faster        Verdict = "faster"
	Slower        Verdict = "slower"
	Same          Verdict = "same"
	Inconclusive  Verdict = "inconclusive"
	NotComparable Verdict = "not comparable"
)

// Ratio is a comparison in one number: above one means that the second side does better.
type Ratio struct {
	Value    float64  `json:"ratio"`
	Interval Interval `json:"interval"`
	Paired   bool     `json:"paired"`
	N        int      `json:"n"`                // pairs, or the smaller side
	Needed   int      `json:"needed,omitempty"` // pairs or runs a side that give an interval
	P        float64  `json:"p"`
	PHolm    float64  `json:"p_holm"` // corrected over the cells of one report; the verdict does not use it
	Verdict  Verdict  `json:"verdict"`
	Band     float64  `json:"band"`
	// Outcome is the verdict as in a [Decision]; "" without a ratio. Sides of different durability have one too.
	Outcome string `json:"outcome,omitempty"`
	Means   string `json:"means,omitempty"` // see [Decision]
}

// PairedRatio compares pairs from the same blocks by their log-ratios b/a.
// Values must be positive; others make the ratio not comparable.
func PairedRatio(a, b []float64, band float64) Ratio {
	n := min(len(a), len(b))
	la, lb := logs(a[:n]), logs(b[:n])
	if la == nil || lb == nil {
		return Ratio{Verdict: NotComparable, Band: band}
	}
	for i := range la {
		lb[i] -= la[i]
	}
	return ratioOfLogs(lb, band)
}

// ratioOfLogs judges the log-ratios of pairs.
func ratioOfLogs(logs []float64, band float64) Ratio {
	return ratioOf(verdict.Rule{Band: band}.Paired(logs), true, band)
}

// logs returns the logarithms of xs. It returns nil if xs is empty or has a value that is not positive and finite.
func logs(xs []float64) []float64 {
	if len(xs) == 0 {
		return nil
	}
	out := make([]float64, len(xs))
	for i, x := range xs {
		if !(x > 0) || math.IsInf(x, 0) {
			return nil
		}
		out[i] = math.Log(x)
	}
	return out
}

// roundsForInterval is the fewest rounds that give a ratio an interval.
const roundsForInterval = 2

var verdictOf = map[verdict.Outcome]Verdict{
	verdict.Better:    Faster,
	verdict.Worse:     Slower,
	verdict.Tied:      Same,
	verdict.Near:      Inconclusive,
	verdict.Undecided: Inconclusive,
}

// ratioOf converts a verdict on figures of which the larger is better.
func ratioOf(v verdict.Verdict, paired bool, band float64) Ratio {
	band = cmp.Or(band, verdict.Band)
	if v.Rounds == 0 {
		return Ratio{Verdict: NotComparable, Band: band}
	}
	iv := Interval{Lo: v.Low, Hi: v.High, Known: true}
	if v.Rounds < roundsForInterval {
		iv = Interval{Lo: v.Ratio, Hi: v.Ratio, Of: v.Rounds}
	}
	return Ratio{
		Value:    v.Ratio,
		Interval: iv,
		Paired:   paired,
		N:        v.Rounds,
		Needed:   roundsForInterval,
		P:        v.P,
		PHolm:    v.P,
		Verdict:  verdictOf[v.Outcome],
		Band:     band,
		Outcome:  string(v.Outcome),
	}
}

// holmOver sets PHolm of all ratios.
func holmOver(rs []*Ratio) {
	var ps []float64
	var of []*Ratio
	for _, r := range rs {
		if r.Verdict != NotComparable {
			ps = append(ps, r.P)
			of = append(of, r)
		}
	}
	for i, p := range Holm(ps) {
		of[i].PHolm = p
	}
}
