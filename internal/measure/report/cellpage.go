package report

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const (
	openCells  = 2  // the number of cells that start unfolded
	worstShown = 12 // the number of slowest messages that are listed
	// drawnCells is the number of cells that get charts of their own: a page of 700 would be 30 MiB.
	drawnCells = 100
)

// cellBlocks returns the part of the HTML page that belongs to each cell.
func (r *Renderer) cellBlocks(o HTMLOptions) (blocks []page.Part, err error) {
	for _, v := range r.ran() {
		b, err := r.cellBlock(v, o)
		if err != nil {
			return nil, err
		}
		blocks = append(blocks, b)
	}
	return blocks, nil
}

// cellBlock returns the card of one cell, with its figures, charts and details.
func (r *Renderer) cellBlock(v *cellView, o HTMLOptions) (*page.Block, error) {
	s := v.any()
	b := &page.Block{
		Title:       fmt.Sprintf("%d. %s", v.Num, page.UpperFirst(v.Name)),
		ID:          v.Anchor(),
		NamesCharts: true,
		Class:       "card cell",
		Fold:        page.Folded,
	}
	if v.Num <= openCells {
		b.Fold = page.Unfolded
	}
	b.Chips = []page.Chip{
		classChip(s.Class),
		{Text: grade(v), Class: gradeClass(v)},
		{Text: "limited by: " + r.limitedBy(v), Tip: s.Why},
	}

	if s.Claimed {
		b.Chips[0].Text += " (claimed)"
	}

	figures, err := r.figures(v)
	if err != nil {
		return nil, err
	}
	charts, err := r.cellCharts(v)
	if err != nil {
		return nil, err
	}

	// Notes qualify the figures, so they start unfolded.
	notes := page.Folding("Notes", page.ListOf("", cellNotes(v)))
	notes.Fold = page.Unfolded
	b.Add(page.Aside(strings.Join(factorPhrases(v.Cell, nil), " · ")), figures)
	b.Add(charts...)
	return b.Add(
		page.Folding("Checks", cellGates(v)),
		page.Folding("All metrics", cellMetrics(v)),
		notes,
		page.Folding("Phases and raw data", page.Aside(phaseText(typical(s).Part(s.Part))), v.rawData(o)),
		page.Commands{{What: "Repeat this cell", Line: r.RepeatCommand(v.Cell)}},
	), nil
}

// classChip shows a durability class with its meaning.
func classChip(c results.Class) page.Chip {
	return page.Chip{
		Text:  string(c) + " · " + c.Means(),
		Class: "class",
	}
}

// gradeClass is the style of a cell's grade.
func gradeClass(v *cellView) string {
	class := "ok"
	for _, s := range v.parts() {
		if s.Grade == results.GradeBroken {
			return "bad"
		}
		if s.NotSustained > 0 || s.Valid < s.Reps {
			class = "part"
		}
	}
	return class
}

// rawData returns links to the files of every repetition.
func (v *cellView) rawData(o HTMLOptions) (files page.Links) {
	if o.LinkBase == "-" {
		return nil
	}
	for _, rep := range v.Runs.Reps {
		dir := path.Join(o.LinkBase, filepath.ToSlash(results.RepPath(rep.Cell, rep.Block)))
		for _, name := range []string{results.ResultFile, results.HistFile, results.SeriesFile} {
			files = append(files, page.Link{
				Text: fmt.Sprintf("round %d %s", rep.Block+1, name),
				Path: path.Join(dir, name),
			})
		}
	}
	return files
}

