package results

import (
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/verdict"
)

// VerdictsFile is the list of a run's decisions, in its directory.
const VerdictsFile = "verdicts.json"

// Decision is the verdict on side B against side A in one metric.
type Decision struct {
	A      string `json:"a"` // the levels of the factors that vary: "flush=sync repl=raft"
	B      string `json:"b"`
	Metric string `json:"metric"` // "throughput", or the name of another [Metric]
	// Ratio is B's figure divided by A's, also of a latency. Low and High are its 99 % interval; both are 0 after one round.
	Ratio   float64 `json:"ratio"`
	Low     float64 `json:"low"`
	High    float64 `json:"high"`
	Rounds  int     `json:"rounds"`
	Verdict string  `json:"verdict"` // of B: better, worse, tied, undecided, or between rivals "within 20 %"
	// Medians is the ratio of the two medians that tables show. Ratio compares the sides round by round.
	Medians float64 `json:"medians,omitempty"`
	// Means takes the place of the ratio where a round has a figure of 0, as in a loss: "0 vs 1.20 k", B first.
	Means string `json:"means,omitempty"`

	CellA  string `json:"a_cell"` // IDs
	CellB  string `json:"b_cell"`
	Factor string `json:"factor,omitempty"` // in which the sides differ; "": in several
	// Tool is set if side A was loaded by this tool of its makers.
	Tool string `json:"a_tool,omitempty"`
	// Asked is set if the run is about this comparison, and adds rounds for it.
	Asked bool `json:"asked"`

	rule  verdict.Rule
	judge func(verdict.Rule) verdict.Verdict
}

// metricThroughput is the name of the metric tput in a decision.
const metricThroughput = "throughput"

// newDecision judges the evidence that judge holds.
func newDecision(a, b *CellSummary, m Metric, rule verdict.Rule, judge func(verdict.Rule) verdict.Verdict) Decision {
	rule.Rivals = areRivals(a.Cell, b.Cell)
	d := Decision{A: a.ID, B: b.ID, CellA: a.ID, CellB: b.ID, Metric: m.Name, rule: rule, judge: judge}
	if m.Name == "tput" {
		d.Metric = metricThroughput
	}
	if a.figures(m).hasZero() || b.figures(m).hasZero() {
		d.Means = m.Format(b.mean(m)) + " vs " + m.Format(a.mean(m))
	}
	d.Medians = finite(b.Estimate(m).Median / a.Estimate(m).Median)
	if m.Name == MetricLost && (a.mean(m) == 0) != (b.mean(m) == 0) {
		d.judge = byLoss(judge, b.mean(m) > 0)
	}
	return d.Among(1)
}

// areRivals reports whether one cell is of rmq, and the other of another system.
func areRivals(a, b Cell) bool {
	return factor.IsRMQ(a.Driver) && factor.IsOther(b.Driver) || factor.IsOther(a.Driver) && factor.IsRMQ(b.Driver)
}

// byLoss judges sides of which only one has lost messages. A single trial proves that it can.
func byLoss(judge func(verdict.Rule) verdict.Verdict, lostByB bool) func(verdict.Rule) verdict.Verdict {
	return func(rule verdict.Rule) verdict.Verdict {
		v := judge(rule)
		switch {
		case v.Rounds == 0:
		case lostByB:
			v.Outcome = verdict.Worse
		default:
			v.Outcome = verdict.Better
		}
		return v
	}
}

// Among returns the decision as one of k, any of which would prove a claim: a loss to some rival, or a regression in
// some cell. Its interval is wider. A decision that was read from JSON has no rounds to judge, and stays as it is.
func (d Decision) Among(k int) Decision {
	if d.judge == nil {
		return d
	}
	d.rule.Among = k
	v := d.judge(d.rule)
	if d.Means == "" {
		d.Ratio = v.Ratio
		d.Low = v.Low
		d.High = v.High
	}
	d.Rounds = v.Rounds
	d.Verdict = string(v.Outcome)
	return d
}

// Decided reports whether more rounds are of no use.
func (d Decision) Decided() bool { return d.Verdict != string(verdict.Undecided) }

// ratio returns the decision as a [Ratio], in which above one is better.
func (d Decision) ratio(paired bool) Ratio {
	v := d.judge(d.rule)
	if d.rule.Lower {
		v.Ratio = 1 / v.Ratio
		v.Low, v.High = 1/v.High, 1/v.Low
	}
	r := ratioOf(v, paired, d.rule.Band)
	if d.Means != "" && r.N > 0 {
		r.Means = d.Means
		r.Value = 0
		r.Interval = Interval{}
	}
	return r
}

// Decide compares two cells of the run, in the part of a metric. Rounds is 0 if one has no figure to compare.
func (r *Run) Decide(a, b *CellSummary, m Metric) Decision {
	return r.decide(a, b, m, verdict.Band)
}

