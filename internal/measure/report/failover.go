package report

import (
	"cmp"
	"fmt"
	"html/template"
	"io"
	"iter"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// Failover shows one failover run.
type Failover struct {
	f   *results.Failover
	env *results.Env
	sum []*results.FailoverSummary
}

// NewFailover takes a run as [results.ReadFailover] returns it; env may be nil.
func NewFailover(f *results.Failover, env *results.Env) *Failover {
	return &Failover{
		f:   f,
		env: env,
		sum: f.Summarize(),
	}
}

// JSON writes the run and its summary as one object.
func (r *Failover) JSON(w io.Writer) error {
	return writeJSON(w, struct {
		Schema  int                        `json:"schema"`
		Run     *results.Failover          `json:"run"`
		Summary []*results.FailoverSummary `json:"summary"`
	}{results.SchemaVersion, r.f, r.sum})
}

var eventTitles = map[string]string{
	results.FailKill:      "kill -9",
	results.FailFreeze:    "freeze",
	results.FailStop:      "graceful stop",
	results.FailHandover:  "hand-over",
	results.FailPartition: "partition",
	results.FailSlow:      "slow replica",

	results.FailMTU:            "wrong MTU",
	results.FailSlowLeaderDisk: "slow leader disk",
	results.FailSlowAllDisks:   "all disks slow",
}

// Text writes the report for a terminal: tables, a chart of acknowledgements around each event, notes.
func (r *Failover) Text(w io.Writer) error {
	return page.ForTerminal.Write(w, r.page(page.ForTerminal))
}

// Markdown writes the report as Markdown.
func (r *Failover) Markdown(w io.Writer) error {
	return page.ForMarkdown.Write(w, r.page(page.ForMarkdown))
}

// HTML writes one self-contained page.
func (r *Failover) HTML(w io.Writer) error {
	return page.ForHTML.Write(w, r.page(page.ForHTML))
}

const (
	timesLead = "Next ack: when acknowledgements came again, since the event. " +
		"Window: the longest that a delayed, failed or unanswered message waited from its due time " +
		"until one that was sent no earlier was acknowledged. " +
		"95 %: of the throughput before, over 100 ms."
	stagesLead = "Event → another node notices that its leader is gone → a node leads → " +
		"next ack of the first client. From the logs of the brokers."
	countsLead = "Messages that were due from 1 s before the event to the end of the trial."
)

// page builds the report for one form of output.
func (r *Failover) page(to page.Form) *page.Block {
	f := r.f
	setting := fmt.Sprintf("%s, durability %s (%s), %s", failoverMode(f), f.Class, f.Class.Means(), status(f.Complete, f.Reason))
	load := fmt.Sprintf("%s of %s bodies in %s of %s, %s or more of log, %s, seed %d",
		results.FormatRate(f.RatePerS),
		results.FormatSize(int64(f.SizeBytes)),
		phrase("topics", fmt.Sprint(f.Topics)),
		phrase("queues", fmt.Sprint(f.Queues)),
		results.FormatSize(f.LogBytes),
		phrase("consumers", fmt.Sprint(f.Consumers)),
		f.Seed)

	doc := page.Titled(cmp.Or(f.Label, "rmqbench failover "+f.RunID), page.Plain(setting), page.Aside(load))
	if to != page.ForTerminal {
		kill, one, all := f.Class.Survives()
		const survive = "Acknowledged messages survive a process kill: %s · power cut of one node: %s · " +
			"of all nodes at once: %s"
		doc.Add(page.Aside(hostLine(r.env)), page.Aside(fmt.Sprintf(survive, kill, one, all)))
	}
	doc.Add(
		(&page.Block{Title: "How long clients went without", Lead: timesLead}).Add(r.timesTable()),
		(&page.Block{Title: "Under a sick leader", Lead: sickLead}).Add(r.sickTable()),
		(&page.Block{Title: "Where the time goes", Lead: stagesLead}).Add(r.stagesTable()),
		(&page.Block{Title: "What became of the messages", Lead: countsLead}).Add(r.countsTable()),
	)

	// A terminal draws the events in characters and ends there. Markdown gets no charts.
	notes := page.ListOf("note: ", r.notes())
	switch to {
	case page.ForTerminal:
		return doc.Add(page.Group("", page.Sketch(r.sparks)), notes)
	case page.ForHTML:
		doc.Add(page.Titled("Round the event", page.Group("grid", r.charts()...)))
	}
	return doc.Add(
		page.Titled("Notes", notes),
		page.Titled("Clients", r.clientTable()),
		page.Titled("Trials", page.Folding("Every trial", r.trialTable())),
		page.Titled("Repeat", page.Commands{{What: "The whole run", Line: strings.Join(f.Command, " ")}}),
	)
}

func failoverMode(f *results.Failover) string {
	return fmt.Sprintf("%s flush, replication %s%s", f.Flush, f.Repl, Distinction(f.Cell(), nil))
}

// timeText prints microseconds. The largest float64 means that the moment never came; see [results.FailoverFigure].
func timeText(us float64) string {
	if math.Abs(us) >= math.MaxFloat64 {
		return "never"
	}
	return results.FormatUS(us)
}

// msFigure is timeText for milliseconds.
func msFigure(ms float64) string {
	return timeText(ms * 1e3)
}

// figureColumns adds the median, p99 and maximum of a time.
func figureColumns(row *page.Row, name string, f results.FailoverFigure) {
	row.Right(name+" p50", msFigure(f.P50))
	row.Right("p99", msFigure(f.P99))
	row.Right("max", msFigure(f.Max))
}

// summaryRow adds the row of an event and a client.
func summaryRow(t *page.Table, s *results.FailoverSummary) *page.Row {
	row := t.Row()
	row.Left("event", eventTitles[s.Event])
	row.Left("client", s.Client)
	row.Right("n", fmt.Sprint(s.Trials))
	return row
}

// timesTable shows how long each client had no service, event by event.
func (r *Failover) timesTable() *page.Table {
	t := &page.Table{}
	for _, s := range r.sum {
		row := summaryRow(t, s)
		if s.Trials == 0 {
			continue
		}
		row.Right("next ack p50", msFigure(s.NextAck.P50))
		row.Left("95 %", interval(s.NextAck.I50, msFigure))
		row.Right("p99", msFigure(s.NextAck.P99))
		row.Right("max", msFigure(s.NextAck.Max))
		figureColumns(row, "window", s.Window)
		row.Right("95 % of rate p50", msFigure(s.To95.P50))
		row.Right("max", msFigure(s.To95.Max))
	}
	return t
}

// stagesTable splits the time until the next ack into its stages.
func (r *Failover) stagesTable() *page.Table {
	t := &page.Table{}
	for _, s := range r.f.Stages() {
		row := t.Row()
		row.Left("event", eventTitles[s.Event])
		row.Right("n", fmt.Sprint(s.Notice.N))
		figureColumns(row, "noticed", s.Notice)
		figureColumns(row, "a leader", s.Elect)
		figureColumns(row, "client", s.Client)
	}
	return t
}

// countsTable counts messages by their fate.
func (r *Failover) countsTable() *page.Table {
	t := &page.Table{}
	for _, s := range r.sum {
		audited := "all"
		if s.Unaudited > 0 {
			audited += " but " + count(s.Unaudited, "trial")
		}
		row := summaryRow(t, s)
		row.Right("void", fmt.Sprint(s.Void))
		row.Right("due", results.FormatCount(float64(s.Due)))
		row.Right("delayed", fmt.Sprint(s.Delayed))
		row.Right("failed", fmt.Sprint(s.Failed))
		row.Right("unknown", fmt.Sprint(s.Unknown))
		row.Right("no response", fmt.Sprint(s.Unfinished))
		row.Right("duplicated", fmt.Sprint(s.Duplicated))
		row.Right("lost", r.lostText(s))
		row.Left("read back", audited)
	}
	return t
}

// notes returns the caveats on the numbers, the gravest first.
func (r *Failover) notes() []string {
	var ns []string
	between := ""
	if n := r.f.LostBetween; n > 0 {
		between = fmt.Sprintf(" (%d of them due more than a second before their event, or between trials)", n)
	}
	if n := r.f.Damaged; n > 0 {
		ns = append(ns, fmt.Sprintf("CORRUPT: %d bodies are not as they were sent, or offsets hold no message", n))
	}

	allowed := r.f.AllowedLost()
	if n := r.f.Lost() - allowed; n > 0 {
		ns = append(ns, fmt.Sprintf("LOST: %d acknowledged messages were not found%s", n, between))
		// The line below must not repeat it.
		between = ""
	}
	if allowed > 0 {
		ns = append(ns, fmt.Sprintf("lost, as asynchronous replication may: "+
			"%d acknowledged messages that the slave did not have yet when it was promoted%s", allowed, between))
	}

	// Capitals mark a broken promise. A pair makes none about messages that were only read.
	if n := r.f.ReadAndGone(); n > 0 && r.f.MayLoseRead() {
		ns = append(ns, fmt.Sprintf("read and gone, as master-slave allows: "+
			"%d messages that consumers had read from the old master, "+
			"that were never acknowledged, and that the new one never had", n))
	} else if n > 0 {
		ns = append(ns, fmt.Sprintf("READ AND GONE: "+
			"%d messages that consumers had read and that were never acknowledged were not found", n))
	}
	if n := r.f.Expired(); n > 0 {
		ns = append(ns, fmt.Sprintf("EXPIRED: "+
			"%d acknowledged messages lay in log that retention removed before it was read back: "+
			"their trials do not count", n))
	}

	for e, trials := range groupBy(r.f.Trials, func(t *results.FailoverTrial) string { return t.Event }) {
		if n := len(filter(trials, func(t *results.FailoverTrial) bool { return t.Void == "" })); n < results.Enough(e) {
			ns = append(ns, fmt.Sprintf("%s: %s counted; a reliable figure needs %d",
				eventTitles[e], count(n, "trial"), results.Enough(e)))
		}
		// Losses between trials and damage belong to no event, so they rule out this claim for all of them.
		audited := len(filter(trials, func(t *results.FailoverTrial) bool { return t.Audited }))
		intact := r.lost(e)+r.f.LostBetween+r.f.Damaged == 0
		if intact && audited > ruleOfThree {
			ns = append(ns, fmt.Sprintf("%s: nothing lost in %s; loss per trial below %s with 95 %% confidence",
				eventTitles[e], count(audited, "trial"), results.FormatPercent(ruleOfThree/float64(audited))))
		}
	}

	for why, trials := range groupBy(r.f.Trials, func(t *results.FailoverTrial) string { return t.Void }) {
		if why != "" {
			ns = append(ns, fmt.Sprintf("%s left out: %s", count(len(trials), "trial"), why))
		}
	}
	for _, s := range r.f.Skipped {
		ns = append(ns, fmt.Sprintf("skipped: %s: %s", s.What, s.Reason))
	}
	return append(ns, r.f.Notes...)
}

// ruleOfThree, divided by the number of trials without a loss, bounds the chance of a loss with 95 % confidence.
const ruleOfThree = 3

// lost returns the number of acknowledged messages that all trials of an event lost.
func (r *Failover) lost(event string) (n int64) {
	for _, s := range r.sum {
		if s.Event == event {
			n += s.Lost
		}
	}
	return n
}

// lostText prints how many messages were lost, marked where that is allowed.
func (r *Failover) lostText(s *results.FailoverSummary) string {
	if s.Lost > 0 && r.f.MayLose(s.Event) {
		return fmt.Sprintf("%d (allowed)", s.Lost)
	}
	return fmt.Sprint(s.Lost)
}

// sparks draws a line of acknowledgements around each event for each client.
func (r *Failover) sparks(t *page.Terminal) {
	const name = 10 // columns before a line of bins
	bin := 1        // tens of milliseconds a character
	for sparkBins/bin+1 > t.Width-name {
		bin++
	}

	const legend = "%s: acknowledgements in bins of %d ms, from −0.2 s to 0.8 s (mean of trials; | is the event)"
	for e, clients := range r.byEvent() {
		t.Say(fmt.Sprintf(legend, eventTitles[e], 10*bin))
		for _, s := range clients {
			fmt.Fprintf(t, " %-8s %s\n", s.Client, spark(s, bin))
		}
	}
}

// byEvent yields each event with the summaries of its clients, if they have trials that count.
func (r *Failover) byEvent() iter.Seq2[string, []*results.FailoverSummary] {
	counted := filter(r.sum, func(s *results.FailoverSummary) bool { return s.Trials > 0 })
	return groupBy(counted, func(s *results.FailoverSummary) string { return s.Event })
}

const (
	sparkBins   = 100 // bins in the line of a client
	sparkBefore = 20  // of them before the event
)

// spark draws the bins near the event in one line, full height at the rate before it. Each character covers width
// bins.
func spark(s *results.FailoverSummary, width int) string {
	levels := []rune(" ▁▂▃▄▅▆▇█")
	var b strings.Builder

	// The mean of the bins before the event.
	before := 0.0
	for _, n := range s.Bins[:min(-s.FirstBin, len(s.Bins))] {
		before += n / float64(-s.FirstBin)
	}

	for i := -sparkBefore / width; i < (sparkBins-sparkBefore)/width; i++ {
		if i == 0 {
			b.WriteString("|")
		}
		acked := 0.0
		known := false
		for j := range width {
			k := i*width + j - s.FirstBin
			if k >= 0 && k < len(s.Bins) {
				acked += s.Bins[k] / float64(width)
				known = true
			}
		}
		if !known || before == 0 {
			b.WriteByte(' ')
			continue
		}

		level := int(math.Round(acked / before * float64(len(levels)-1)))
		// A blank means silence, so even a few acknowledgements get the lowest bar.
		if acked > 0 {
			level = max(level, 1)
		}
		b.WriteRune(levels[min(level, len(levels)-1)])
	}
	return strings.TrimRight(b.String(), " ")
}

func (r *Failover) clientTable() *page.Table {
	t := &page.Table{}
	for _, c := range r.f.Clients {
		row := t.Row()
		row.Left("client", c.Name)
		row.Right("messages/s", results.FormatCount(c.RatePerS))
		row.Left("what", c.What)
	}
	return t
}

// trialTable has a row for each trial.
func (r *Failover) trialTable() *page.Table {
	t := &page.Table{}
	opt := func(ms *float64) string {
		if ms == nil {
			return "never"
		}
		return msFigure(*ms)
	}

	for _, x := range r.f.Trials {
		row := t.Row()
		row.Left("event", eventTitles[x.Event])
		row.Right("n", fmt.Sprint(x.N))
		row.Left("from", x.From)
		row.Left("to", x.To)
		row.Right("log", bytesText(x.LogBytes))
		row.Right("late above", msFigure(x.LateMS))
		row.Right("consumers silent", opt(x.ConsumerMS))
		row.Right("in sync after", results.FormatUS(x.HealS*1e6))
		for _, c := range x.Clients {
			row.Right(c.Client+" next ack", opt(c.NextAckMS))
			row.Right(c.Client+" window", opt(c.WindowMS))
		}
		row.Left("void", x.Void)
	}
	return t
}

// charts returns two charts for each event and client: the acknowledgements, and the time to the next one by trial.
func (r *Failover) charts() (charts []page.Part) {
	for e, clients := range r.byEvent() {
		for _, s := range clients {
			name := eventTitles[e] + ", " + s.Client
			bins := page.Chart{
				Title:   name + ": acknowledgements in bins of 10 ms",
				Picture: binsChart(s),
				Caption: page.HTMLOf("mean of %s", count(s.Trials, "trial")),
			}
			gaps := page.Chart{
				Title:   name + ": next ack, every trial",
				Picture: gapChart(s.NextAck),
				Caption: "each dot a trial",
			}
			charts = append(charts, page.Group("card", bins), page.Group("card", gaps))
		}
	}
	return charts
}

// binsChart draws acknowledgements around the event.
func binsChart(s *results.FailoverSummary) template.HTML {
	const binS = 0.01
	var steps series
	for i, n := range s.Bins {
		// Two points make a flat step for each bin.
		x := float64(s.FirstBin+i) * binS
		steps.points = append(steps.points, point{x, n}, point{x + binS, n})
	}
	p := &plot{
		x:      axis{format: secondsTick, tight: true},
		y:      axis{format: results.FormatCount},
		height: 150,
		lines:  []series{steps},
	}
	g := newChart(halfWidth, fmt.Sprintf("Acknowledgements of %s round %s", s.Client, eventTitles[s.Event]))
	xs, ys := p.draw(g)
	g.line("limit", xs.at(0), ys.to, xs.at(0), ys.from)
	return g.close()
}

// gapChart draws every trial as a dot.
func gapChart(f results.FailoverFigure) template.HTML {
	if len(f.Values()) == 0 {
		return ""
	}
	row := strip{name: count(f.N, "trial"), values: dots(f.Values()), format: msFigure, caveat: "p50 " + msFigure(f.P50)}
	return stripChart([]strip{row}, "time to the next ack")
}

// CompareFailover writes the comparison of two failover runs: text, md or json.
func CompareFailover(w io.Writer, format string, a, b *results.Failover, cs []*results.FailoverComparison) error {
	if format == "json" {
		return writeJSON(w, struct {
			Schema int                           `json:"schema"`
			A      string                        `json:"a"`
			B      string                        `json:"b"`
			Cells  []*results.FailoverComparison `json:"comparisons"`
		}{results.SchemaVersion, a.RunID, b.RunID, cs})
	}

	doc := page.Group("")
	t := &page.Table{Spare: []string{"A p99", "B p99"}}
	var notes []string
	for i, c := range cs {
		// Failover runs count in milliseconds, comparisons in microseconds.
		metric := results.Metric{
			Label: c.Figure + " after " + eventTitles[c.Event],
			Unit:  "us",
			Lower: true,
		}
		x := &results.CellComparison{
			Metric: metric,
			A:      c.A.P50 * 1e3,
			B:      c.B.P50 * 1e3,
			Ratio:  c.Ratio,
		}
		if i == 0 && x.Ranked() {
			doc.Add(page.Plain(rankSentence(x, 1)))
		}

		row := t.Row()
		row.Left("event", eventTitles[c.Event])
		row.Left("client", c.Client)
		row.Left("figure", c.Figure)
		row.Right("A p99", msFigure(c.A.P99))
		row.Right("B p99", msFigure(c.B.P99))
		ratioColumns(row, c.Client+", "+metric.Label, x)
		if c.Why != "" {
			notes = appendNew(notes, page.UpperFirst(c.Why)+".")
		}
	}

	if slices.ContainsFunc(cs, func(x *results.FailoverComparison) bool { return x.Ratio.Verdict == results.Inconclusive }) {
		notes = append(notes, "A verdict needs more trials: raise --trials.")
	}

	describe := func(f *results.Failover) string {
		return fmt.Sprintf("%s: %s, %s", f.RunID, failoverMode(f), results.FormatRate(f.RatePerS))
	}
	sides := &page.Facts{}
	sides.Add("A", describe(a))
	sides.Add("B", describe(b))
	doc.Add(page.Group("", sides), page.Group("", t), page.ListOf("", notes))

	if format == "md" {
		return page.ForMarkdown.Write(w, doc)
	}
	return page.ForTerminal.Write(w, doc)
}
