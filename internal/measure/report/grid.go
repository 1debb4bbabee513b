package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// grid is the matrix of a run as one table. Flush modes go down and replication modes across, where they vary. Each
// setting of the other varying factors gets a block of the same shape.
type grid struct {
	rowFactor  string
	colFactor  string   // "" where only one factor varies
	rows, cols []string // the levels of the two factors
	others     []string // the factors of the blocks
	cells      []*cellView
	loads      bool // cells show their offered loads, because the legend cannot name a single one
}

// grid arranges the cells that ran. Rows, columns and blocks keep the order of the matrix.
func (r *Renderer) grid() *grid {
	g := &grid{cells: r.ran(), loads: len(r.sharedLoads()) > 1 || slices.Contains(r.varying, "rate")}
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

	g.others = rest
	g.rows = distinct(g.cells, levelOf(g.rowFactor))
	g.cols = distinct(g.cells, levelOf(g.colFactor))
	return g
}

// at returns the cell of a block in a row and a column, or nil.
func (g *grid) at(block []*cellView, row, col string) *cellView {
	return find(block, func(v *cellView) bool { return v.Cell.Level(g.rowFactor) == row && v.Cell.Level(g.colFactor) == col })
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
		return v.any().Class.Means() + "?"
	}
	return v.any().Class.Means()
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
	if f != page.ForHTML {
		return g.tables(f)
	}
	var w page.Web
	g.shade(&w)
	return page.Markup(w.HTML())
}

// tables returns each block as a table. Markdown has the lines of a cell in one row, a terminal below each other.
func (g *grid) tables(f page.Form) *page.Block {
	all := page.Group("")
	for title, block := range groupBy(g.cells, settingOf(g.others)) {
		t := &page.Table{Bare: true, Grid: true}
		for _, level := range g.rows {
			var cells [][]string
			for _, col := range g.cols {
				lines := g.cellLines(g.at(block, level, col))
				if f == page.ForMarkdown {
					lines = []string{joined(", ", lines...)}
				}
				cells = append(cells, lines)
			}
			g.addRows(t, head(g.rowFactor, level), cells)
		}
		all.Add(page.Group("", page.Plain(page.UpperFirst(title)), t))
	}
	return all
}

// addRows adds a row for each line of some cells.
func (g *grid) addRows(t *page.Table, name string, cells [][]string) {
	for line := range cells[0] {
		if !slices.ContainsFunc(cells, func(lines []string) bool { return lines[line] != "" }) {
			continue // one round has no spread
		}
		row := t.Row()
		row.Left("", name)
		name = ""
		for i, col := range g.cols {
			row.Left(head(g.colFactor, col), cells[i][line])
		}
	}
}

