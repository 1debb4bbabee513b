package report

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"rmq/results"
)

// CompareText writes a comparison for a terminal: the answer, the differences, then the values of A and B with their
// ratio.
func CompareText(w io.Writer, c *results.Comparison) error {
	return forTerminal.write(w, comparePage(c, forTerminal))
}

// CompareMarkdown writes a comparison as Markdown.
func CompareMarkdown(w io.Writer, c *results.Comparison) error {
	return forMarkdown.write(w, comparePage(c, forMarkdown))
}

// CompareHTML writes a comparison as one page that fetches nothing.
func CompareHTML(w io.Writer, c *results.Comparison) error {
	return forHTML.write(w, comparePage(c, forHTML))
}

// CompareJSON writes a comparison as JSON.
func CompareJSON(w io.Writer, c *results.Comparison) error {
	return writeJSON(w, struct {
		Schema int `json:"schema"`
		*results.Comparison
	}{results.SchemaVersion, c})
}

// comparePage builds the page of a comparison for one form of output.
func comparePage(c *results.Comparison, f form) *block {
	page := titled(compareAnswer(c))
	// Markdown gets pasted into other pages, where a sentence is too long for a heading.
	if f == forMarkdown {
		page = titled("B against A", plain(page.title))
	}

	sides := &facts{class: "sides"}
	side := func(name, dir, label, taken string) {
		if label != "" {
			dir += ", label " + label
		}
		if taken != "" && f != forTerminal {
			dir += "; " + taken
		}
		sides.add(name, dir)
	}
	side("A", c.DirA, c.LabelA, c.TakenA)
	side("B", c.DirB, c.LabelB, c.TakenB)

	page.add(text{text: c.Disturbed, class: "disturbed"})
	notes := listOf("", compareNotes(c))
	if f == forTerminal {
		page.add(group("", sides, plain(differText(c))))
		page.add(compareTables(c)...)
		return page.add(notes)
	}

	var differs part = differTable(c)
	if differs.empty() {
		differs = plain("No option.")
	}
	page.add(sides, group("card", ratioChart(c)))
	page.add(compareTables(c)...)
	return page.add(titled("Notes", notes), titled("What differs", differs))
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
func differTable(c *results.Comparison) *table {
	t := &table{}
	for _, d := range differences(c) {
		row := t.row()
		row.left("option", d.Name)
		row.left("A", d.A)
		row.left("B", d.B)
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

// compareAnswer sums up the comparison in a sentence on the metric that decides.
func compareAnswer(c *results.Comparison) string {
	var deciding, ranked []*results.CellComparison
	for _, x := range c.Cells {
		if x.Decides && x.Ratio.Value > 0 {
			deciding = append(deciding, x)
			if x.Ranked() {
				ranked = append(ranked, x)
			}
		}
	}
	if len(deciding) == 0 {
		return "No comparison: " + whyNone(c) + "."
	}

	x := deciding[0]
	if len(ranked) == 0 {
		// A deciding cell with a ratio and no rank has different durability classes on its two sides.
		lo, hi := ratioRange(deciding)
		ratio := ratioOf(lo)
		if ratioOf(hi) != ratio {
			ratio += " to " + ratioOf(hi)
		}
		return fmt.Sprintf("The %s of B is %s times that of A. "+
			"That is a price, not a rank: A guarantees %s (%s), B %s (%s).",
			x.Metric.Title(), ratio, x.ClassA, x.ClassA.Means(), x.ClassB, x.ClassB.Means())
	}

	// Where several cells are ranked, the sentence is about their mean.
	x = ranked[0]
	sameMetric := func(o *results.CellComparison) bool {
		return o.Metric.Name == x.Metric.Name
	}
	if i := slices.IndexFunc(c.Overall, sameMetric); i >= 0 {
		x = c.Overall[i]
	}
	ranked = slices.DeleteFunc(ranked, func(o *results.CellComparison) bool { return !sameMetric(o) })
	said := rankSentence(x, len(ranked))
	// The mean alone would hide that the cells disagree.
	if lo, hi := ratioRange(ranked); hi > 1.2*lo {
		said += fmt.Sprintf(" By cell: ×%s to ×%s.", ratioOf(lo), ratioOf(hi))
	}
	// So would it hide the cells that take no part in it, such as a load that B did not sustain.
	left := 0
	for _, o := range c.Cells {
		if sameMetric(o) && !o.Ranked() {
			left++
		}
	}
	if left > 0 {
		said += fmt.Sprintf(" That leaves out %s without a rank.", count(left, "cell"))
	}
	return said
}

// ratioRange returns the lowest and the highest ratio of cells, as they are printed.
func ratioRange(cells []*results.CellComparison) (lo, hi float64) {
	lo = math.Inf(1)
	for _, x := range cells {
		v, _ := inUnit(x)
		lo = min(lo, v)
		hi = max(hi, v)
	}
	return lo, hi
}

// whyNone returns the reason why no deciding cell has a ratio.
func whyNone(c *results.Comparison) string {
	for _, x := range c.Cells {
		if len(x.Warnings) > 0 {
			return x.Warnings[0]
		}
	}
	return "no cell is in both runs"
}

// rankSentence puts the verdict on x into a sentence. x is one cell or a mean; cells is the number that it covers.
func rankSentence(x *results.CellComparison, cells int) string {
	r := x.Ratio
	// The verdict gives the direction, so the factor is always at least one.
	ratio := ratioOf(math.Exp(math.Abs(math.Log(r.Value))))
	by := count(r.N, "round")
	if cells > 1 {
		by += fmt.Sprintf(" of %d cells", cells)
	}
	lacks := "not significant: " + by
	if r.N < r.Needed {
		lacks += fmt.Sprintf(", %d are needed", r.Needed)
	}

	switch r.Verdict {
	case results.Faster, results.Slower:
		return fmt.Sprintf("B is %s times %s in %s: shown by %s.", ratio, r.Verdict, x.Metric.Title(), by)
	case results.LooksFaster, results.LooksSlower:
		direction := strings.TrimPrefix(string(r.Verdict), "looks ")
		return fmt.Sprintf("B looks %s times %s in %s, %s.", ratio, direction, x.Metric.Title(), lacks)
	case results.Same:
		return fmt.Sprintf("B is as fast as A in %s, within %g %%: shown by %s.", x.Metric.Title(), r.Band*100, by)
	case results.LooksSame:
		return fmt.Sprintf("B looks as fast as A in %s, %s.", x.Metric.Title(), lacks)
	}
	v, iv := inUnit(x)
	why := "The spread is too wide"
	if r.N < fewRuns {
		why = "Too few rounds"
	}
	return fmt.Sprintf("%s to tell whether B differs in %s: ×%s %s by %s.",
		why, x.Metric.Title(), ratioOf(v), interval(iv, ratioOf), by)
}

// ratioOf prints a ratio with three digits, or two below one.
func ratioOf(v float64) string {
	switch {
	case v >= 9.995:
		return results.FormatSig3(v)
	case v < 0.0995:
		return fmt.Sprintf("%.3f", v)
	}
	return ratioText(v)
}

// inUnit returns the ratio of the values as they are printed: above one, the value of B is larger, better or not.
func inUnit(x *results.CellComparison) (float64, results.Interval) {
	v, iv := x.Ratio.Value, x.Ratio.Interval
	if x.Metric.Lower {
		v = 1 / v
		iv.Lo, iv.Hi = 1/iv.Hi, 1/iv.Lo
	}
	return v, iv
}

// compareTables returns a table for each metric with a row for each cell. Two runs of one cell make one table with a
// row for each metric.
func compareTables(c *results.Comparison) (blocks []part) {
	single := len(c.Factors) == 0
	spread := spreadHead(c.Cells)
	var t *table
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
			t = &table{class: "card values", spare: []string{"change"}}
			title := metricTitle(m)
			if single {
				title = rows[0].Name
			}
			blocks = append(blocks, &block{title: title, parts: []part{t}})
		}

		for _, x := range rows {
			row := t.row()
			name := x.Name
			if single {
				name = metricTitle(m)
				row.left("", name)
			}
			levels := x.Levels
			// The mean of all cells has no levels: its name goes into the first column.
			if !single && len(levels) == 0 {
				blanks := make([]string, len(c.Factors)-1)
				levels = append([]string{x.Name}, blanks...)
			}
			for i, f := range c.Factors {
				row.left(f, levels[i])
			}
			ratioColumns(row, name, x, spread)
		}
	}
	return blocks
}

// metricTitle names a metric, with its unit where the values do not carry it.
func metricTitle(m results.Metric) string {
	if m.Unit == "us" {
		return m.Title()
	}
	return m.Title() + ", " + m.Unit
}

// mixedSpread heads a column whose spreads are not all of one kind.
const mixedSpread = "95 % or range"

// spreadHead names the kind of the spreads of a comparison: intervals, or the range of a few ratios.
func spreadHead(cells []*results.CellComparison) string {
	head := ""
	for _, x := range cells {
		h := "95 %"
		switch iv := x.Ratio.Interval; {
		case x.Ratio.Value == 0:
			continue
		case !iv.Known:
			h = fmt.Sprintf("range of %d", iv.Of)
		}
		if head != "" && head != h {
			return mixedSpread
		}
		head = h
	}
	return head
}

// ratioColumns fills a row from A to the verdict, and adds the line that replaces it on a narrow terminal.
// spreadHead is the head of the column with the spreads.
func ratioColumns(row *row, name string, x *results.CellComparison, spreadHead string) {
	value := results.FormatCount
	if x.Metric.Unit == "us" {
		value = timeText
	}
	change := value(x.B - x.A)
	if x.B >= x.A {
		change = "+" + change
	}

	side := func(v float64) string {
		if v == 0 {
			return "–"
		}
		return value(v)
	}
	if x.Ratio.Value == 0 {
		change = "–"
	}

	// A cell without a ratio keeps these.
	ratio := "–"
	spread := ""
	verdict := shortVerdict(x)
	if x.Ratio.Value != 0 {
		v, iv := inUnit(x)
		ratio = ratioOf(v)
		spread = ratioOf(iv.Lo) + " .. " + ratioOf(iv.Hi)
		if spreadHead == mixedSpread {
			spread = interval(iv, ratioOf)
		}
	}

	row.right("A", side(x.A))
	row.right("B", side(x.B))
	row.right("change", change)
	row.right("ratio", ratio)
	row.left(spreadHead, spread)
	row.left("verdict", verdict)

	line := fmt.Sprintf("%s: %s → %s, ×%s (%s), %s", name, side(x.A), side(x.B), ratio, spread, verdict)
	row.table.narrow = append(row.table.narrow, line)
}

// shortVerdict returns the verdict in the words of a table.
func shortVerdict(x *results.CellComparison) string {
	switch x.Ratio.Verdict {
	case results.NotComparable:
		return cmp.Or(x.Missing, "price")
	case results.Inconclusive:
		return "cannot tell"
	}
	return string(x.Ratio.Verdict)
}

// mostNotes bounds the notes of a page; JSON has all.
const mostNotes = 7

// compareNotes lists the caveats on the numbers, once each.
func compareNotes(c *results.Comparison) []string {
	notes := slices.Clone(c.Warnings)
	least := math.MaxInt        // the fewest runs of an unproven verdict
	needed := 0                 // the most runs that such a verdict needs
	in := map[string][]string{} // the names of cells, by warning
	var order []string
	for _, x := range c.Cells {
		if x.Ratio.Indicative {
			least = min(least, x.Ratio.N)
			needed = max(needed, x.Ratio.Needed)
		}
		for _, w := range x.Warnings {
			if in[w] == nil {
				order = append(order, w)
			}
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
		notes = append(notes, upperFirst(w)+".")
	}

	if needed > 0 {
		why := "p is above 0.05"
		if least < needed {
			why = fmt.Sprintf("%s, %d are needed", count(least, "round"), needed)
		}
		if len(c.Cells) > 0 && len(c.Factors) > 0 {
			why += " for a cell alone"
		}
		// This note comes first, since it explains a word of the table.
		notes = append([]string{"“looks” is not significant: " + why + "."}, notes...)
	}

	if more := len(notes) - mostNotes; more > 0 {
		notes = append(notes[:mostNotes], fmt.Sprintf("%d more notes stand in --format=json.", more))
	}
	return notes
}

// ratioChart draws all ratios on one common axis, better to the right. It is made of boxes that are placed in percent
// of the width, so that its text keeps its size on a phone.
func ratioChart(c *results.Comparison) chart {
	all := slices.Concat(c.Overall, c.Cells)
	hasRatio := func(x *results.CellComparison) bool { return x.Ratio.Value > 0 }
	if !slices.ContainsFunc(all, hasRatio) {
		return chart{}
	}

	// The axis is logarithmic and symmetric about 1, so that faster and slower by one factor are equally far out.
	far := 1.15
	for _, x := range all {
		if hasRatio(x) {
			far = max(far, x.Ratio.Interval.Hi, 1/x.Ratio.Interval.Lo)
		}
	}
	sc := scale{
		lo:  1 / far / 1.04,
		hi:  far * 1.04,
		to:  100,
		log: true,
	}
	step := 1.05
	for _, s := range []float64{1.1, 1.2, 1.5, 2, 3, 5, 10, 20, 50, 100} {
		if math.Log(s) <= 0.8*math.Log(far) { // leaves room for the words
			step = s
		}
	}

	var w web
	at := func(class string, v float64, text string) {
		w.printf(`<i class="%s" style="left:%.2f%%">%s</i>`, class, sc.at(v), text)
	}
	box := func(class string, lo, hi float64) {
		w.printf(`<i class="%s" style="left:%.2f%%;width:%.2f%%"></i>`, class, sc.at(lo), sc.at(hi)-sc.at(lo))
	}
	w.printf(`<div class="ratio"><span></span><div class="track">`)
	at("tick", 1/step, trimRatio(step)+"× slower")
	at("tick", 1, "same")
	at("tick", step, trimRatio(step)+"× faster")
	w.printf("</div></div>\n")

	for _, m := range results.Metrics() {
		rows := slices.DeleteFunc(slices.Clone(all), func(x *results.CellComparison) bool {
			return x.Metric.Name != m.Name
		})
		if len(rows) > 0 && len(c.Factors) > 0 {
			w.printf("<h4>%s</h4>\n", m.Title())
		}
		for _, x := range rows {
			name := x.Name
			if len(c.Factors) == 0 {
				name = m.Title()
			} else if name == "all" {
				name = "mean of all"
			}
			class, verdict := ratioMark(x)
			w.printf(`<div class="ratio"><span>%s</span><div class="track">`, name)
			box("same", 1-c.Band, 1+c.Band)
			at("one", 1, "")
			if hasRatio(x) {
				box("spread", x.Ratio.Interval.Lo, x.Ratio.Interval.Hi)
				at("mark "+class, x.Ratio.Value, "")
			}
			w.printf(`</div><span class="verdict">%s</span></div>`+"\n", verdict)
		}
	}
	return chart{
		picture: w.html(),
		caption: "B against A. Dot: ratio; bar: its spread; shaded: too small to count as a difference.",
	}
}

// ratioMark returns the class of a ratio's dot and the words beside it.
func ratioMark(x *results.CellComparison) (class, words string) {
	ratio := ratioOf(math.Exp(math.Abs(math.Log(x.Ratio.Value)))) + "× "
	words = shortVerdict(x)
	switch x.Ratio.Verdict {
	case results.Faster:
		return "better", ratio + words
	case results.Slower:
		return "worse", ratio + words
	case results.LooksFaster, results.LooksSlower:
		return "", strings.Replace(words, " ", " "+ratio, 1)
	}
	return "", words
}
