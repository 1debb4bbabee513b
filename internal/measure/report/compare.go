package report

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// CompareText writes a comparison for a terminal: the answer, the differences, then the values of A and B with their
// ratio.
func CompareText(w io.Writer, c *results.Comparison) error {
	return page.ForTerminal.Write(w, comparePage(c, page.ForTerminal))
}

// CompareMarkdown writes a comparison as Markdown.
func CompareMarkdown(w io.Writer, c *results.Comparison) error {
	return page.ForMarkdown.Write(w, comparePage(c, page.ForMarkdown))
}

// CompareHTML writes a comparison as one page that fetches nothing.
func CompareHTML(w io.Writer, c *results.Comparison) error {
	return page.ForHTML.Write(w, comparePage(c, page.ForHTML))
}

// CompareJSON writes a comparison as JSON.
func CompareJSON(w io.Writer, c *results.Comparison) error {
	return writeJSON(w, struct {
		Schema int `json:"schema"`
		*results.Comparison
	}{results.SchemaVersion, c})
}

// comparePage builds the page of a comparison for one form of output.
func comparePage(c *results.Comparison, f page.Form) *page.Block {
	doc := page.Titled(compareAnswer(c))
	// Markdown gets pasted into other pages, where a sentence is too long for a heading.
	if f == page.ForMarkdown {
		doc = page.Titled("B against A", page.Plain(doc.Title))
	}

	sides := &page.Facts{Class: "sides"}
	side := func(name, dir, label, taken string) {
		if label != "" {
			dir += ", label " + label
		}
		if taken != "" && f != page.ForTerminal {
			dir += "; " + taken
		}
		sides.Add(name, dir)
	}
	side("A", c.DirA, c.LabelA, c.TakenA)
	side("B", c.DirB, c.LabelB, c.TakenB)

	notes := page.ListOf("", compareNotes(c))
	if f == page.ForTerminal {
		doc.Add(page.Group("", sides, page.Plain(differText(c))))
		doc.Add(compareTables(c)...)
		return doc.Add(compareCounts(c), notes)
	}

	var differs page.Part = differTable(c)
	if differs.Empty() {
		differs = page.Plain("No option.")
	}
	doc.Add(sides, page.Group("card", ratioChart(c)))
	doc.Add(compareTables(c)...)
	return doc.Add(compareCounts(c), page.Titled("Notes", notes), page.Titled("What differs", differs))
}

// differences returns the options that differ, each once.
func differences(c *results.Comparison) (all []results.Difference) {
	seen := map[string]bool{"label": true} // it is shown beside the directory
	for _, d := range c.Differ {
		// A flag that is also a factor appears twice, once with this prefix.
		d.Name = strings.TrimPrefix(d.Name, "config ")
		if d.Name == "repetitions" || d.Name == "reps" {
			d.Name = "rounds"
		}
		if !seen[d.Name] {
			seen[d.Name] = true
			all = append(all, d)
		}
	}
	return all
}

// differTable lists every option that differs, with its value on both sides.
func differTable(c *results.Comparison) *page.Table {
	t := &page.Table{}
	for _, d := range differences(c) {
		row := t.Row()
		row.Left("option", d.Name)
		row.Left("A", d.A)
		row.Left("B", d.B)
	}
	return t
}

// shorten cuts s after most runes, and marks the cut.
func shorten(s string, most int) string {
	if r := []rune(s); len(r) > most {
		return string(r[:most]) + "…"
	}
	return s
}

// differText names the first options that differ; the other formats have all.
func differText(c *results.Comparison) string {
	const most = 8     // options
	const longest = 30 // runes of a value
	short := func(s string) string { return shorten(s, longest) }

	var parts []string
	rows := differences(c)
	for _, d := range rows[:min(most, len(rows))] {
		parts = append(parts, fmt.Sprintf("%s %s → %s", d.Name, short(d.A), short(d.B)))
	}
	switch more := len(rows) - most; {
	case len(rows) == 0:
		return "No option differs."
	case more > 0:
		parts = append(parts, fmt.Sprintf("%d more with --format=md", more))
	}
	return "Different: " + strings.Join(parts, "; ")
}

// compareAnswer sums up the comparison in a sentence on the metric that decides, and one on lost messages.
func compareAnswer(c *results.Comparison) string {
	said := answerOn(c, func(x *results.CellComparison) bool { return x.Decides })
	loss := func(x *results.CellComparison) bool { return x.Metric.Name == results.MetricLost }
	if more := answerOn(c, loss); more != said && slices.ContainsFunc(c.Cells, loss) {
		said += " " + more
	}
	return said
}

