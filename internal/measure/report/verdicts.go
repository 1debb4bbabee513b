package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// The most verdicts that a page opens with.
const (
	terminalVerdicts = 6
	pageVerdicts     = 24
)

// verdictBlock shows the verdicts that the run is about. If all is false, a terminal gets only the first.
func (r *Renderer) verdictBlock(f page.Form, all bool) *page.Block {
	b := &page.Block{ID: "verdicts"}
	rows := r.mainVerdicts()
	if f == page.ForTerminal && all {
		rows = r.verdictRows(r.decisions)
	}
	if len(rows) == 0 {
		return b
	}
	switch {
	case f != page.ForTerminal:
		rows = rows[:min(len(rows), pageVerdicts)]
	case !all:
		rows = rows[:min(len(rows), terminalVerdicts)]
	}

	noun := "ratios"
	b.Title = "Ratios"
	if hasInterval(rows) {
		noun = "verdicts"
		b.Title = "Verdicts"
	}
	if !all {
		b.Title = joined(" in ", b.Title, abridge(rows))
	}
	if hasInterval(rows) {
		b.Title += ", with the ratio and its 99 % interval in this run"
	}
	axis := verdictAxis(verdict.Band)
	b.Add(axis.show(f, rows), r.howToDecide(rows))
	switch n := len(r.decisions); {
	case len(rows) >= n:
	case f == page.ForTerminal:
		b.Add(page.Plain(fmt.Sprintf("All %d %s: rmqbench report --details, or %s.", n, noun, results.VerdictsFile)))
	default:
		b.Add(page.Folding(fmt.Sprintf("All %d %s", n, noun), axis.show(f, r.verdictRows(r.decisions))))
	}
	return b
}

// abridge fits each row into a line: it removes the counts, and a metric that several rows all have, which it returns.
func abridge(rows []ratioRow) (metric string) {
	if metrics := distinct(rows, func(row ratioRow) string { return row.metric }); len(metrics) == 1 && len(rows) > 1 {
		metric = metrics[0]
	}
	for i := range rows {
		rows[i].counts = ""
		if metric != "" {
			rows[i].words = rows[i].String()
		}
	}
	return metric
}

// mainVerdicts returns the verdicts that answer the question of the run, the most important first.
func (r *Renderer) mainVerdicts() []ratioRow {
	// Neither the advice nor the contests cover the effects of a fault.
	advised := len(r.fields()) > 0
	inAdvice := func(d results.Decision) bool {
		return advised && !ofFault(d.Metric) && (d.Factor == "flush" || d.Factor == "repl")
	}
	few := len(r.decisions) <= terminalVerdicts && len(r.sum.Objectives()) == 0
	var first, last []results.Decision
	for _, d := range r.decisions {
		switch {
		case !d.Asked && !few && !ofFault(d.Metric):
		case ofDecision(d).outcome == "" && (inAdvice(d) || r.run.Manifest.Smoke()): // it would only repeat the figures
		case inAdvice(d) || !d.Asked:
			last = append(last, d)
		default:
			first = append(first, d)
		}
	}

	rows := r.verdictRows(first)
	if len(rows) > terminalVerdicts {
		if contests := r.contestRows(); len(contests) > 1 {
			inContest := func(d results.Decision) bool { return d.Factor == "driver" && !ofFault(d.Metric) }
			rows = append(r.verdictRows(slices.DeleteFunc(first, inContest)), contests...)
		}
		// The list will be cut, which must not hide a regression.
		order := []verdict.Outcome{verdict.Worse, verdict.Better, verdict.Undecided, "", verdict.Near, verdict.Tied}
		slices.SortStableFunc(rows, func(a, b ratioRow) int {
			if a.outcome == "" && b.outcome == "" {
				return cmp.Compare(a.lead(a.ratio), b.lead(b.ratio))
			}
			return slices.Index(order, a.outcome) - slices.Index(order, b.outcome)
		})
	}
	return append(rows, r.verdictRows(last)...)
}