// cellCharts returns the charts of a cell, and its slowest messages. Where both parts ran, the charts of the closed
// loop are folded. Those of the open loop are not, because its latencies count from the due time.
func (r *Renderer) cellCharts(v *cellView) ([]page.Part, error) {
	if v.Num > drawnCells {
		const note = "Charts are drawn for the first %d settings: report a run of fewer to see them all."
		return []page.Part{page.Aside(fmt.Sprintf(note, drawnCells))}, nil
	}

	strips := page.Chart{
		Title:   "Rounds",
		Picture: roundsChart(v.strips()),
	}
	strips.Caption = `<span class="k-rep"></span> one round <span class="k-int"></span> spread and median ` +
		`<span class="k-lim"></span> limit of the probe. Each row has its own scale.`

	var parts []page.Part
	if v.neighbour() != nil {
		parts = append(parts, page.Aside("The charts and the slowest messages are those of the bulk job."))
	}
	// Backward, so that the open loop comes first.
	for _, s := range slices.Backward(v.parts()) {
		nines, err := r.ninesOf(s)
		if err != nil {
			return nil, err
		}
		series, err := r.seriesOf(s)
		if err != nil {
			return nil, err
		}
		if s == v.latencies() {
			parts = append(parts, page.Group("grid", nines, strips), series)
		} else {
			title := "Charts of the " + partWord(s.Part)
			parts = append(parts, page.Folding(title, series, page.Group("half", nines)))
		}
	}
	slowest := page.Folding("Slowest messages", worstTable(v.latencies()))
	return append(parts, slowest), nil
}

// cellNotes lists the notes of both parts of a cell, each under the name of its part.
func cellNotes(v *cellView) []string {
	var out []string
	for _, s := range v.parts() {
		for _, n := range alike(s.Notes) {
			out = append(out, page.UpperFirst(partWord(s.Part))+": "+n)
		}
	}
	return out
}

// figures returns the large numbers of a cell's page.
func (r *Renderer) figures(v *cellView) (*page.Facts, error) {
	fs := &page.Facts{Class: "figures"}
	add := func(name, value, note string) {
		fs.Items = append(fs.Items, page.Fact{Name: name, Value: value, Note: note})
	}

	if s := v.Closed; s != nil {
		note := strings.TrimSpace(countSpread(s.Rate) + " with " + fmt.Sprint(s.InFly) + " in flight")
		add("at full speed", results.FormatRate(s.Rate.Median), note)
		if l := s.Limit; l != nil {
			add("of the nearest limit", results.FormatPercent(l.Fraction), l.Label+": "+results.FormatIn(l.Value, l.Unit))
		} else {
			add("of the nearest limit", "n/a", "no limit was probed")
		}
	}

	if n := v.neighbour(); n != nil {
		add("modest p50", usText(n.P50.Median), "at "+results.FormatRate(v.Cell.NeighbourPerS())+", from due time")
		add("modest p99", usText(n.P99.Median), failedText(n)+" failed")
	}

	if s := v.Open; s != nil {
		at := "at " + results.FormatRate(s.Offered)
		add("latency p50", usText(s.P50.Median), at+", from due time")
		note := "service time p99 " + usText(s.SvcP99)
		iv, err := r.withinRun(s, 99)
		if err != nil {
			return nil, err
		}
		if iv.Known {
			note += ", within this round " + interval(iv, results.FormatUS)
		}
		add("latency p99", usText(s.P99.Median), note)
		add("latency p99.9", p999Text(s), "max "+usText(s.Max))
		add("sent late by, p99", usText(s.PaceP99), "queueing p99 "+usText(s.QueP99))
	} else if s := v.Closed; s != nil {
		// A closed loop sends only when an answer comes, so its times do not include any wait for a turn.
		add(v.whose()+"service time p50", usText(s.P50.Median), "closed loop")
		add(v.whose()+"service time p99", usText(s.P99.Median), "max "+usText(s.Max))
	}

	if s := v.any(); s.WriteAmp != nil {
		note := "after a final sync, preparation apart"
		add("disk bytes for each log byte", ratioText(*s.WriteAmp), note)
	}
	return fs, nil
}