func (r *Run) decide(a, b *CellSummary, m Metric, band float64) Decision {
	return newDecision(a, b, m, verdict.Rule{Lower: m.Lower, Band: band}, judgeOf(a.figures(m), b.figures(m), true))
}

// DecideTool compares the throughput of b with that of a under its makers' tool. Rounds is 0 unless that tool has got
// more from a than rmqbench, with the same load: it has no consumers and no second producer.
func (r *Run) DecideTool(a, b *CellSummary) Decision {
	m := metricNamed("tput")
	tool := r.Manifest.ToolOf(a.Cell)
	if tool == nil {
		return newDecision(a, b, m, verdict.Rule{}, judgeOf(nil, nil, true))
	}

	figures := b.figures(m)
	judge := func(rule verdict.Rule) verdict.Verdict {
		return rule.Unpaired(logs(tool.ToolPerS), figures.sorted())
	}
	if r.Manifest.BudgetS > 0 {
		byRound := map[int]float64{}
		for round, perS := range tool.ByRound {
			if perS > 0 {
				byRound[round] = math.Log(perS)
			}
		}
		judge = judgeOf(byRound, figures, true)
	}
	d := newDecision(a, b, m, verdict.Rule{}, judge)
	d.Tool = tool.Tool
	d.Medians = finite(b.Estimate(m).Median / Median(tool.Figures()))
	return d
}

// ToolOf returns the referee of a cell if it counts as one more side, else nil.
func (m *Manifest) ToolOf(c Cell) *Referee {
	s := m.SearchOf(c)
	if s == nil || s.Referee.Objection() == "" || c.Consumers > 0 || c.NeighbourPerS() > 0 {
		return nil
	}
	return s.Referee
}

// alsoAgainstRivals has a second metric for a deciding one. A few stalls decide the p99 of a round, and a system can spare
// a low-rate producer by slowing the bulk job down.
var alsoAgainstRivals = map[string]string{"p99": "p50", MetricNeighbourP99: "tput"}

// Decisions returns the verdicts of the run, from its summary: on the cells that differ in one factor, and on rmq, as
// side B, against each rival. A cell that is broken, or did not sustain its fixed rate, has none.
func (r *Run) Decisions(s *Summary) []Decision {
	all := []Decision{}
	cells := r.Manifest.Cells
	varying := varyingFactors(cells)
	about := subjects(cells)
	for _, step := range comparisons(cells) {
		from, to := cells[step.from], cells[step.to]
		asked := (len(about) == 0 || slices.Contains(about, step.factor)) && !to.ChecksObjective()
		shared := slices.DeleteFunc(to.Metrics(), func(name string) bool { return !slices.Contains(from.Metrics(), name) })
		for i, name := range shared {
			m := metricNamed(name)
			a, b := s.Of(from.ID(), m), s.Of(to.ID(), m)
			if a == nil || b == nil {
				continue
			}
			found := []Decision{r.Decide(a, b, m)}
			if name == "tput" && step.factor == "driver" {
				found = append(found, r.DecideTool(a, b))
			}
			for _, d := range found {
				d.A = sideName(from, varying, d.Tool)
				d.B = sideName(to, varying, "")
				d.Factor = step.factor
				d.Asked = asked && (i == 0 || areRivals(from, to) && name == alsoAgainstRivals[shared[0]])
				if d.Rounds > 0 {
					all = append(all, d)
				}
			}
		}
	}
	return all
}

func sideName(c Cell, varying []string, tool string) string {
	var words []string
	for _, f := range varying {
		if l := c.Level(f); l != "" {
			words = append(words, f+"="+l)
		}
	}
	if tool != "" {
		words = append(words, "tool="+tool)
	}
	return strings.Join(words, " ")
}

// WriteVerdicts replaces verdicts.json and, if cells have a fixed rate and an objective, objectives.json.
func (s *Store) WriteVerdicts(r *Run) error {
	sum := r.Summarize()
	if checks := sum.Objectives(); len(checks) > 0 {
		if err := s.writeJSON(ObjectivesFile, checks); err != nil {
			return err
		}
	}
	return s.writeJSON(VerdictsFile, r.Decisions(sum))
}

// WriteVerdicts writes verdicts.json of two runs into dir, with a and b as the names of the sides.
func (c *Comparison) WriteVerdicts(dir, a, b string) error {
	all := []Decision{}
	for _, x := range c.Cells {
		if d := x.decision; d.Rounds > 0 {
			d.A = a
			d.B = b
			d.Asked = x.Decides
			all = append(all, d)
		}
	}
	return (&Store{dir: dir}).writeJSON(VerdictsFile, all)
}