// answerOn sums up the cells that count.
func answerOn(c *results.Comparison, counts func(*results.CellComparison) bool) string {
	deciding := filter(c.Cells, func(x *results.CellComparison) bool { return counts(x) && (x.Ratio.Value > 0 || x.Ratio.Means != "") })
	ranked := filter(deciding, (*results.CellComparison).Ranked)
	if len(deciding) == 0 {
		return "No comparison: " + whyNone(c, counts) + "."
	}

	x := deciding[0]
	if len(ranked) == 0 {
		// A deciding cell with a ratio and no rank has different durability classes on its two sides.
		said := rankSentence(x, 1)
		if len(deciding) > 1 {
			said = "With " + x.Name + ", " + said
		}
		return fmt.Sprintf("%s That is a price, not a rank: A guarantees %s; B %s.", said, x.ClassA.Means(), x.ClassB.Means())
	}

	// Where several cells are ranked, the sentence is about their mean.
	x = ranked[0]
	sameMetric := func(o *results.CellComparison) bool {
		return o.Metric.Name == x.Metric.Name
	}
	if i := slices.IndexFunc(c.Overall, sameMetric); i >= 0 && c.Overall[i].Ranked() {
		x = c.Overall[i]
	}
	ranked = slices.DeleteFunc(ranked, func(o *results.CellComparison) bool { return !sameMetric(o) })
	said := rankSentence(x, len(ranked))
	switch lo, hi := ratioRange(ranked); {
	case lo == 0 && len(ranked) > 1: // cells without a ratio have no mean
		x = slices.MinFunc(ranked, func(a, b *results.CellComparison) int { return worseFirst(a.Ratio.Outcome, b.Ratio.Outcome) })
		said = fmt.Sprintf("In its weakest of %d cells (%s), %s", len(ranked), x.Name, rankSentence(x, 1))
	case hi > 1.2*lo: // the mean alone would hide that the cells disagree
		said += fmt.Sprintf(" By cell: ×%s to ×%s.", ratioOf(lo), ratioOf(hi))
	}
	// So would it hide the cells that take no part in it, such as a load that B did not sustain.
	left := len(filter(c.Cells, func(o *results.CellComparison) bool { return sameMetric(o) && !o.Ranked() }))
	if left > 0 {
		said += fmt.Sprintf(" That leaves out %s without a rank.", count(left, "cell"))
	}
	return said
}

// ratioRange returns the lowest and the highest ratio of cells, as they are printed.
func ratioRange(cells []*results.CellComparison) (lo, hi float64) {
	lo = math.Inf(1)
	for _, x := range cells {
		v := ofComparison(x).ratio
		lo = min(lo, v)
		hi = max(hi, v)
	}
	return lo, hi
}

// whyNone returns the reason why no deciding cell has a ratio.
func whyNone(c *results.Comparison, counts func(*results.CellComparison) bool) string {
	for _, x := range c.Cells {
		if counts(x) && len(x.Warnings) > 0 {
			return x.Warnings[0]
		}
	}
	if len(c.Cells) > 0 {
		return "no pair of cells has the deciding metric"
	}
	return "no cell is in both runs"
}

// rankSentence puts the verdict on x into a sentence. x is one cell or a mean; cells is the number that it covers.
func rankSentence(x *results.CellComparison, cells int) string {
	j := ofComparison(x)
	by := count(x.Ratio.N, "round")
	if cells > 1 {
		by += fmt.Sprintf(" of %d cells", cells)
	}
	switch {
	case j.outcome != "":
	case j.means != "":
		return fmt.Sprintf("B vs A in %s: %s, by %s.", x.Metric.Title(), j.figures(), by)
	default:
		return fmt.Sprintf("B has %s × the %s of A, by %s.", ratioOf(j.ratio), x.Metric.Title(), by)
	}
	return fmt.Sprintf("B is %s in %s: %s, by %s.", j.outcome, x.Metric.Title(), j.figures(), by)
}

// ratioOf prints a ratio with three digits, or two below one.
func ratioOf(v float64) string {
	switch {
	case v >= 1e4:
		return "> 9999"
	case v < 0.001:
		return "< 0.001"
	case v >= 9.995:
		return results.FormatSig3(v)
	case v < 0.0995:
		return fmt.Sprintf("%.3f", v)
	}
	return ratioText(v)
}

// compareTables returns a table for each metric with a row for each cell. Two runs of one cell make one table with a
// row for each metric.
func compareTables(c *results.Comparison) (blocks []page.Part) {
	single := len(c.Factors) == 0
	var t *page.Table
	for _, m := range results.Metrics() {
		all := slices.Concat(c.Cells, c.Overall)
		rows := slices.DeleteFunc(all, func(x *results.CellComparison) bool {
			return x.Metric.Name != m.Name
		})
		if len(rows) == 0 {
			continue
		}

		// With a single cell, all metrics share the table that the first one begins.
		if !single || t == nil {
			t = &page.Table{}
			title := metricTitle(m)
			if single {
				title = rows[0].Name
			}
			blocks = append(blocks, &page.Block{Title: title, Parts: []page.Part{t}})
		}

		for _, x := range rows {
			row := t.Row()
			name := x.Name
			if single {
				name = metricTitle(m)
				row.Left("", name)
			}
			levels := x.Levels
			// The mean of all cells has no levels: its name goes into the first column.
			if !single && len(levels) == 0 {
				blanks := make([]string, len(c.Factors)-1)
				levels = append([]string{x.Name}, blanks...)
			}
			for i, f := range c.Factors {
				row.Left(f, levels[i])
			}
			ratioColumns(row, name, x)
		}
		// A phone hides columns of this class by their places.
		if slices.ContainsFunc(rows, func(x *results.CellComparison) bool { return ofRatio(x.Ratio, m).high > 0 }) {
			t.Class = "card values"
		}
	}
	return blocks
}