// strips returns the rows of the chart of repetitions.
func (v *cellView) strips() (rows []strip) {
	add := func(name string, s *results.CellSummary, metric, limitAxis string) {
		st := v.strip(s, metricNamed(metric))
		st.name = name
		st.anchor = "" // the reader is at this cell already
		if st.est.N > 0 {
			st.limits = limitsOn(s.Counted()[0].Part(s.Part), limitAxis)
		}
		rows = append(rows, st)
	}
	if v.Closed != nil {
		add("throughput", v.Closed, "tput", results.AxisRate)
		rows[0].format = results.FormatRate
	}
	s := v.latencies()
	name := v.whose() + latencyWord(s.Part)
	add(name+" p50", s, "p50", results.AxisLatency)
	add(name+" p99", s, "p99", "")
	if v.Open != nil && s.P999.N > 0 {
		add(name+" p99.9", s, "p99.9", "")
	}
	return rows
}

// ninesOf draws the latencies of a part by percentile.
func (r *Renderer) ninesOf(s *results.CellSummary) (page.Chart, error) {
	response, err := r.pooled(s, results.HistResponse)
	if err != nil {
		return page.Chart{}, err
	}
	service, err := r.pooled(s, results.HistService)
	if err != nil {
		return page.Chart{}, err
	}

	first := s.Counted()[0].Part(s.Part)
	limits := limitsOn(first, results.AxisLatency)
	return page.Chart{
		Title:   "Latency by percentile, " + partWord(s.Part),
		Picture: ninesChart(cmp.Or(response, service), service, limits, s.Part == results.PartOpen),
		Caption: page.HTMLOf("%s samples of %s pooled; dotted where fewer than ten lie above.",
			results.FormatCount(float64(s.Samples)), count(len(s.Counted()), "round")),
	}, nil
}

// seriesOf draws the typical repetition of a part second by second, in front of the others.
func (r *Renderer) seriesOf(s *results.CellSummary) (page.Chart, error) {
	rep := typical(s)
	var rows []results.Row
	var others [][]results.Row
	for _, o := range s.Counted() {
		rs, err := r.partRows(o, s.Part)
		if err != nil {
			return page.Chart{}, err
		}
		if o == rep {
			rows = rs
		} else {
			others = append(others, rs)
		}
	}

	res := rep.Part(s.Part)
	title := fmt.Sprintf("%s, second by second: round %d", page.UpperFirst(partWord(s.Part)), rep.Block+1)
	if len(others) > 0 {
		title += fmt.Sprintf(" (nearest to the median; the other %d faint)", len(others))
	}
	const hint = "Move the pointer, or focus the chart and use ← →, to read all panels at one second."
	return page.Chart{
		Title:   title,
		Picture: seriesChart(rows, panelsOf(res, rows, others), markedEvents(res.Events), title),
		Caption: page.HTMLOf(`%s <span class="js sub">%s</span>`, eventLegend(res.Events), hint),
		Wide:    true,
	}, nil
}

// partRows returns the rows of one part during warm-up, measuring and draining.
func (r *Renderer) partRows(rep *results.Rep, p results.Part) ([]results.Row, error) {
	all, err := r.store.Series(rep.Cell, rep.Block)
	phases := []string{results.PhaseWarmup, results.PhaseMeasure, results.PhaseDrain}
	return filter(all, func(row results.Row) bool { return row.Part == p && slices.Contains(phases, row.Phase) }), err
}

// worstTable lists the slowest messages of the typical repetition.
func worstTable(s *results.CellSummary) *page.Table {
	t := &page.Table{}
	res := typical(s).Part(s.Part)
	worst := res.Worst
	for _, w := range worst[:min(len(worst), worstShown)] {
		row := t.Row()
		row.Right("due at", secondsText(w.TS))
		row.Right("latency", results.FormatUS(w.ResponseUS))
		row.Right("service time", results.FormatUS(w.ServiceUS))
		row.Right("queueing", results.FormatUS(w.QueueingUS))
		row.Left("phase", w.Phase)
		causeColumns(row, res, w)
		row.Right("worker", fmt.Sprint(w.Worker))
		row.Right("sequence", fmt.Sprint(w.Seq))
	}
	return t
}

