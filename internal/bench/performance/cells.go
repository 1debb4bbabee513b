package performance

import (
	"fmt"
	"maps"

	"rmq/internal/measure/page"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// These are printed in place of a figure, and of a verdict, that was not measured.
const (
	none        = "–"
	notMeasured = "not measured"
)

// levels select cells by their factors.
type levels map[string]string

// with returns a copy that has one more level, or another one.
func (l levels) with(factor, level string) levels {
	next := maps.Clone(l)
	next[factor] = level
	return next
}

func (l levels) match(c results.Cell) bool {
	for factor, level := range l {
		if c.Level(factor) != level {
			return false
		}
	}
	return true
}

// The loads, on one node that acknowledges from its page cache.
var (
	plain = levels{"flush": "async", "repl": modes.None, "rate": "max", "masters": "1", results.FactorLinkDelay: "0s"}

	streaming = plain.with("load", "streaming")
	distant   = plain.with("load", "waiting").with(results.FactorLinkDelay, "1ms")
)

// cell is the summary of a cell. It has no rounds if it was not measured.
type cell struct {
	*results.CellSummary
	run *results.Run
}

// all returns the cells of a step that have some levels.
func (r *Report) all(step string, l levels) (cells []cell) {
	if r.runs[step] == nil {
		return nil
	}
	for _, s := range r.runs[step].Summary().Cells {
		if l.match(s.Cell) {
			cells = append(cells, cell{s, r.runs[step].Run()})
		}
	}
	return cells
}

// one returns the first of them.
func (r *Report) one(step string, l levels) cell {
	if cells := r.all(step, l); len(cells) > 0 {
		return cells[0]
	}
	return cell{CellSummary: &results.CellSummary{}}
}

// firstOf returns a cell of the first step that has one.
func (r *Report) firstOf(l levels, steps ...string) (c cell) {
	for _, step := range steps {
		if c = r.one(step, l); c.Reps > 0 {
			break
		}
	}
	return c
}

func (c cell) usable() bool { return c.Reps > 0 && c.Comparable() }

// first returns the first round of a cell that was measured.
func (c cell) first() *results.Result { return c.Counted()[0].Part(c.Part) }

// system returns the name of the system, without its version.
func (c cell) system() string {
	if t := c.first().Target; t != nil {
		return t.Name
	}
	return "rmq"
}

// show returns a figure of the cell, or the reason why it has none. It does not hide that rounds were left out.
func (c cell) show(figure string) string {
	switch {
	case c.Reps == 0:
		return none
	case !c.Comparable():
		return string(c.Grade)
	case c.Valid < c.Reps:
		return fmt.Sprintf("%s, %d of %d rounds broken", figure, c.Reps-c.Valid, c.Reps)
	}
	return figure
}

func (c cell) throughput() string {
	text := countWithSpread(c.Rate)
	if fall := c.Fall(); fall > 0 {
		text += ", fell by " + results.FormatPercent(fall) + " in a round"
	}
	return c.show(text)
}

// rankedThroughput marks a figure that may be too low for a comparison of systems.
func (c cell) rankedThroughput() string {
	if c.usable() && !c.Ranked() {
		return c.throughput() + ", not ranked"
	}
	return c.throughput()
}

// time prints a latency of the cell, in µs.
func (c cell) time(us float64) string {
	if !c.usable() || us == 0 {
		return none
	}
	return results.FormatUS(us)
}

// countWithSpread prints "435 k (406–521)".
func countWithSpread(e results.Estimate) string {
	text := results.FormatCount(e.Median)
	if e.N < 2 {
		return text
	}
	scale := results.CountScale(e.Median)
	end := func(v float64) string { return results.FormatLike(v/scale, e.Median/scale) }
	return fmt.Sprintf("%s (%s–%s)", text, end(e.Interval.Lo), end(e.Interval.Hi))
}

// against returns the verdict on the throughput of c against a cell of the same step. It has no rounds if either has no figure.
func (c cell) against(base cell) results.Decision {
	if !c.usable() || !base.usable() {
		return results.Decision{}
	}
	m, _ := results.MetricByName("tput") // it exists
	return c.run.Decide(base.CellSummary, c.CellSummary, m)
}

// verdictText prints "better, 1.30 × (1.10 to 1.54)".
func verdictText(d results.Decision) string {
	if d.Rounds == 0 {
		return none
	}
	return report.VerdictText(d)
}

// rows are the body of a table, whose heads are in a template.
type rows [][]string

func (t *rows) add(cells ...string) { *t = append(*t, cells) }

// under returns the table with its heads.
func (t rows) under(heads ...string) page.Rows {
	if len(t) == 0 {
		t.add(notMeasured)
	}
	return append(page.Rows{heads}, t...)
}
