package results

import (
	"maps"
	"math"
	"slices"

	"rmq/internal/measure/verdict"
)

// byBlock holds the logarithm of a metric for each block that has it.
type byBlock map[int]float64

// meanByBlock returns the mean over cells in every block that all of them have. cells must not be empty.
func meanByBlock(cells []byBlock) byBlock {
	out := byBlock{}
blocks:
	for block := range cells[0] {
		sum := 0.0
		for _, c := range cells {
			v, ok := c[block]
			if !ok {
				continue blocks
			}
			sum += v
		}
		out[block] = sum / float64(len(cells))
	}
	return out
}

func (b byBlock) sorted() []float64 { return slices.Sorted(maps.Values(b)) }

func isLogOfZero(v float64) bool { return math.IsInf(v, -1) }

func (b byBlock) hasZero() bool { return len(b) > 0 && isLogOfZero(b.sorted()[0]) }

func (b byBlock) atLeast(floor float64) byBlock {
	out := byBlock{}
	for block, v := range b {
		out[block] = max(v, floor)
	}
	return out
}

// logRatios returns log(b/a) in the blocks that both have.
func logRatios(a, b byBlock) byBlock {
	out := byBlock{}
	for block := range a {
		if v, ok := b[block]; ok {
			out[block] = v - a[block]
		}
	}
	return out
}

// judgeOf compares round with round if the sides are paired, else all with all. A figure of 0 counts as a thousandth of
// the least other one, which orders the sides in any unit.
func judgeOf(a, b byBlock, paired bool) func(verdict.Rule) verdict.Verdict {
	if a.hasZero() || b.hasZero() {
		floor := 0.0
		if others := slices.DeleteFunc(append(a.sorted(), b.sorted()...), isLogOfZero); len(others) > 0 {
			floor = slices.Min(others) - math.Log(1000)
		}
		a, b = a.atLeast(floor), b.atLeast(floor)
	}
	if paired {
		ratios := logRatios(a, b).sorted()
		return func(r verdict.Rule) verdict.Verdict { return r.Paired(ratios) }
	}
	return func(r verdict.Rule) verdict.Verdict { return r.Unpaired(a.sorted(), b.sorted()) }
}
