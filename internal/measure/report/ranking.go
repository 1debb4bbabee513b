package report

import (
	"cmp"
	"fmt"
	"slices"

	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// figure is a metric by which the systems of a table are compared, with the cell that has it.
type figure struct {
	results.Metric
	name string
	cell func(system) *cellView // nil where the system has none
}

func ofOwnCell(metric string) figure {
	m := metricNamed(metric)
	return figure{m, m.Title(), func(s system) *cellView { return s.cell }}
}

var (
	throughput    = ofOwnCell("tput")
	toConsumer    = ofOwnCell(results.MetricE2EP99)
	catchUp       = ofOwnCell(results.MetricCatchUp)
	duringCatchUp = ofOwnCell(results.MetricCatchUpP99)
	ofNeighbour   = figure{metricNamed(results.MetricNeighbourP99), "p99 of the low-rate producer", servedCell}
)

// servedCell returns a cell whose modest producer had no failed send: a system that rejects some can be quick with the rest.
func servedCell(s system) *cellView {
	if s.cell == nil || s.cell.neighbour() == nil || s.cell.neighbour().Failed > 0 {
		return nil
	}
	return s.cell
}

func latencyAt(rate float64) figure { return scheduledFigure("p99", rate) }

func scheduledFigure(metric string, rate float64) figure {
	return figure{metricNamed(metric), metric + " at " + results.FormatRate(rate), func(s system) *cellView { return s.under(rate) }}
}

// figures returns all figures that the systems of the table may have.
func (t *systemsTable) figures() []figure {
	all := []figure{throughput, toConsumer, catchUp, duringCatchUp, ofNeighbour}
	for _, rate := range t.schedules {
		all = append(all, latencyAt(rate), scheduledFigure("p50", rate))
	}
	if main := t.mainFigure(); !slices.ContainsFunc(all, func(f figure) bool { return f.name == main.name }) {
		all = append(all, main)
	}
	return all
}

// mainFigure returns the figure that orders the table. At fixed rates that is never the throughput.
func (t *systemsTable) mainFigure() figure {
	candidates := []figure{throughput, toConsumer, catchUp}
	for _, rate := range slices.Backward(schedulesOf(t.systems)) {
		candidates = append(candidates, latencyAt(rate))
	}
	for _, f := range candidates {
		if slices.ContainsFunc(t.systems, func(s system) bool { return f.score(s) > 0 }) {
			return f
		}
	}
	if last := candidates[len(candidates)-1]; last.Lower {
		return last // nobody has sustained any load
	}
	return throughput
}

func (f figure) format(v float64) string {
	if f.Lower {
		return usText(v)
	}
	return results.FormatRate(v)
}

// estimate returns the figure of a cell over its rounds.
func (f figure) estimate(v *cellView) results.Estimate {
	s := v.any()
	// At a fixed rate the throughput is only the offered load. At full speed or after a backlog, the latency to the
	// consumer is only the length of the queue.
	if f.Name == throughput.Name && s.Part != f.Part || f.Name == toConsumer.Name && (s.Part != f.Part || s.Backlog != nil) {
		return results.Estimate{}
	}
	return s.Estimate(f.Metric)
}

// score is larger for a better system. It is 0 without a figure, and -1 without a measurement.
func (f figure) score(s system) float64 {
	v := f.cell(s)
	if v == nil {
		return -1
	}
	if v.broken() {
		return 0
	}
	return entry{value: f.estimate(v), sustained: v.usable()}.score(f.Lower)
}

// entry is the figure of one system.
type entry struct {
	system
	value     results.Estimate
	ranked    bool
	sustained bool
	tool      bool // the figure is from the system's own tool
}

func (e entry) score(lowerWins bool) float64 {
	switch {
	case !lowerWins:
		return e.value.Median
	case !e.sustained || e.value.N == 0:
		return 0 // a system that rejects messages can be quick with the rest
	}
	return 1 / e.value.Median
}

// entries returns the systems that have a figure, the best first, and those whose measurement of it was broken or did
// not take place. A system whose own tool got more than rmqbench has that figure too.
func (t *systemsTable) entries(f figure) (entries []entry, failed []system) {
	for _, s := range t.systems {
		v := f.cell(s)
		if v == nil || v.broken() || f.estimate(v).Median <= 0 {
			failed = append(failed, s)
			continue
		}
		// A load that was not sustained has lost on latency, which is no reason to doubt the others.
		ranked := v.any().Ranked() || v.Closed == nil && !v.ours() && v.any().Unranked == ""
		entries = append(entries, entry{s, f.estimate(v), ranked, v.usable(), false})

		// A referee only produces, and only at full speed.
		if tool := t.run.Manifest.ToolOf(v.Cell); tool != nil && f.name == throughput.name {
			perS := tool.Figures()
			s.name += " with " + tool.Tool
			entries = append(entries, entry{system: s, value: results.EstimateOf(perS), sustained: true, tool: true})
		}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(b.score(f.Lower), a.score(f.Lower)) })
	return entries, failed
}

