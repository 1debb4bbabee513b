package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
	"rmq/replication/modes"
)

// mode is a flush and a replication mode, with its cells at all settings of the other factors.
type mode struct {
	take  string // its name
	repl  string
	cells []*cellView
}

// field holds the modes that the advice ranks under one load. Their cells have the same settings, in the same order.
type field struct {
	run       *results.Run
	rate      float64 // the offered load; 0: full speed, or the highest rate that keeps the objective
	objective string  // in words; "" without one
	modes     []*mode
	notes     []string // on the cells that take no part
}

// fields returns one field for each objective, and that at full speed or, in a run without it, one for each offered load.
func (r *Renderer) fields() (all []*field) {
	if r.comparesSystems() {
		return nil
	}
	with := func(objective string) []*cellView {
		return slices.DeleteFunc(slices.Clone(r.cells), func(v *cellView) bool { return !v.Cell.Stores() || v.objective() != objective })
	}
	add := func(f *field, cells []*cellView) {
		f.modes = r.modesOf(cells)
		f.align(r.without("flush", "repl"))
		if len(f.modes) > 1 {
			all = append(all, f)
		}
	}
	for _, objective := range r.objectives() {
		add(&field{run: r.run, objective: phrase(results.FactorObjective, objective)}, with(objective))
	}

	// The checks of objectives answer for their cells: the lowest p99 may still miss its limit.
	cells := slices.DeleteFunc(with(""), func(v *cellView) bool { return v.Cell.ChecksObjective() })
	byLevel := map[string]float64{}
	for _, v := range filter(cells, (*cellView).ran) {
		byLevel[v.Cell.Rate] = v.schedule()
	}
	for _, rate := range slices.Compact(slices.Sorted(maps.Values(byLevel))) {
		add(&field{run: r.run, rate: rate}, filter(cells, func(v *cellView) bool {
			its, known := byLevel[v.Cell.Rate]
			return known && its == rate
		}))
		if rate == 0 {
			break
		}
	}
	return all
}

// modesOf groups cells by their modes.
func (r *Renderer) modesOf(cells []*cellView) (all []*mode) {
	for _, some := range groupBy(cells, settingOf([]string{"flush", "repl"})) {
		c := some[0].Cell
		m := &mode{take: phrase("flush", c.Flush), repl: c.Repl, cells: some}
		if slices.Contains(r.varying, "repl") {
			m.take += ", " + strings.TrimSuffix(phrase("repl", c.Repl), ", 3 nodes")
		}
		all = append(all, m)
	}
	return all
}

// judged reports whether a cell of the mode has an outcome to advise by. At a fixed rate "not sustained" is one.
func (m *mode) judged(v *cellView) bool {
	if !v.ran() || v.broken() {
		return false
	}
	// On a file system in memory a mode guarantees less than the advice would say.
	if slices.ContainsFunc(m.cells, func(o *cellView) bool { return o.ran() && o.any().Class.StricterThan(v.any().Class) }) {
		return false
	}
	if v.objective() != "" {
		return v.Runs.KeptRate().N > 0
	}
	if v.Closed != nil {
		return v.usable()
	}
	return !v.usable() || v.p99().N > 0
}

// at returns the cell with the levels that setting has of some factors, or nil. If loose is set, a factor that the mode
// lacks altogether has any level, as the link delay of a single node does.
func (m *mode) at(setting results.Cell, factors []string, loose bool) *cellView {
	factors = slices.DeleteFunc(slices.Clone(factors), func(f string) bool {
		return loose && setting.Extra[f] != "" && !slices.ContainsFunc(m.cells, func(v *cellView) bool { return v.Cell.Extra[f] != "" })
	})
	return find(m.cells, func(v *cellView) bool { return sameIn(v.Cell, setting, factors) && m.judged(v) })
}

// sameIn reports whether two cells have the same levels of some factors.
func sameIn(a, b results.Cell, factors []string) bool {
	return !slices.ContainsFunc(factors, func(f string) bool { return a.Level(f) != b.Level(f) })
}

// settings returns one cell for each setting of some factors.
func (f *field) settings(factors []string) (all []results.Cell) {
	for _, m := range f.modes {
		for _, v := range m.cells {
			if !slices.ContainsFunc(all, func(c results.Cell) bool { return sameIn(c, v.Cell, factors) }) {
				all = append(all, v.Cell)
			}
		}
	}
	return all
}

// measuredAt returns the modes that have an outcome at a setting; none if the load was too high for all.
func (f *field) measuredAt(setting results.Cell, factors []string, loose bool) (some []*mode) {
	sustained := false
	for _, m := range f.modes {
		if v := m.at(setting, factors, loose); v != nil {
			some = append(some, m)
			sustained = sustained || v.takesLoad()
		}
	}
	if !sustained {
		return nil
	}
	return some
}