// shade writes the grid as HTML. It shades each cell by its rate or, at a fixed rate, its p99, so that the eye finds the fast ones.
func (g *grid) shade(w *page.Web) {
	w.Printf(`<div class="scroll">`)
	for title, block := range groupBy(g.cells, settingOf(g.others)) {
		w.Printf(`<table class="matrix"><caption>%s</caption><thead><tr><td></td>`, page.UpperFirst(title))
		for _, col := range g.cols {
			w.Printf("<th>%s</th>", head(g.colFactor, col))
		}
		w.Printf("</tr></thead><tbody>")
		for _, row := range g.rows {
			w.Printf("\n<tr><th>%s</th>", head(g.rowFactor, row))
			for _, col := range g.cols {
				v := g.at(block, row, col)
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
	main := v.rateText()
	rest := []string{v.median(), v.tail(), g.load(v)}
	if v.Closed == nil {
		main, rest = v.tail(), []string{v.median(), main}
	}
	if v.broken() {
		class += " broken"
	}

	w.Printf(`<td class="%s" title="%s"><a href="#%s"><b>%s</b> `, class, v.any().Class.Means(), v.Anchor(), v.marked(main))
	w.Printf(`<small class="sub">%s</small>`, v.spread())
	for _, line := range appendNew(nil, rest...) {
		w.Printf("<span>%s</span>", line)
	}
	w.Printf("</a></td>")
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

// cellLines returns the lines of a cell in a grid: its rate and its latencies, and the spread after the one that ranks it.
func (g *grid) cellLines(v *cellView) []string {
	if v == nil {
		return []string{"not run", "", "", "", ""}
	}
	first := v.rateText()
	if v.broken() {
		first = results.FormatCount(v.rate().Median) + "  BROKEN"
	}
	if v.Closed == nil {
		return []string{first, v.median(), v.tail(), v.spread(), ""}
	}
	return []string{first, v.spread(), v.median(), v.tail(), g.load(v)}
}

// load prints the load of a cell's latencies, unless the legend has it.
func (g *grid) load(v *cellView) string {
	if !g.loads || v.sharedLoad() == 0 {
		return ""
	}
	return "at " + results.FormatCount(v.sharedLoad())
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
	if v.Closed != nil {
		return throughput.score(system{cell: v})
	}
	return ofOwnCell("p99").score(system{cell: v})
}

// heatOf returns the shade of a cell among those that are ranked by the same figure.
func (g *grid) heatOf(v *cellView) int {
	if v.heat() == 0 {
		return 0
	}
	lo, hi := math.Inf(1), 0.0
	for _, other := range g.cells {
		if other.heat() > 0 && (other.Closed == nil) == (v.Closed == nil) {
			lo = min(lo, other.heat())
			hi = max(hi, other.heat())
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
	return e.Interval.Lo, e.Interval.Hi, e.N > 1
}

// legend explains the numbers of the grid.
func (r *Renderer) legend() string {
	n := 0         // the most valid runs of any cell
	full := false  // some cell ran at full speed
	open := false  // some cell ran as an open loop
	alone := false // some cell ran without a modest producer
	for _, v := range r.ran() {
		n = max(n, v.any().Valid)
		full = full || v.Closed != nil
		open = open || v.Open != nil
		alone = alone || v.neighbour() == nil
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
		text += "; latency p50, and p99"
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
		text += "; latency " + r.openLoad()
	case open:
	case alone || !r.run.HasNeighbour():
		text += "; service time at that speed"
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
	switch loads := r.sharedLoads(); {
	case len(loads) == 1:
		return "at an offered load of " + results.FormatRate(loads[0])
	case len(loads) > 1:
		return "at an offered load that compared settings share (" + rangeText(loads, results.FormatCount) + " msg/s)"
	}
	for _, v := range r.cells {
		rate := v.Cell.Rate
		if v.ran() && strings.HasSuffix(rate, "%") && rate != "50%" {
			return "at " + rate + " of each setting's own throughput"
		}
	}
	return "at half of each setting's own throughput"
}

// sharedLoad returns the load that a cell was offered because the cells that it is compared with were; 0 for any other.
func (v *cellView) sharedLoad() float64 {
	if v.Open == nil || slices.ContainsFunc(v.Open.Counted(), func(rep *results.Rep) bool { return rep.Open.Load.RateFrom != results.RateEqual }) {
		return 0
	}
	return v.offered()
}

// offered returns the scheduled load of the open part, which has none of the noise of the counted one.
func (v *cellView) offered() float64 {
	return medianOf(v.Open.Counted(), func(rep *results.Rep) float64 { return rep.Open.Load.RatePerS })
}

// sharedLoads returns each such load once. Builds and systems have one for each setting of the other factors.
func (r *Renderer) sharedLoads() []float64 {
	return filter(distinct(r.cells, (*cellView).sharedLoad), func(load float64) bool { return load > 0 })
}

// promises lists the durability classes of the run, each with the failure that loses a message.
func (r *Renderer) promises() page.List {
	var said []string
	for _, c := range r.classes() {
		var modes []string
		for _, v := range filter(r.ran(), func(v *cellView) bool { return v.any().Class == c }) {
			modes = appendNew(modes, levelWords(v.Cell, []string{"flush", "repl"}))
		}
		said = append(said, fmt.Sprintf("%s (%s): %s.", page.UpperFirst(c.Means()), strings.Join(modes, "; "), c.Loses()))
	}
	if slices.ContainsFunc(r.sum.Cells, func(s *results.CellSummary) bool { return s.Claimed }) {
		said = append(said, "A class with ? is claimed: no counter of the nodes has checked it.")
	}
	return page.ListOf("- ", said)
}