// cellGates lists the gates of the typical repetition. A gate that failed only in another one shows that failure.
func cellGates(v *cellView) *page.Table {
	t := &page.Table{}
	for _, s := range v.parts() {
		for _, g := range typical(s).Part(s.Part).Gates {
			for _, f := range s.Failed {
				if f.Name == g.Name && g.Status != results.GateFailed {
					g = f
					g.Status = "failed in another round"
				}
			}
			gateColumns(t.Row(), s.Part, g)
		}
	}
	return t
}

// cellMetrics lists the median of every metric that a cell has measured.
func cellMetrics(v *cellView) *page.Table {
	t := &page.Table{}
	for _, m := range results.Metrics() {
		s := inPart(m, v.Closed, v.Open)
		if e := s.Estimate(m); e.N > 0 && v.Num <= drawnCells && (s.Comparable() || ofFault(m.Name)) {
			row := t.Row()
			row.Left("metric", metricTitle(m))
			row.Left("--metric", m.Name)
			row.Left("load", partWord(s.Part))
			row.Right("median", m.Format(e.Median))
			row.Right("highest", m.Format(slices.Max(e.Values)))
		}
	}
	return t
}

// phaseText lists the phases of a result with their lengths.
func phaseText(r *results.Result) string {
	var ps []string
	for _, p := range r.Phases {
		t := p.Name + " " + results.FormatUS((p.EndS-p.StartS)*1e6)
		if p.Note != "" {
			t += " (" + p.Note + ")"
		}
		ps = append(ps, t)
	}
	return strings.Join(ps, " → ")
}

// withinRun returns the interval of a percentile inside the only repetition of a part. It is unknown where there are
// several repetitions, or no histograms by the second.
func (r *Renderer) withinRun(s *results.CellSummary, p float64) (results.Interval, error) {
	if len(s.Counted()) != 1 {
		return results.Interval{}, nil
	}
	rep := s.Counted()[0]
	hs, err := r.store.Hists(rep.Cell, rep.Block)
	if err != nil {
		return results.Interval{}, err
	}

	var seconds []*hdrhistogram.Histogram
	for _, h := range hs {
		measured := !h.Whole && h.TS >= 0 // one second, and not of the warm-up
		if measured && h.Part == s.Part && h.Name == results.HistResponse {
			seconds = append(seconds, h.H)
		}
	}
	return results.WithinRun(seconds, p, r.run.Manifest.Seed), nil
}

// typical returns the counted repetition that is nearest to the median: in p99 for an open loop, else in rate.
func typical(s *results.CellSummary) *results.Rep {
	m, median := throughput.Metric, s.Rate.Median
	if s.Part == results.PartOpen {
		m, median = metricNamed("p99"), s.P99.Median
	}
	distance := func(r *results.Rep) float64 { return math.Abs(m.Value(r.Part(s.Part)) - median) }
	return slices.MinFunc(s.Counted(), func(a, b *results.Rep) int { return cmp.Compare(distance(a), distance(b)) })
}

// pooled merges a histogram over the counted repetitions.
func (r *Renderer) pooled(s *results.CellSummary, name string) (*hdrhistogram.Histogram, error) {
	var sum *hdrhistogram.Histogram
	for _, rep := range s.Counted() {
		hs, err := r.store.Hists(rep.Cell, rep.Block)
		if err != nil {
			return nil, err
		}
		h := results.FindHist(hs, s.Part, name)
		if h == nil {
			continue
		}
		if sum == nil {
			sum = results.NewHistogram()
		}
		if dropped := sum.Merge(h); dropped > 0 {
			return nil, fmt.Errorf("%s: %d samples of %s lie outside the range", s.ID, dropped, name)
		}
	}
	return sum, nil
}
