package report

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/texttable"
	"rmq/internal/measure/verdict"
)

// judged is a verdict as every page shows it. The ratio is of the figures as they are printed, also of latencies.
type judged struct {
	ratio     float64         // 0: there is none
	low, high float64         // 0 with too few rounds
	outcome   verdict.Outcome // "" with too few rounds
	lowerWins bool
	means     string // in place of the ratio
	rounds    int
}

func ofDecision(d results.Decision) judged {
	m := metricNamed(d.Metric)
	return judged{d.Ratio, d.Low, d.High, verdict.Outcome(d.Verdict), m.Lower, d.Means, d.Rounds}.of(d.Medians).shown(m)
}

func ofComparison(x *results.CellComparison) judged {
	return ofRatio(x.Ratio, x.Metric).of(x.B / x.A)
}

// of replaces the mean ratio of the rounds by that of the two figures beside it, so that a reader who divides them finds the same.
func (j judged) of(figures float64) judged {
	if j.ratio > 0 && figures > 0 && !math.IsInf(figures, 0) {
		j.ratio = figures
	}
	return j
}

// VerdictText prints a decision as reports do: "better, 1.30 × (1.10 to 1.54)".
func VerdictText(d results.Decision) string { return ofDecision(d).String() }

func ofRatio(r results.Ratio, m results.Metric) judged {
	j := judged{r.Value, r.Interval.Lo, r.Interval.Hi, verdict.Outcome(r.Outcome), m.Lower, r.Means, r.N}
	if m.Lower && r.Value > 0 {
		j.ratio = 1 / j.ratio
		j.low, j.high = 1/j.high, 1/j.low
	}
	return j.shown(m)
}

// shown drops the interval and the verdict of too few rounds, which leave even a lead of 15 times undecided.
// A loss on only one side needs no interval.
func (j judged) shown(m results.Metric) judged {
	if j.rounds == 0 || j.rounds >= verdict.FirstLook {
		return j
	}
	j.low = 0
	j.high = 0
	differs := j.outcome == verdict.Better || j.outcome == verdict.Worse
	if m.Name != results.MetricLost || j.means == "" || !differs {
		j.outcome = ""
	}
	return j
}

// tooFewRounds begins the advice on ratios without a verdict.
var tooFewRounds = fmt.Sprintf("A verdict needs %d rounds", verdict.FirstLook)

func metricNamed(name string) results.Metric {
	m, _ := results.MetricByName(name) // the names are those of package results
	return m
}

// lead orients a ratio, so that above 1 is better.
func (j judged) lead(ratio float64) float64 {
	if j.lowerWins {
		return 1 / ratio
	}
	return ratio
}

// interval prints "2.40 to 5.10", or else the number of rounds.
func (j judged) interval() string {
	if j.high == 0 {
		return count(j.rounds, "round")
	}
	return ratioOf(j.low) + " to " + ratioOf(j.high)
}

// figures prints "3.50 × (2.40 to 5.10)".
func (j judged) figures() string {
	if j.means != "" {
		return j.means + " on average"
	}
	detail := j.interval()
	// A few outlying rounds move the interval, but not the medians.
	if j.high > 0 && (j.ratio < 0.995*j.low || j.ratio > 1.005*j.high) {
		detail = "round by round " + detail
	}
	return fmt.Sprintf("%s × (%s)", ratioOf(j.ratio), detail)
}

func (j judged) String() string { return joined(", ", string(j.outcome), j.figures()) }

// hasInterval reports whether any of the rows has one.
func hasInterval(rows []ratioRow) bool {
	return slices.ContainsFunc(rows, func(row ratioRow) bool { return row.high > 0 })
}

// countsText sets the stable counts of side B against those of side A; "" if neither has any.
func countsText(a, b results.PerMessage) string {
	var said []string
	add := func(name string, a, b *float64, format func(float64) string) {
		if a != nil || b != nil {
			said = append(said, name+" "+optText(b, format)+" vs "+optText(a, format))
		}
	}
	add("system calls", a.Syscalls, b.Syscalls, smallCount)
	// Other systems do not report their syncs, and only equal counters compare.
	if (a.Syncs == nil || b.Syncs == nil) && a.DiskFlushes != nil && b.DiskFlushes != nil {
		add("syncs at the disk", a.DiskFlushes, b.DiskFlushes, smallCount)
	} else {
		add("syncs", a.Syncs, b.Syncs, smallCount)
	}
	add("disk bytes", a.DiskBytes, b.DiskBytes, func(v float64) string { return fmt.Sprintf("%.0f", v) })
	return strings.Join(said, ", ")
}

// smallCount prints a count below 1 with two significant digits.
func smallCount(v float64) string {
	if v <= 0 || v >= 1 {
		return results.FormatSig3(v)
	}
	return strconv.FormatFloat(v, 'f', 1-int(math.Floor(math.Log10(v))), 64)
}

// ratioRow is a verdict in a list or in a chart.
type ratioRow struct {
	judged
	name       string
	metric     string
	words      string // the verdict with its figures
	caveat     string
	counts     string
	getsRounds bool // a larger budget adds rounds for it
}

func (row ratioRow) sentence() string {
	return joined(" ", row.name+": "+row.words+".", row.caveat)
}

// draw writes the row to a terminal, without a line break inside its verdict.
func (row ratioRow) draw(t *page.Terminal) {
	const mark = "- "
	first := row.name + ": " + row.words
	rest := []string{row.caveat, row.counts}
	if texttable.Width(mark+first) > t.Width {
		first = row.name + ":"
		rest = slices.Insert(rest, 0, row.words)
	}
	t.Item(mark, first)
	for _, line := range rest {
		if line != "" {
			t.Item("  ", line)
		}
	}
}