func (r *Renderer) verdictRows(decisions []results.Decision) (rows []ratioRow) {
	for _, d := range decisions {
		rows = append(rows, r.verdictRow(d))
	}
	return rows
}

// contestRows has one verdict for each load and guarantee: that against the rival which decides the contest.
func (r *Renderer) contestRows() (rows []ratioRow) {
	for _, c := range r.Contests() {
		if c.decision.Rounds > 0 {
			row := r.verdictRow(c.decision)
			row.name = strings.Replace(row.name, " vs ", " vs its deciding rival, ", 1)
			row.caveat = caveatText(c.Caveat)
			rows = append(rows, row)
		}
	}
	return rows
}

func (r *Renderer) verdictRow(d results.Decision) ratioRow {
	m := metricNamed(d.Metric)
	a, b := r.byID[d.CellA], r.byID[d.CellB]
	nameA, nameB, shared := r.sideNames(a, b)
	partA := cmp.Or(r.sum.Of(a.ID, m), a.any())
	partB := cmp.Or(r.sum.Of(b.ID, m), b.any())
	amongSystems := a.Cell.Driver != b.Cell.Driver

	row := ratioRow{judged: ofDecision(d), metric: m.Title()}
	row.words = joined(" in ", string(row.outcome), m.Title()) + ", " + row.figures()
	row.getsRounds = r.asks(d) && r.getsRounds(a) && r.getsRounds(b)
	caveats := sideCaveats(nameB, partB, amongSystems)
	if d.Tool != "" {
		nameA += " with " + d.Tool // the counts are of rmqbench's load
	} else {
		caveats = append(caveats, sideCaveats(nameA, partA, amongSystems)...)
		if counts := countsText(partA.PerMessage, partB.PerMessage); counts != "" {
			row.counts = "Per message: " + counts
		}
	}
	if partA.Class != partB.Class && d.Factor != "flush" && d.Factor != "repl" {
		caveats = append(caveats, "the durability differs")
	}
	row.caveat = caveatText(strings.Join(caveats, "; "))
	if ofFault(d.Metric) { // both are about the load
		row.caveat, row.counts = "", ""
	}
	row.name = nameB + " vs " + nameA
	if shared != "" {
		row.name += " (" + shared + ")"
	}
	return row
}

// sideNames names two cells by the factors in which they differ, and returns the other varying factors too.
func (r *Renderer) sideNames(a, b *cellView) (nameA, nameB, shared string) {
	var inA, inB, inBoth []string
	for _, f := range r.varying {
		name := func(v *cellView) string {
			switch level := v.Cell.Level(f); {
			case f == "driver":
				return v.system()
			case level != "":
				return phrase(f, level)
			}
			return "no " + f
		}
		switch level := b.Cell.Level(f); {
		case a.Cell.Level(f) != level && (f != results.FactorBroker || a.ours() == b.ours()):
			inA = append(inA, name(a))
			inB = append(inB, name(b))
		case level != "" && level != "0" && level != factor.Named(f).Unnamed():
			inBoth = append(inBoth, name(b))
		}
	}
	return strings.Join(inA, ", "), strings.Join(inB, ", "), strings.Join(inBoth, ", ")
}

func sideCaveats(name string, s *results.CellSummary, amongSystems bool) (said []string) {
	if why := s.Caveat(amongSystems); why != "" {
		said = append(said, name+": "+why)
	}
	if s.Valid < s.Reps {
		said = append(said, fmt.Sprintf("%s: %d of %d rounds broken", name, s.Reps-s.Valid, s.Reps))
	}
	return said
}

func caveatText(caveats string) string {
	if caveats == "" {
		return ""
	}
	return "Caveat: " + caveats + "."
}

