package results

import (
	"slices"
	"strings"

	"rmq/internal/measure/factor"
)

// FactorBroker is the program that runs as rmq's broker, in Cell.Extra of a run that compares several.
const FactorBroker = "broker"

// allPairsUpTo is the most levels of a factor that are all compared with each other. More are compared with the first.
const allPairsUpTo = 4

// FixedRate reports whether the cell has only an open loop, at a rate that the user has named.
func (c Cell) FixedRate() bool {
	return c.Rate != "" && c.Rate != "max" && !strings.HasSuffix(c.Rate, "%")
}

// subjects returns the factors that a matrix is about, if it has several builds or systems. Its other factors then only
// say under which conditions those are compared.
func subjects(cells []Cell) []string {
	return slices.DeleteFunc(varyingFactors(cells), func(f string) bool { return f != FactorBroker && f != "driver" })
}

// Questions divides cells into the sets whose members are best measured together: the builds and systems under one load,
// or else all cells. It returns indexes.
func Questions(cells []Cell) [][]int {
	if len(subjects(cells)) == 0 {
		return groupBy(cells, func(Cell) string { return "" })
	}
	return groupBy(cells, conditions)
}

// conditions returns a key that is equal for cells that differ only in their build, their system and its linger.
func conditions(c Cell) string {
	return otherLevels(c.With(map[string]string{FactorBroker: "", FactorLinger: ""}), "driver")
}

// groupBy returns the indexes of the items with equal keys, in their order.
func groupBy[T any, K comparable](items []T, key func(T) K) (groups [][]int) {
	at := map[K]int{}
	for i, item := range items {
		k := key(item)
		if _, ok := at[k]; !ok {
			at[k] = len(groups)
			groups = append(groups, nil)
		}
		groups[at[k]] = append(groups[at[k]], i)
	}
	return groups
}

// comparisons returns the pairs of cells that get a verdict.
func comparisons(cells []Cell) (steps []step) {
	for _, f := range varyingFactors(cells) {
		switch f {
		case "rate", FactorObjective, FactorFault: // these change the question, not the side
		case "driver":
			for _, sides := range groupBy(cells, conditions) {
				steps = append(steps, systemSteps(cells, sides)...)
			}
		default:
			for _, sides := range groupBy(cells, func(c Cell) string { return otherLevels(c, f) }) {
				steps = append(steps, levelSteps(f, sides)...)
			}
		}
	}

	// A named load or --also changes several factors at once.
	paired := map[int]bool{}
	for _, s := range steps {
		paired[s.from] = true
		paired[s.to] = true
	}
	for _, sides := range groupBy(cells, func(c Cell) string { return c.Rate + " " + c.Extra[FactorObjective] + " " + c.Fault() }) {
		for _, i := range sides[1:] {
			if !paired[i] {
				steps = append(steps, step{from: sides[0], to: i})
			}
		}
	}
	return steps
}

// levelSteps pairs cells that differ in one factor.
func levelSteps(name string, sides []int) (steps []step) {
	for i, to := range sides {
		if len(sides) > allPairsUpTo {
			i = min(i, 1)
		}
		for _, from := range sides[:i] {
			steps = append(steps, step{name, from, to})
		}
	}
	return steps
}

// systemSteps sets rmq against each rival. Without one of the two kinds, drivers are levels like any other.
func systemSteps(cells []Cell, sides []int) (steps []step) {
	for _, to := range sides {
		for _, from := range sides {
			if factor.IsRMQ(cells[to].Driver) && !factor.IsRMQ(cells[from].Driver) {
				steps = append(steps, step{"driver", from, to})
			}
		}
	}
	if steps != nil {
		return steps
	}
	return slices.DeleteFunc(levelSteps("driver", sides), func(s step) bool {
		a, b := cells[s.from], cells[s.to]
		return a.Driver == b.Driver || a.Extra[FactorBroker] != b.Extra[FactorBroker]
	})
}