// ratioAxis describes the axis of a chart of ratios.
type ratioAxis struct {
	left, middle, right string
	band                float64
	caption             string
}

func verdictAxis(band float64) ratioAxis {
	return ratioAxis{"worse", "equal", "better", band, "Dot: ratio; bar: its 99 % interval; shaded: the band of a tie."}
}

// show returns the rows as a chart for HTML, and else as a list.
func (a ratioAxis) show(f page.Form, rows []ratioRow) page.Part {
	if f == page.ForHTML {
		return page.Group("card", a.chart(rows))
	}
	if f == page.ForTerminal {
		return page.Sketch(func(t *page.Terminal) {
			for _, row := range rows {
				row.draw(t)
			}
		})
	}
	var said []string
	for _, row := range rows {
		said = append(said, joined(" ", row.sentence(), row.counts))
	}
	return page.ListOf("", said)
}

// chart draws all ratios on one axis, better to the right. It is made of boxes that are placed in percent of the width,
// so that its text keeps its size on a phone.
func (a ratioAxis) chart(rows []ratioRow) page.Chart {
	if len(rows) == 0 {
		return page.Chart{}
	}
	if !hasInterval(rows) {
		a.caption, _, _ = strings.Cut(a.caption, ";")
		a.band = 0
	}
	sc, step := ratioScale(rows)

	var w page.Web
	at := func(class string, v float64, text string) {
		w.Printf(`<i class="%s" style="left:%.2f%%">%s</i>`, class, sc.at(v), text)
	}
	box := func(class string, from, to float64) {
		lo, hi := sc.clamp(min(from, to)), sc.clamp(max(from, to))
		w.Printf(`<i class="%s" style="left:%.2f%%;width:%.2f%%"></i>`, class, lo, hi-lo)
	}
	w.Printf(`<div class="ratio"><span></span><div class="track">`)
	at("tick", 1/step, fmt.Sprintf("%g× %s", step, a.left))
	at("tick", 1, a.middle)
	at("tick", step, fmt.Sprintf("%g× %s", step, a.right))
	w.Printf("</div></div>\n")

	for _, row := range rows {
		w.Printf(`<div class="ratio"><span>%s</span><div class="track">`, row.name)
		box("same", 1/(1+a.band), 1+a.band)
		at("one", 1, "")
		if row.high > 0 {
			box("spread", row.lead(row.low), row.lead(row.high))
		}
		if row.ratio > 0 {
			at("mark "+string(row.outcome), row.lead(row.ratio), "")
		}
		w.Printf(`</div><span class="verdict">%s</span>`, row.words)
		if row.caveat+row.counts != "" {
			w.Printf(`<small><em>%s</em> %s</small>`, row.caveat, row.counts)
		}
		w.Printf("</div>\n")
	}
	w.Printf("<div hidden>%s</div>", a.image(rows).close())
	return page.Chart{Picture: w.HTML(), Caption: page.HTMLOf("%s", a.caption)}
}

// image draws the same chart as SVG, for saving.
func (a ratioAxis) image(rows []ratioRow) *svg {
	const trackW, rowH = 320.0, 24.0
	var namesW, wordsW float64
	for _, row := range rows {
		namesW = max(namesW, 1.2*textWidth(row.name)+16)
		wordsW = max(wordsW, 1.45*textWidth(row.words)+16)
	}
	sc, step := ratioScale(rows)
	sc.from = namesW
	sc.to = namesW + trackW

	s := newChart(namesW+trackW+wordsW, "Ratios")
	s.text("tick", "middle", sc.at(1/step), 12, fmt.Sprintf("%g× %s", step, a.left))
	s.text("tick", "middle", sc.at(1), 12, a.middle)
	s.text("tick", "middle", sc.at(step), 12, fmt.Sprintf("%g× %s", step, a.right))
	s.h = 18
	for _, row := range rows {
		y := s.h + rowH/2
		s.text("label", "start", 0, y+4, row.name)
		s.rect("warmup", sc.at(1/(1+a.band)), s.h, sc.at(1+a.band)-sc.at(1/(1+a.band)), rowH, 0)
		s.line("event", sc.at(1), s.h, sc.at(1), s.h+rowH)
		if row.high > 0 {
			s.whisker("whisker", point{sc.clamp(row.lead(row.low)), y}, point{sc.clamp(row.lead(row.high)), y}, point{0, 3})
		}
		if row.ratio > 0 {
			s.dot("rep", sc.at(row.lead(row.ratio)), y, 5, "")
		}
		s.text("value", "start", sc.to+12, y+4, row.words)
		s.h += rowH
		s.paragraph("none", row.caveat)
	}
	s.paragraph("axis", a.caption)
	return s
}

// ratioScale returns a logarithmic scale that is symmetric about 1, and the ratio that gets a label.
func ratioScale(rows []ratioRow) (sc scale, step float64) {
	far := 1.15
	for _, row := range rows {
		if row.ratio > 0 {
			reach := min(2, max(1, row.high/row.ratio)) // the interval of two rounds would squeeze all others
			far = max(far, row.ratio*reach, reach/row.ratio)
		}
	}
	for _, s := range []float64{1.1, 1.2, 1.3, 1.5, 2, 3, 5, 10, 20, 50, 100} {
		if math.Log(s) <= 0.8*math.Log(far) { // leaves room for the words
			step = s
		}
	}
	return scale{lo: 1 / far / 1.04, hi: far * 1.04, to: 100, log: true}, step
}