// align keeps as many modes as share a setting of the other factors, and the settings that all of those have. Means over
// different settings would rank the settings, not the modes.
func (f *field) align(factors []string) {
	settings := f.settings(factors)
	var kept []*mode
	var shared []results.Cell
	partial := false // a measured cell takes no part
	for _, loose := range []bool{false, true} {
		exact := len(kept)
		for _, s := range settings {
			switch some := f.measuredAt(s, factors, loose); {
			case len(some) > len(kept):
				kept = some
				shared = []results.Cell{s}
			case len(some) > exact && slices.Equal(some, kept):
				shared = append(shared, s)
			}
		}
	}

	for _, m := range f.modes {
		if !slices.Contains(kept, m) {
			f.notes = append(f.notes, page.UpperFirst(m.take)+" has no figure to compare, and is left out.")
			continue
		}
		var cells []*cellView
		for _, s := range shared {
			cells = append(cells, m.at(s, factors, true))
		}
		partial = partial || slices.ContainsFunc(m.cells, func(v *cellView) bool { return v.ran() && !slices.Contains(cells, v) })
		m.cells = cells
	}
	f.modes = kept
	if partial {
		f.notes = append(f.notes, sharedNote(shared, settings, factors))
	}
}

// sharedNote says which of all settings the modes are compared at.
func sharedNote(shared, all []results.Cell, factors []string) string {
	varies := func(cells []results.Cell, f string) bool {
		return slices.ContainsFunc(cells, func(c results.Cell) bool { return c.Level(f) != cells[0].Level(f) })
	}
	text := fmt.Sprintf("Modes are compared where all have a figure: in %d of %d settings", len(shared), len(all))
	for _, f := range factors {
		if level := shared[0].Level(f); level != "" && varies(all, f) && !varies(shared, f) {
			text += ", " + phrase(f, level)
		}
	}
	return text + "."
}

func (m *mode) class() results.Class { return m.cells[0].any().Class }

func (m *mode) claimed() bool {
	return slices.ContainsFunc(m.cells, func(v *cellView) bool { return v.any().Claimed })
}

// takesLoad reports whether a cell has sustained its load, or has found a rate that keeps its objective.
func (v *cellView) takesLoad() bool {
	if v.objective() != "" {
		return v.keepsObjective()
	}
	return v.usable()
}

// overloaded counts the settings in which the mode does not take its load.
func (m *mode) overloaded() int {
	return len(m.cells) - len(filter(m.cells, (*cellView).takesLoad))
}

func (m *mode) sustained() bool { return m.overloaded() == 0 }

// byItself marks a mode that needs no operator when a node is dead.
const byItself = "by itself"

// failsOver returns how the service goes on when a node is dead.
func (m *mode) failsOver() string {
	switch {
	case modes.Named(m.repl).FailsOver():
		return byItself
	case !modes.Named(m.repl).HasSlaves():
		return "no"
	}
	return "by hand"
}

// merit returns the figure that a cell is ranked by. At a fixed rate the throughput is only the offered load.
func (v *cellView) merit() (e results.Estimate, lowerWins bool) {
	if v.objective() != "" {
		return v.Runs.KeptRate(), false
	}
	if v.Closed == nil {
		return v.p99(), true
	}
	return v.rate(), false
}

// medians returns the merit of each cell.
func (m *mode) medians() (all []float64) {
	for _, v := range m.cells {
		e, _ := v.merit()
		all = append(all, e.Median)
	}
	return all
}

// score is larger for a better mode, and 0 for one that has not sustained the load.
func (m *mode) score() float64 {
	if !m.sustained() {
		return 0
	}
	mean := results.GeometricMean(m.medians())
	if _, lowerWins := m.cells[0].merit(); lowerWins {
		return 1 / mean
	}
	return mean
}

// outcomes returns the verdicts on m against other, one for each setting. Too few rounds have no verdict: the advice then
// follows the order of the figures, and calls that a first look.
func (f *field) outcomes(m, other *mode) map[verdict.Outcome]bool {
	if !m.sustained() || !other.sustained() {
		return map[verdict.Outcome]bool{verdict.Better: m.sustained(), verdict.Worse: !m.sustained()}
	}
	metric := throughput.Metric
	part := (*cellView).any
	if f.objective != "" {
		metric = results.KeptMetric()
		part = (*cellView).latencies
	} else if f.rate > 0 {
		metric = metricNamed("p99")
	}

	found := map[verdict.Outcome]bool{}
	for i, v := range m.cells {
		d := f.run.Decide(part(other.cells[i]), part(v), metric)
		j := ofDecision(d)
		if j.outcome == "" && j.ratio > 0 && j.lead(j.ratio) > 1 {
			j.outcome = verdict.Better
		}
		found[cmp.Or(j.outcome, verdict.Undecided)] = true
	}
	return found
}
