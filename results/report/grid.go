package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/internal/page"
	"rmq/results"
)

// grid is the matrix of a run as one table. Flush modes go down and replication modes across, where they vary. Each
// setting of the other varying factors gets a block of the same shape.
type grid struct {
	rowFactor  string
	colFactor  string   // "" where only one factor varies
	rows, cols []string // the levels of the two factors
	blocks     []gridBlock
	codes      bool // cells show their durability classes
}

// gridBlock is the grid at one setting of the other factors.
type gridBlock struct {
	title string                  // "256 topics"; "" where there is one block
	cells map[[2]string]*cellView // by the levels of row and column
}

// grid arranges the cells that ran. Rows, columns and blocks keep the order of the matrix.
func (r *Renderer) grid() *grid {
	g := &grid{}
	rest := slices.Clone(r.varying)
	if len(rest) == 0 {
		rest = []string{"flush"} // one cell is a table of one field
	}
	// Where the preferred factor does not vary, the first one that does takes its place.
	take := func(preferred string) string {
		i := max(0, slices.Index(rest, preferred))
		f := rest[i]
		rest = slices.Delete(rest, i, i+1)
		return f
	}
	g.rowFactor = take("flush")
	if len(rest) > 0 {
		g.colFactor = take("repl")
	}

	byTitle := map[string]int{}
	for _, v := range r.cells {
		if !v.ran() {
			continue
		}
		row := v.Cell.Level(g.rowFactor)
		col := ""
		title := ""
		if g.colFactor != "" {
			col = v.Cell.Level(g.colFactor)
		}
		if len(rest) > 0 {
			title = shortName(v.Cell, rest)
		}

		if !slices.Contains(g.rows, row) {
			g.rows = append(g.rows, row)
		}
		if !slices.Contains(g.cols, col) {
			g.cols = append(g.cols, col)
		}
		i, known := byTitle[title]
		if !known {
			i = len(g.blocks)
			byTitle[title] = i
			g.blocks = append(g.blocks, gridBlock{
				title: title,
				cells: map[[2]string]*cellView{},
			})
		}
		key := [2]string{row, col}
		g.blocks[i].cells[key] = v
	}
	return g
}

// rate returns the rate at full speed, or the rate of the open part where full speed was not measured.
func (v *cellView) rate() results.Estimate {
	return v.any().Rate
}

// p99 returns the p99 from the due time, or from the send where nothing was due.
func (v *cellView) p99() results.Estimate {
	return v.latencies().P99
}

// broken reports whether no number of the cell may be used.
func (v *cellView) broken() bool {
	return v.any().OnlyInvalid
}

// class is the small label of a cell: its durability class, marked where only the flags claim it.
func (v *cellView) class() string {
	if v.any().Claimed {
		return string(v.any().Class) + "?"
	}
	return string(v.any().Class)
}

// head names a level in full, for the edge of a table.
func head(factor, level string) string {
	if factor == "" {
		return ""
	}
	return phrase(factor, level)
}

// part returns the grid in a form.
func (g *grid) part(f page.Form) page.Part {
	switch f {
	case page.ForTerminal:
		return g.screen()
	case page.ForMarkdown:
		return g.tables()
	}
	var w page.Web
	g.shade(&w)
	return page.Markup(w.HTML())
}

// tables returns the grid for Markdown, each of its blocks as a table.
func (g *grid) tables() *page.Block {
	all := page.Group("")
	for _, b := range g.blocks {
		t := &page.Table{}
		for _, level := range g.rows {
			row := t.Row()
			row.Left("", head(g.rowFactor, level))
			for _, col := range g.cols {
				lines := g.cellLines(b.cells[[2]string{level, col}])
				lines = slices.DeleteFunc(lines, func(l string) bool {
					return l == ""
				})
				row.Left(head(g.colFactor, col), strings.Join(lines, ", "))
			}
		}
		all.Add(page.Plain(page.UpperFirst(b.title)), t)
	}
	return all
}

