// Package verdict has the one rule by which rmqbench compares two sides: a t interval of the logarithm of their ratio.
//
// A round gives one number. Its turns are not independent samples, and their median would hide a system's own stalls.
package verdict

import (
	"cmp"
	"math"
	"slices"
)

// Outcome is the word for side B against side A.
type Outcome string

// Outcomes.
const (
	Better    Outcome = "better"
	Worse     Outcome = "worse"
	Tied      Outcome = "tied"        // the whole interval is within the band
	Near      Outcome = "within 20 %" // of rivals: the interval has 1, and is within NearBand
	Undecided Outcome = "undecided"   // the interval has 1, and ratios outside the band
)

// WorseFirst orders outcomes by what they show of side B, from a loss to a win.
func WorseFirst(a, b Outcome) int {
	order := []Outcome{Worse, Undecided, Near, Tied, Better}
	return slices.Index(order, a) - slices.Index(order, b)
}

const (
	// Band is the default difference that is of no interest.
	Band = 0.05
	// NearBand is the difference below which nobody chooses another system for its speed.
	NearBand = 0.2
	// Risk is the chance that one interval misses the true ratio. All looks of a run together err in about 5 %.
	Risk = 0.01
	// FirstLook is the number of rounds after which a run may first stop.
	FirstLook = 4
)

// widest bounds the logarithm of an interval's reach, so that its ends stay finite.
const widest = 20

// Rule has the parameters of a comparison. The zero value compares two throughputs.
type Rule struct {
	Lower  bool    // the lower figure is the better one
	Band   float64 // 0: the default
	NoTie  bool    // the evidence shows only the order of the sides
	Rivals bool    // the sides are different systems, and may end as Near
	// Among is the number of comparisons of which any one would prove a claim, such as a loss to one of several rivals.
	// They share the risk. 0 counts as 1.
	Among int
}

// Verdict is the figure of B divided by that of A, with its interval.
type Verdict struct {
	Ratio     float64 // 0 without a round
	Low, High float64 // 0 with fewer than two rounds
	Rounds    int     // pairs, or rounds of the smaller side
	Outcome   Outcome
	P         float64 // two-sided, of "the ratio is 1"
}

// Paired judges sides that were measured together, from ln(B/A) of each round.
func (r Rule) Paired(logRatios []float64) Verdict {
	n := len(logRatios)
	mean, variance := meanOf(logRatios)
	return r.decide(mean, variance, float64(n-1), n)
}

// Unpaired judges sides that share no rounds, from the logarithms of their figures (Welch 1947).
func (r Rule) Unpaired(logsA, logsB []float64) Verdict {
	meanA, varA := meanOf(logsA)
	meanB, varB := meanOf(logsB)
	variance := varA + varB
	freedom := variance * variance / (varA*varA/float64(len(logsA)-1) + varB*varB/float64(len(logsB)-1))
	return r.decide(meanB-meanA, variance, freedom, min(len(logsA), len(logsB)))
}

// decide takes the mean logarithm of a ratio, the variance of that mean, and its degrees of freedom.
func (r Rule) decide(mean, variance, freedom float64, rounds int) Verdict {
	v := Verdict{Rounds: rounds, Outcome: Undecided, P: 1}
	if rounds > 0 {
		v.Ratio = math.Exp(mean)
	}
	if rounds < 2 {
		return v
	}

	reach := 0.0
	if stdErr := math.Sqrt(variance); stdErr > 0 {
		reach = min(widest, stdErr*critical(Risk/float64(max(1, r.Among)), freedom))
		v.P = tails(mean/stdErr, freedom)
	} else if mean != 0 {
		v.P = 0
	}
	v.Low = math.Exp(mean - reach)
	v.High = math.Exp(mean + reach)

	band := cmp.Or(r.Band, Band)
	// Both tests are on logarithms, so swapping the sides only swaps better and worse.
	switch {
	case math.Abs(mean)+reach <= math.Log1p(band) && !r.NoTie:
		v.Outcome = Tied
	case math.Abs(mean) <= reach:
		if r.Rivals && math.Abs(mean)+reach <= math.Log1p(NearBand) && !r.NoTie {
			v.Outcome = Near
		}
	case mean < 0 == r.Lower:
		v.Outcome = Better
	default:
		v.Outcome = Worse
	}
	return v
}

// meanOf returns the mean of xs and the variance of that mean. They need one and two values.
func meanOf(xs []float64) (mean, variance float64) {
	n := float64(len(xs))
	for _, x := range xs {
		mean += x
	}
	mean /= n
	for _, x := range xs {
		variance += (x - mean) * (x - mean)
	}
	return mean, variance / (n - 1) / n
}

// LastLook returns the rounds by which a run that has so many may stop: 4, 6, 9, 14, 20, 30, and then twice as many
// each time; 0 before the first. A look after every round would call equal sides different far more often.
func LastLook(rounds int) (last int) {
	for _, look := range []int{FirstLook, 6, 9, 14, 20} {
		if look <= rounds {
			last = look
		}
	}
	for look := 30; look <= rounds; look *= 2 {
		last = look
	}
	return last
}