// metricTitle names a metric, with its unit where the values do not carry it.
func metricTitle(m results.Metric) string {
	if m.Unit != "msg/s" {
		return m.Title()
	}
	return m.Title() + ", " + m.Unit
}

// ratioColumns fills a row from A to the verdict, and adds the line that replaces it on a narrow terminal.
func ratioColumns(row *page.Row, name string, x *results.CellComparison) {
	value := x.Metric.Format

	side := func(v float64) string {
		if v == 0 && x.Ratio.Means == "" {
			return "–"
		}
		return value(v)
	}

	// A cell without a ratio keeps this.
	ratio := "–"
	j := ofComparison(x)
	if j.ratio > 0 {
		ratio = ratioOf(j.ratio)
	}

	row.Right("A", side(x.A))
	row.Right("B", side(x.B))
	row.Right("ratio", ratio)
	if j.high > 0 {
		row.Left("99 %", j.interval())
	}
	if word := shortVerdict(x); word != "" {
		row.Left("verdict", word)
	}

	line := fmt.Sprintf("%s: %s → %s, %s", name, side(x.A), side(x.B), longVerdict(x))
	row.Table.Narrow = append(row.Table.Narrow, line)
}

// shortVerdict returns the verdict in the words of a table; "" with too few rounds.
func shortVerdict(x *results.CellComparison) string {
	switch r := x.Ratio; {
	case r.Outcome == "":
		return cmp.Or(x.Missing, string(r.Verdict))
	case ofRatio(r, x.Metric).outcome == "":
		return ""
	case !x.Ranked():
		return r.Outcome + " (price)"
	}
	return x.Ratio.Outcome
}

// longVerdict returns the verdict with its ratio.
func longVerdict(x *results.CellComparison) string {
	if x.Ratio.Outcome == "" {
		return shortVerdict(x)
	}
	return ofComparison(x).String()
}

// compareCounts lists the stable counts of each cell, in the part that decides.
func compareCounts(c *results.Comparison) *page.Block {
	var said []string
	for _, x := range c.Cells {
		counts := countsText(x.PerMessageA, x.PerMessageB)
		if counts != "" && len(c.Factors) > 0 {
			counts = x.Name + ": " + counts
		}
		if x.Decides && counts != "" && !slices.Contains(said, counts) {
			said = append(said, counts)
		}
	}
	return page.Titled("Per message, B vs A", page.ListOf("- ", said))
}

// mostNotes bounds the notes of a page; JSON has all.
const mostNotes = 7

// compareNotes lists the caveats on the numbers, once each.
func compareNotes(c *results.Comparison) []string {
	notes := slices.Clone(c.Warnings)
	in := map[string][]string{} // the names of cells, by warning
	var order []string
	for _, x := range c.Cells {
		for _, w := range x.Warnings {
			order = appendNew(order, w)
			if !slices.Contains(in[w], x.Name) {
				in[w] = append(in[w], x.Name)
			}
		}
	}

	for _, w := range order {
		if n := len(in[w]); n > 1 {
			w += fmt.Sprintf(" (%d cells)", n)
		} else if len(c.Factors) > 0 {
			w = in[w][0] + ": " + w
		}
		notes = append(notes, page.UpperFirst(w)+".")
	}

	if more := len(notes) - mostNotes; more > 0 {
		notes = append(notes[:mostNotes], fmt.Sprintf("%d more notes stand in --format=json.", more))
	}
	has := func(outcome verdict.Outcome) bool {
		return slices.ContainsFunc(c.Cells, func(x *results.CellComparison) bool {
			return x.Decides && x.Ratio.N > 0 && ofComparison(x).outcome == outcome
		})
	}
	if has(verdict.Undecided) {
		notes = append(notes, "An undecided verdict needs more rounds: measure both sides in one run, or raise --reps.")
	} else if has("") {
		notes = append(notes, tooFewRounds+": measure both sides in one run, or raise --reps.")
	}
	return notes
}

// ratioChart draws all ratios of a comparison, metric by metric.
func ratioChart(c *results.Comparison) page.Chart {
	var rows []ratioRow
	for _, m := range results.Metrics() {
		for _, x := range slices.Concat(c.Overall, c.Cells) {
			if x.Metric.Name != m.Name {
				continue
			}
			row := ratioRow{judged: ofComparison(x), name: m.Title(), words: longVerdict(x)}
			if len(c.Factors) > 0 {
				row.name += ", " + x.Name
			}
			rows = append(rows, row)
		}
	}
	return verdictAxis(c.Band).chart(rows)
}