// shade writes the grid as HTML. It shades each cell by its rate or, at a fixed rate, its p99, so that the eye finds the fast ones.
func (g *grid) shade(w *page.Web) {
	w.Printf(`<div class="scroll">`)
	for _, b := range g.blocks {
		w.Printf(`<table class="matrix"><caption>%s</caption><thead><tr><td></td>`, page.UpperFirst(b.title))
		for _, col := range g.cols {
			w.Printf("<th>%s</th>", head(g.colFactor, col))
		}
		w.Printf("</tr></thead><tbody>")
		for _, row := range g.rows {
			w.Printf("\n<tr><th>%s</th>", head(g.rowFactor, row))
			for _, col := range g.cols {
				v := b.cells[[2]string{row, col}]
				g.shadeCell(w, v)
			}
			w.Printf("</tr>")
		}
		w.Printf("</tbody></table>")
	}
	w.Printf("</div>\n")
}

// shadeCell writes one cell of the grid.
func (g *grid) shadeCell(w *page.Web, v *cellView) {
	if v == nil {
		w.Printf(`<td class="none">not run</td>`)
		return
	}
	class := fmt.Sprint("heat", g.heatOf(v))
	main, second := taken(v.any()), v.tail()
	if v.Closed == nil {
		main, second = second, main
	}
	if v.broken() {
		class += " broken"
		main += " BROKEN"
	}

	w.Printf(`<td class="%s" title="%s"><a href="#%s"><b>%s</b> `, class, v.any().Class.Means(), v.Anchor(), main)
	w.Printf(`<small class="sub">%s</small><span>%s</span></a></td>`, v.spread(), second)
}

// heatStep is 0 (slowest) to 6 (fastest) on the log scale.
func heatStep(v, lo, hi float64) int {
	const steps = 7
	const leastSpread = 1.25 // a narrow range must not look like a wide one
	if v <= 0 || lo <= 0 || hi <= lo {
		return steps / 2
	}
	if hi/lo < leastSpread {
		mid := math.Sqrt(lo * hi)
		lo, hi = mid/math.Sqrt(leastSpread), mid*math.Sqrt(leastSpread)
	}
	x := math.Log(v/lo) / math.Log(hi/lo)
	return min(steps-1, max(0, int(x*steps)))
}

// screen returns the grid for a terminal, with a row of text for each line of its cells.
func (g *grid) screen() *page.Block {
	all := page.Group("")
	for _, b := range g.blocks {
		t := &page.Table{Bare: true, Grid: true}
		for _, level := range g.rows {
			name := head(g.rowFactor, level)
			for line := range cellLineCount {
				var texts []string
				for _, col := range g.cols {
					texts = append(texts, g.cellLines(b.cells[[2]string{level, col}])[line])
				}
				if slices.Max(texts) == "" {
					continue // one round has no spread
				}
				row := t.Row()
				row.Left("", name)
				name = ""
				for i, col := range g.cols {
					row.Left(head(g.colFactor, col), texts[i])
				}
			}
		}
		all.Add(page.Titled(page.UpperFirst(b.title), t))
	}
	return all
}

// cellLineCount is the number of lines that cellLines returns.
const cellLineCount = 3

// cellLines returns the lines of a cell in a grid: its rate and its p99, and the spread after the one that ranks it.
func (g *grid) cellLines(v *cellView) []string {
	if v == nil {
		return []string{"not run", "", ""}
	}
	first := taken(v.any())
	if v.broken() {
		first = results.FormatCount(v.rate().Median) + "  BROKEN"
	} else if g.codes {
		first += "  " + v.class()
	}
	if v.Closed == nil {
		return []string{first, v.tail(), v.spread()}
	}
	return []string{first, v.spread(), v.tail()}
}

// spread prints the spread of the throughput or, at a fixed rate, of the p99: the offered load has none.
func (v *cellView) spread() string {
	if v.Closed != nil {
		return countSpread(v.rate())
	}
	lo, hi, ok := spread(v.p99())
	if !ok {
		return ""
	}
	return usText(lo) + " .. " + usText(hi)
}

// heat is larger for a better cell, and 0 for one without a figure.
func (v *cellView) heat() float64 {
	switch {
	case v.broken():
		return 0
	case v.Closed != nil:
		return v.rate().Median
	case v.p99().N == 0:
		return 0
	}
	return 1 / v.p99().Median
}

// heatOf returns the shade of a cell among those that are ranked by the same figure.
func (g *grid) heatOf(v *cellView) int {
	if v.heat() == 0 {
		return 0
	}
	lo, hi := math.Inf(1), 0.0
	for _, b := range g.blocks {
		for _, other := range b.cells {
			if other.heat() > 0 && (other.Closed == nil) == (v.Closed == nil) {
				lo = min(lo, other.heat())
				hi = max(hi, other.heat())
			}
		}
	}
	return heatStep(v.heat(), lo, hi)
}

