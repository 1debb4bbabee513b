package results

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// machine makes pairs of runs whose values differ from run to run by a spread. Half of its noise hits all cells of a
// block, as a busy neighbour does, the rest one cell.
type machine struct {
	*rand.Rand
	cells, reps int
	spread      float64
	paired      bool
}

// compare sets a run against one that is faster by that factor in all cells.
func (m machine) compare(factor float64) *Comparison {
	tput, _ := MetricByName("tput")
	c := &Comparison{Band: 0.03, Summary: map[string]float64{}}
	for i := range m.cells {
		c.Cells = append(c.Cells, &CellComparison{Name: fmt.Sprint("cell ", i), Metric: tput, A: 1, B: 1, a: byBlock{}, b: byBlock{}})
	}
	for block := range m.reps {
		noise := func() float64 { return m.spread * math.Sqrt(0.5) * m.NormFloat64() }
		allA, allB := noise(), noise()
		for _, x := range c.Cells {
			x.a[block], x.b[block] = allA+noise(), math.Log(factor)+allB+noise()
		}
	}
	for _, x := range c.Cells {
		x.decision = Decision{judge: judgeOf(x.a, x.b, m.paired)}
		x.Ratio = x.decision.ratio(m.paired)
	}
	c.rank(tput, c.Cells)
	c.decide(nil)
	return c
}

// exits counts exit codes.
func (m machine) exits(trials int, factor float64) map[int]int {
	codes := map[int]int{}
	for range trials {
		codes[exitCode(m.compare(factor))]++
	}
	return codes
}

// Proves by simulation that two equal runs fail in at most 5 % of all cases, with few and many cells and repetitions, on
// quiet and on noisy machines, paired or not; and that one repetition never decides.
func TestEqualRunsSeldomFail(t *testing.T) {
	labtest.Long(t)
	const trials = 150
	most := trials * (0.05 + 3*math.Sqrt(0.05*0.95/trials)) // three standard errors of the simulation
	for _, paired := range []bool{true, false} {
		for _, cells := range []int{1, 2, 5, 16} {
			for _, reps := range []int{1, 3, 10} {
				for _, spread := range []float64{0.02, 0.2} {
					m := machine{rand.New(rand.NewPCG(20261219, 2)), cells, reps, spread, paired}
					codes := m.exits(trials, 1)
					t.Logf("paired %t, %d cells, %d repetitions, spread %g: %v", paired, cells, reps, spread, codes)
					require.LessOrEqual(t, float64(codes[1]), most)
					if reps < roundsForInterval {
						require.Equal(t, trials, codes[3])
					}
				}
			}
		}
	}
}

// Proves by simulation that fourteen repetitions with a spread of 5 % find what slows all cells by 1.2 times.
func TestSlowdownIsFound(t *testing.T) {
	labtest.Long(t)
	for _, paired := range []bool{true, false} {
		for _, cells := range []int{1, 2, 4, 16} {
			m := machine{rand.New(rand.NewPCG(20261219, 3)), cells, 14, 0.05, paired}
			codes := m.exits(200, 1/1.2)
			t.Logf("paired %t, %d cells: %v", paired, cells, codes)
			require.Greater(t, codes[1], 180)
			require.Zero(t, codes[0])
		}
	}
}

// exitCode is that of --fail-if-slower=5%.
func exitCode(c *Comparison) int {
	code, _ := c.SlowerBy(0.05)
	return code
}
