package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// Contest is rmq against the other systems, in one figure of one durability class and load.
type Contest struct {
	Figure string       // such as "throughput"
	Cell   results.Cell // of the best system
	Class  results.Class
	Ours   string  // the figure of rmq, or why it has none
	Rival  string  // the one that decides the verdict, with its figure
	Lead   float64 // above 1: rmq is better; 0 without a ratio
	Proven bool    // the verdict is better

	Verdict string // of rmq: better than each rival, worse than one, tied, within 20 % or undecided
	Ratio   string // of rmq's figure to Rival's, with its interval
	Rounds  int    // of that ratio; pages show no verdict below four
	Caveat  string // on sides whose figures may be too low, or are missing

	what     string // the figure and the load
	decision results.Decision
}

// contest judges entries, the best first; false without rmq or without a rival.
func (t *systemsTable) contest(f figure, entries []entry, failed []system) (c Contest, ok bool) {
	isOurs := func(e entry) bool { return e.cell.ours() }
	rivals := slices.DeleteFunc(slices.Clone(entries), isOurs)
	if len(rivals) == 0 {
		return c, false
	}
	value := func(e entry) string {
		if f.Lower && !e.sustained {
			return "not sustained"
		}
		return f.format(e.value.Median)
	}
	i := slices.IndexFunc(entries, isOurs)
	if i < 0 {
		c = Contest{Ours: "failed", Rival: rivals[0].name + ", " + value(rivals[0]), Verdict: string(verdict.Undecided), Ratio: noFigure}
		return c, slices.ContainsFunc(failed, func(s system) bool { return factor.IsRMQ(s.of.Driver) })
	}

	s := t.stand(f, entries[i], rivals, failed)
	c = Contest{
		Ours:     value(entries[i]),
		Rival:    s.rival.name + ", " + value(s.rival),
		Proven:   s.decision.Verdict == string(verdict.Better),
		Verdict:  s.decision.Verdict,
		Ratio:    s.figures(),
		Caveat:   strings.Join(s.caveats, "; "),
		Rounds:   s.decision.Rounds,
		decision: s.decision,
	}
	if j := ofDecision(s.decision); j.ratio > 0 {
		c.Lead = j.lead(s.decision.Ratio) // as the verdict, by rounds
	}
	return c, true
}

// Contests returns every comparison of rmq with other systems in the run.
func (r *Renderer) Contests() (all []Contest) {
	for _, t := range r.published() {
		for _, f := range t.figures() {
			entries, failed := t.entries(f)
			if c, ok := t.contest(f, entries, failed); ok {
				c.what = f.name + ", " + wholeLoad(entries[0].of, r.varying, f.Lower && len(t.schedules) > 0)
				c.Figure = f.name
				c.Cell = entries[0].cell.Cell
				c.Class = t.class
				all = append(all, c)
			}
		}
	}
	return all
}

// wholeLoad names a load without reference to others. A schedule has no window.
func wholeLoad(c results.Cell, varying []string, scheduled bool) string {
	words := []string{loadText(c), phrase("size", c.Level("size"))}
	if scheduled {
		words[0] = count(c.Producers, "connection")
	}
	if c.Consumers > 0 {
		words = append(words, phrase("consumers", c.Level("consumers")))
	}
	for _, f := range c.Factors() {
		named := slices.Contains(slices.Concat(ofSystems, ofLoads, []string{"size", "consumers", "rate"}), f.Name)
		if f.Name == results.FactorRetain || f.Name == results.FactorLinkDelay || !named && slices.Contains(varying, f.Name) {
			words = append(words, phrase(f.Name, f.Level))
		}
	}
	return strings.Join(words, ", ")
}

// ContestRows returns the table of verdicts that every overview shows: the heads, then throughput, then the other figures.
// subject names the figure and the load of a row.
func ContestRows(runs []*Renderer, subject func(Contest) string) [][]string {
	var all []Contest
	for _, r := range runs {
		all = append(all, r.Contests()...)
	}
	return ContestTable(all, subject)
}

// ContestTable is [ContestRows] for chosen contests.
func ContestTable(all []Contest, subject func(Contest) string) [][]string {
	// The latency to the consumer includes most of that to the ack, so such a cell would count twice.
	all = slices.DeleteFunc(slices.Clone(all), func(c Contest) bool { return c.Cell.Consumers > 0 && strings.Contains(c.Figure, " at ") })
	slices.SortStableFunc(all, func(a, b Contest) int {
		return cmp.Or(cmp.Compare(b.Figure, a.Figure), cmp.Compare(a.Cell.Window, b.Cell.Window))
	})

	meaning := map[verdict.Outcome]string{verdict.Better: ": rmq wins", verdict.Worse: ": rmq loses"}
	rows := page.Rows{{"figure", "an ack means", "rmq", "deciding rival", "verdict", "caveat"}}
	for _, c := range all {
		outcome := c.Verdict + meaning[verdict.Outcome(c.Verdict)] + ", " + c.Ratio
		if 0 < c.Rounds && c.Rounds < verdict.FirstLook {
			outcome = c.Ratio
		}
		rows.Add(subject(c), c.Class.Means(), c.Ours, c.Rival, outcome, orDash(c.Caveat))
	}
	return rows
}

// Overview writes the contests of some runs, and their machines.
// The headlines, in Markdown, come last.
func Overview(w io.Writer, runs []*Renderer, headlines []string) error {
	var machines, days []string
	for _, r := range runs {
		machines = append(machines, r.machine())
		days = append(days, r.run.Manifest.Started.UTC().Format("2006-01-02"))
	}
	distinct := func(all []string) string {
		all = slices.Compact(slices.Sorted(slices.Values(all)))
		if last := len(all) - 1; last > 0 {
			return strings.Join(all[:last], ", ") + " and " + all[last]
		}
		return strings.Join(all, "")
	}

	verdicts := page.Rows(ContestRows(runs, func(c Contest) string { return c.what })).Table()
	last := page.Markup(strings.Join(headlines, "\n"))
	if len(runs) == 0 {
		return page.ForMarkdown.Write(w, page.Titled("", last))
	}
	return page.ForMarkdown.Write(w, page.Titled("",
		lines(fmt.Sprintf("Measured on %s, with clients and all nodes on one machine: %s.", distinct(days), distinct(machines))),
		verdicts,
		last))
}