// countSpread prints the spread of an estimate: its interval, or from the least to the largest of a few.
func countSpread(e results.Estimate) string {
	lo, hi, ok := spread(e)
	if !ok {
		return ""
	}
	scale := results.CountScale(e.Median)
	median := e.Median / scale
	return results.FormatLike(lo/scale, median) + " .. " + results.FormatLike(hi/scale, median)
}

// fewRuns is the fewest runs with which an interval can cover the median at 95 %.
const fewRuns = 6

// spread returns the interval of an estimate, or the range of its values where it has none. One run has no spread.
func spread(e results.Estimate) (lo, hi float64, ok bool) {
	switch {
	case e.N < 2:
		return 0, 0, false
	case e.N < fewRuns || !e.Interval.Known:
		return slices.Min(e.Values), slices.Max(e.Values), true
	}
	return e.Interval.Lo, e.Interval.Hi, true
}

// legend explains the numbers of the grid.
func (r *Renderer) legend() string {
	n := 0         // the most valid runs of any cell
	full := false  // some cell ran at full speed
	open := false  // some cell ran as an open loop
	alone := false // some cell ran without a modest producer
	for _, v := range r.cells {
		if v.ran() {
			n = max(n, v.any().Valid)
			full = full || v.Closed != nil
			open = open || v.Open != nil
			alone = alone || v.neighbour() == nil
		}
	}

	text := "Throughput (msg/s) at full speed"
	if !full {
		text = "Throughput (msg/s) at the offered load"
		// taken prints "10 of 50 k" for a cell that fell behind, and the legend must explain that form.
		fellBehind := func(v *cellView) bool {
			return v.ran() && taken(v.any()) != results.FormatCount(v.rate().Median)
		}
		if slices.ContainsFunc(r.cells, fellBehind) {
			text = "Throughput (msg/s), achieved of offered where that is more"
		}
	}
	if open && !full {
		text += "; p99 latency"
	}
	switch {
	case n >= fewRuns && r.run.Manifest.BudgetS > 0:
		text += " with its spread over the rounds"
	case n >= fewRuns:
		text += fmt.Sprintf(" with the 95 %% interval of %d rounds", n)
	case n > 1:
		text += fmt.Sprintf(", least .. most of %d rounds", n)
	}
	switch {
	case open && full:
		text += "; p99 latency " + r.openLoad()
	case open:
	case alone || !r.run.HasNeighbour():
		text += "; p99 service time at that speed"
	}
	if r.run.HasNeighbour() {
		text += "; modest: the latency of a modest producer beside that load, from its due time"
	}

	replicatedHere := func(v *cellView) bool {
		target := v.Cell.Level("target")
		return v.Cell.Mode().Replicated() && (target == "own" || target == "")
	}
	if slices.ContainsFunc(r.cells, replicatedHere) && len(r.run.Manifest.Machines) == 0 {
		text += ". All nodes share this machine"
	}
	return text + "."
}

// openLoad names the speed at which responses were measured.
func (r *Renderer) openLoad() string {
	if len(r.objectives()) > 0 {
		return "at the rate that the search for the objective ended with"
	}
	if slices.Contains(r.varying, "rate") {
		if r.comparesSystems() && r.equalLoads() {
			return "at loads that are the same for all systems"
		}
		return "at the load of each setting"
	}
	for _, v := range r.cells {
		rate := v.Cell.Rate
		if v.ran() && strings.HasSuffix(rate, "%") && rate != "50%" {
			return "at " + rate + " of that speed"
		}
	}
	return "at half of that speed"
}

// promises lists the durability classes of the run, each with the failure that loses a message.
func (r *Renderer) promises() *page.Facts {
	f := &page.Facts{
		Width: len(results.ClassD1L),
		Class: "promises",
	}
	for _, c := range r.classes() {
		f.Add(string(c), c.Means()+": "+c.Loses())
	}
	claimed := func(s *results.CellSummary) bool { return s.Claimed }
	if slices.ContainsFunc(r.sum.Cells, claimed) {
		f.Add("?", "claimed: no counter of the nodes has checked the class")
	}
	return f
}
