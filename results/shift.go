package results

import (
	"slices"
	"sort"
)

// shift is Wilcoxon's exact test of whether one set of values exceeds another. It serves only [SignFlipP] and
// [UnpairedP]; no verdict depends on it.
type shift struct {
	steps  []float64 // sorted; about half of them are below the true shift
	chance []float64 // [k]: the chance that at most k steps are on one given side of the true shift
}

// pairedShift takes the differences of pairs. Its steps are the means of every two of them, and of each with itself.
func pairedShift(diffs []float64) shift {
	n := len(diffs)
	s := shift{
		chance: make([]float64, n*(n+1)/2+1),
	}
	for i, d := range diffs {
		for _, e := range diffs[:i+1] {
			s.steps = append(s.steps, (d+e)/2)
		}
	}

	// The steps on one side are the sum of a random subset of the ranks 1 to n.
	s.chance[0] = 1
	for rank := 1; rank <= n; rank++ {
		for k := len(s.chance) - 1; k >= 0; k-- {
			s.chance[k] /= 2
			if k >= rank {
				s.chance[k] += s.chance[k-rank] / 2
			}
		}
	}
	return s.sorted()
}

// unpairedShift takes two sets of runs. Its steps are all differences between a run of b and one of a.
func unpairedShift(a, b []float64) shift {
	m, n := len(a), len(b)
	s := shift{
		chance: make([]float64, m*n+1),
	}
	for _, x := range a {
		for _, y := range b {
			s.steps = append(s.steps, y-x)
		}
	}

	// Counts of Mann and Whitney's U are the coefficients of the product of (1 - x^(n+i)) / (1 - x^i) over i = 1 to m.
	s.chance[0] = 1
	for i := 1; i <= m; i++ {
		for k := len(s.chance) - 1; k >= n+i; k-- {
			s.chance[k] -= s.chance[k-n-i]
		}
		for k := i; k < len(s.chance); k++ {
			s.chance[k] += s.chance[k-i]
		}
		for k := range s.chance {
			s.chance[k] *= float64(i) / float64(n+i) // keeps the sum at one
		}
	}
	return s.sorted()
}

// sorted orders the steps and adds the chances up.
func (s shift) sorted() shift {
	slices.Sort(s.steps)
	for k := 1; k < len(s.chance); k++ {
		s.chance[k] += s.chance[k-1]
	}
	return s
}

// p is the two-sided p of "there is no shift".
func (s shift) p() float64 {
	negative := sort.SearchFloat64s(s.steps, 0)
	notPositive := sort.Search(len(s.steps), func(i int) bool { return s.steps[i] > 0 })
	return min(1, 2*s.chance[len(s.steps)-negative], 2*s.chance[notPositive])
}

// SignFlipP is the two-sided p of "the paired differences are symmetric about zero".
func SignFlipP(diffs []float64) float64 {
	return pairedShift(diffs).p()
}

// UnpairedP is the two-sided p of "a and b come from one source".
func UnpairedP(a, b []float64) float64 {
	return unpairedShift(a, b).p()
}