// asks reports whether the run adds rounds for a comparison. That of a contest does not carry the mark itself.
func (r *Renderer) asks(d results.Decision) bool {
	if tool := r.run.Manifest.ToolOf(r.byID[d.CellA].Cell); d.Tool != "" && tool != nil && tool.Why != "" {
		return false // the tool has failed
	}
	return slices.ContainsFunc(r.decisions, func(o results.Decision) bool {
		return o.Asked && o.CellA == d.CellA && o.CellB == d.CellB && o.Metric == d.Metric
	})
}

// getsRounds reports whether a larger budget would measure a cell again.
func (r *Renderer) getsRounds(v *cellView) bool {
	m := r.run.Manifest
	most, _ := strconv.Atoi(m.Config["schedule-reps"]) // absent: no limit
	limited := most > 0 && len(m.Order) >= most && v.Cell.FixedRate()
	return !limited && !m.IsAbsent(v.Cell)
}

// howToDecide names the flag that adds rounds, if a row lacks a verdict and would get them.
func (r *Renderer) howToDecide(rows []ratioRow) page.Text {
	has := func(outcome verdict.Outcome) bool {
		return slices.ContainsFunc(rows, func(row ratioRow) bool { return row.getsRounds && row.outcome == outcome })
	}
	flag := "--reps"
	if r.run.Manifest.BudgetS > 0 {
		flag = "--budget"
	}
	if most, _ := strconv.Atoi(r.run.Manifest.Config["max-rounds"]); 0 < most && most <= len(r.run.Manifest.Order) {
		flag = "--max-rounds"
	}
	switch {
	case has(verdict.Undecided):
		return page.Aside("An undecided verdict needs more rounds: raise " + flag + ".")
	case has(""):
		return page.Aside(tooFewRounds + ": raise " + flag + ".")
	}
	return page.Text{}
}

// checkRows has a row for each cell that must keep an objective at a fixed rate.
func (r *Renderer) checkRows() (rows []ratioRow) {
	outcomes := map[string]verdict.Outcome{results.ObjectiveKept: verdict.Better, results.ObjectiveMissed: verdict.Worse}
	for _, c := range r.sum.Objectives() {
		row := ratioRow{name: r.byID[c.Cell].Name, words: c.Verdict, judged: judged{
			ratio:     c.LatencyUS / c.LimitUS,
			low:       c.LowUS / c.LimitUS,
			high:      c.HighUS / c.LimitUS,
			outcome:   cmp.Or(outcomes[c.Verdict], verdict.Undecided),
			lowerWins: true,
		}}
		row.getsRounds = c.LatencyUS > 0 && c.Why == "" && r.getsRounds(r.byID[c.Cell])
		spread := usText(c.LowUS) + " to " + usText(c.HighUS)
		// The word stays with few rounds too: the user has asked for it, and it is the exit code.
		if c.Rounds < verdict.FirstLook {
			row.low = 0
			row.high = 0
			spread = count(c.Rounds, "round")
		}
		if c.LatencyUS > 0 {
			row.words += fmt.Sprintf(", %s (%s)", usText(c.LatencyUS), spread)
		}
		if c.Why != "" {
			row.caveat = page.UpperFirst(c.Why) + "."
		}
		rows = append(rows, row)
	}
	return rows
}

// checkBlock shows which cells keep their objectives.
func (r *Renderer) checkBlock(f page.Form) *page.Block {
	b := &page.Block{ID: "objectives", Title: "Objective"}
	checks := r.sum.Objectives()
	if len(checks) == 0 {
		return b
	}
	// The names of the rows have the factors that vary.
	if !slices.Contains(r.varying, results.FactorObjective) {
		b.Title += " " + phrase(results.FactorObjective, checks[0].Objective)
	}
	if !slices.Contains(r.varying, "rate") {
		b.Title += " at " + results.FormatRate(checks[0].RatePerS)
	}
	rows := r.checkRows()
	if hasInterval(rows) {
		b.Title += ", with 99 % intervals"
	}
	axis := ratioAxis{left: "above", middle: "limit", right: "below", caption: "Dot: latency against its limit; bar: its 99 % interval."}
	return b.Add(axis.show(f, rows), r.howToDecide(rows))
}
