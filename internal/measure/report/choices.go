package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// choice is the answer that most readers come for: a failure that acknowledged messages must survive, and a mode that
// guarantees it.
type choice struct {
	survives string
	*mode
	share float64 // of the score of the best mode
}

// survival is a failure, with the classes whose acknowledged messages survive it.
type survival struct {
	what    string
	classes []results.Class
}

// survived lists the failures that acknowledged messages can survive, the most demanding first.
var survived = []survival{
	{"any single failure", []results.Class{results.ClassD3s, results.ClassD3f, results.ClassD5}},
	{"one dead node", []results.Class{results.ClassD3, results.ClassD4}},
	{"a power cut", []results.Class{results.ClassD1, results.ClassD1L}},
	{"a killed process", []results.Class{results.ClassD1a, results.ClassD2}},
}

// choices returns the modes that are worth naming for each failure, the best first.
func (f *field) choices() (out []choice) {
	ranked := slices.SortedStableFunc(slices.Values(f.modes), func(a, b *mode) int { return cmp.Compare(b.score(), a.score()) })
	for i, s := range survived {
		for _, m := range ranked {
			replaces := func(c choice) bool {
				// A claim replaces no checked class. Messages that survive are of little use while no node serves
				// them, so only a mode that fails over by itself replaces another such mode.
				if c.claimed() && !m.claimed() || m.failsOver() == byItself && c.failsOver() != byItself {
					return false
				}
				found := f.outcomes(c.mode, m)
				noWorse := !found[verdict.Worse] && !found[verdict.Undecided]
				if c.survives == s.what {
					return noWorse && found[verdict.Better]
				}
				// The first entry of survived includes all others, and all include the last. But surviving a dead node
				// does not include surviving a power cut, or the other way round.
				includes := c.survives == survived[0].what || i == len(survived)-1
				return includes && noWorse
			}
			if slices.Contains(s.classes, m.class()) && !slices.ContainsFunc(out, replaces) {
				out = append(out, choice{s.what, m, m.score() / ranked[0].score()})
			}
		}
	}
	return out
}

// columns returns a choice in words: the mode, its figure, and that as a share of the best.
func (f *field) columns(c choice) (take, figure, share string) {
	take = c.take
	cell := c.cells[0].Cell
	if cell.Mode().Replicated() && !slices.ContainsFunc(f.modes, func(m *mode) bool { return m.cells[0].Cell.Repl != cell.Repl }) {
		take += ", " + phrase("repl", cell.Repl) // all modes have it, and the advice depends on it
	}
	if c.claimed() {
		take += " (claimed)"
	}
	switch {
	case !c.sustained() && f.objective != "":
		return "not " + c.take, "not kept" + c.whereOverloaded(), "–"
	case !c.sustained():
		return "not " + c.take, "not sustained" + c.whereOverloaded(), "–"
	case f.rate > 0:
		return take, rangeText(c.medians(), usText), ratioOf(1/c.share) + " ×"
	case c.share < 0.01:
		return take, rangeText(c.medians(), results.FormatCount), "< 1 %"
	}
	return take, rangeText(c.medians(), results.FormatCount), fmt.Sprintf("%.0f %%", 100*c.share)
}

// latencies returns the p99 of each cell that has sustained the load on a schedule.
func (c choice) latencies() (us []float64) {
	for _, v := range c.cells {
		if v.Open != nil && v.Open.Comparable() && v.Open.P99.N > 0 {
			us = append(us, v.Open.P99.Median)
		}
	}
	return us
}

// whereOverloaded continues a sentence on a load that was too high; "" if that holds for all settings.
func (c choice) whereOverloaded() string {
	if c.overloaded() == len(c.cells) {
		return ""
	}
	return fmt.Sprintf(" in %d of %d settings", c.overloaded(), len(c.cells))
}

// sentence returns a choice as a sentence without its full stop.
func (f *field) sentence(c choice) string {
	take, figure, share := f.columns(c)
	rate := results.FormatRate(f.rate)
	switch {
	case f.objective != "" && !c.sustained():
		return fmt.Sprintf("To survive %s: %s, which has not kept %s%s", c.survives, take, f.objective, c.whereOverloaded())
	case f.objective != "":
		return fmt.Sprintf("To survive %s with %s: %s, up to %s msg/s, %s of the best", c.survives, f.objective, take, figure, share)
	case f.rate == 0:
		return fmt.Sprintf("To survive %s: %s, %s msg/s, %s of the fastest", c.survives, take, figure, share)
	case !c.sustained():
		return fmt.Sprintf("To survive %s: %s, which has not sustained %s%s", c.survives, take, rate, c.whereOverloaded())
	}
	return fmt.Sprintf("To survive %s: %s, p99 latency %s at %s, %s the lowest", c.survives, take, figure, rate, share)
}

// caveats returns the limits of the advice.
func (f *field) caveats() []string {
	for _, m := range f.modes {
		if slices.ContainsFunc(m.cells, func(v *cellView) bool { return v.any().Valid < verdict.FirstLook }) {
			return append(slices.Clone(f.notes), tooFewRounds+": read the order as a first look.")
		}
	}
	return f.notes
}

// rangeText prints the least and the largest value, with a unit that they share only once.
func rangeText(values []float64, format func(float64) string) string {
	lo := format(slices.Min(values))
	hi := format(slices.Max(values))
	if lo == hi {
		return lo
	}
	n := strings.LastIndexByte(lo, ' ')
	switch {
	case n < 0 && strings.Contains(hi, " "):
		lo = results.FormatSig3(slices.Min(values)/1000) + " k" // "33 .. 42 k" would read as 33 k
	case n > 0 && strings.HasSuffix(hi, lo[n:]):
		lo = lo[:n] // "37.9 .. 42.3 k"
	}
	return lo + " .. " + hi
}

// choiceTables returns the advice above the matrix.
func (r *Renderer) choiceTables() *page.Block {
	b := page.Group("")
	for _, f := range r.fields() {
		unit := "msg/s"
		if f.rate > 0 {
			unit = "p99 at " + results.FormatCount(f.rate) + "/s"
		}
		if f.objective != "" {
			unit = "msg/s, " + f.objective
		}
		t := &page.Table{Class: "choices", Bare: true, Spare: []string{"of best", "p99"}}
		above := ""
		for _, c := range f.choices() {
			take, figure, share := f.columns(c)
			row := t.Row()
			if c.survives == above {
				row.Left("To survive", "")
			} else {
				row.Left("To survive", c.survives)
			}
			above = c.survives
			row.Left("take", take)
			row.Left(unit, figure)
			row.Left("of best", share)
			if p99 := c.latencies(); f.rate == 0 && f.objective == "" && len(p99) > 0 {
				row.Left("p99", rangeText(p99, usText))
			}

			line := f.sentence(c)
			if slices.Contains(r.varying, "repl") {
				row.Left("fails over", c.failsOver())
				line += "; fails over: " + c.failsOver()
			}
			t.Narrow = append(t.Narrow, line+".")
		}
		b.Add(page.Group("", t, page.Aside(strings.Join(f.caveats(), " "))))
	}
	return b
}