// standing is the verdict on one system against several.
type standing struct {
	rival    entry            // the one that decides
	decision results.Decision // against it; Rounds is 0 without a figure to compare
	caveats  []string
}

// stand sets own against its rivals, the best first. To be better it must beat each of them; it is worse if it loses to
// any, for which they share the risk. A side without a figure, or with a doubtful one, adds only a caveat.
func (t *systemsTable) stand(f figure, own entry, rivals []entry, failed []system) standing {
	side := f.cell(own.system).any()
	caveats := sideCaveats(own.name, side, true)
	var pairs []standing
	for _, rival := range rivals {
		other := f.cell(rival.system).any()
		d := t.run.Decide(other, side, f.Metric)
		if rival.tool {
			d = t.run.DecideTool(other, side)
			// With --reps a tool gets no further rounds, and would rule out any verdict.
			if d.Rounds < verdict.FirstLook && d.Ratio > 1 {
				caveats = append(caveats, rival.name+": slower in "+count(d.Rounds, "round"))
				continue
			}
		} else {
			caveats = append(caveats, sideCaveats(rival.name, other, true)...)
		}
		if ofDecision(d).outcome == "" {
			d.Verdict = string(verdict.Undecided)
		}
		if d.Rounds > 0 {
			pairs = append(pairs, standing{rival: rival, decision: d})
		}
	}
	for _, s := range failed {
		if s.why != "" || s.cell != nil && s.cell.broken() {
			caveats = append(caveats, s.name+": no figure")
		}
	}
	if len(pairs) == 0 {
		return standing{rivals[0], results.Decision{Verdict: string(verdict.Undecided)}, caveats}
	}

	for i, p := range pairs {
		if shared := p.decision.Among(len(pairs)); p.decision.Verdict == string(verdict.Worse) && !shared.Decided() {
			pairs[i].decision = shared
			caveats = append(caveats, fmt.Sprintf("worse than %s alone, which among %d rivals may be chance", p.rival.name, len(pairs)))
		}
	}
	weakest := slices.MinFunc(pairs, func(a, b standing) int { return worseFirst(a.decision.Verdict, b.decision.Verdict) })
	weakest.caveats = caveats
	return weakest
}

// worseFirst orders verdicts from worse to better.
func worseFirst(a, b string) int { return verdict.WorseFirst(verdict.Outcome(a), verdict.Outcome(b)) }

// word returns the verdict; "" with too few rounds.
func (s standing) word() string { return string(ofDecision(s.decision).outcome) }

// figures prints the ratio with its interval.
func (s standing) figures() string {
	if s.decision.Rounds == 0 {
		return noFigure
	}
	return ofDecision(s.decision).figures()
}

const noFigure = "no figure to compare"
