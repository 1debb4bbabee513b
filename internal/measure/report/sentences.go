package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// sentence is a finding, which may link to its cell.
type sentence = page.Item

// sentences returns all findings: the cost of each setting, then outliers, then the reasons to doubt the numbers.
func (r *Renderer) sentences() (said []string) {
	advised := r
	if d := r.durability(); d != nil {
		advised = d.Renderer
	}
	for _, f := range advised.fields() {
		for _, c := range f.choices() {
			said = append(said, f.sentence(c)+".")
		}
		said = append(said, f.caveats()...)
	}

	for _, row := range slices.Concat(r.checkRows(), r.mainVerdicts()) {
		said = append(said, row.sentence())
	}
	for _, s := range slices.Concat(r.tails(), r.probeTroubles(), r.troubles()) {
		said = append(said, s.Text)
	}
	return said
}

// claims names the settings whose durability class nothing has checked; "" if there are none.
func (r *Renderer) claims() string {
	var names []string
	classes := map[string][]string{}
	for v, s := range r.parts {
		if !s.Claimed || r.cuts != nil && shown(s.Class, r.cuts.cutsOf(v.Cell)) == "shown" {
			continue
		}
		name := phrase("repl", v.Cell.Repl)
		if r.comparesSystems() {
			name = v.system()
		}
		names = appendNew(names, name)
		classes[name] = appendNew(classes[name], s.Class.Means())
	}
	if len(names) == 0 {
		return ""
	}
	for i, name := range names {
		names[i] += " (" + strings.Join(classes[name], "; ") + ")"
	}
	return "Durability is claimed, not checked by this run: " + strings.Join(names, "; ") + "."
}

// trouble returns a finding that a reader must not miss. v is its cell, or nil.
func trouble(v *cellView, format string, a ...any) sentence {
	return sentence{Text: fmt.Sprintf(format, a...), Trouble: true, Link: v.Anchor()}
}

// unaudited reports whether a run has ended between a load of the cell and its audit.
func unaudited(c *results.CellRuns) bool {
	return c.Cell.Stores() && c.Cell.Fault() == "" && slices.ContainsFunc(c.Reps, func(rep *results.Rep) bool {
		return rep.Closed != nil && rep.Closed.Verify == nil || rep.Open != nil && rep.Open.Verify == nil
	})
}

// troubles names the figures that are missing or must not be used.
func (r *Renderer) troubles() []sentence {
	var ss []sentence
	m := r.run.Manifest
	if !m.Complete {
		ss = append(ss, trouble(nil, "The run is incomplete (%s): what is here was measured.", orUnknown(m.Reason)))
		if slices.ContainsFunc(r.run.Cells, unaudited) {
			ss = append(ss, trouble(nil, "Some rounds were not read back; --resume repeats them."))
		}
	}
	ss = append(ss, r.footnotes()...)
	ss = append(ss, r.notSustained()...)
	ss = append(ss, r.failedNeighbours()...)
	ss = append(ss, r.missedObjectives()...)
	ss = append(ss, r.boundedSearches()...)

	// Only the first broken measurements get a sentence each; the rest are counted.
	broken := 0
	for v, p := range r.parts {
		if p.Valid == p.Reps {
			continue
		}
		broken++
		if broken > brokenShown {
			continue
		}
		which := "broken"
		if p.Valid > 0 {
			which = fmt.Sprintf("%d of %d rounds broken and left out", p.Reps-p.Valid, p.Reps)
		}
		ss = append(ss, trouble(v, "%s, %s: %s: %s.", page.UpperFirst(v.Name), partWord(p.Part), which, brokenText(p)))
	}
	if broken > brokenShown {
		ss = append(ss, trouble(nil, "Also broken: %s. The report has them all.", count(broken-brokenShown, "more measurement")))
	}

	if text := r.claims(); text != "" {
		ss = append(ss, trouble(nil, "%s", text))
	}
	for _, text := range r.run.Distortions() {
		ss = append(ss, trouble(nil, "%s", text))
	}
	return ss
}

// probeTroubles names the reasons to doubt the limits of the machine. They change no verdict.
func (r *Renderer) probeTroubles() (ss []sentence) {
	add := func(format string, a ...any) { ss = append(ss, sentence{Text: fmt.Sprintf(format, a...)}) }
	if d, ok := worstDrift(r.run.Probe.Drifts()); ok {
		add("The machine changed during the run: %s, %s before it and %s after it.",
			results.LimitTitle(d.Name), results.FormatIn(d.Start, d.Unit), results.FormatIn(d.End, d.Unit))
	}
	unreliable := func(s *results.CellSummary) bool { return s.Unreliable }
	if slices.ContainsFunc(r.sum.Cells, unreliable) {
		add("Some limits are unknown: the machine was busy while they were probed, and the run went beyond them.")
	}
	return ss
}

// worstDrift returns the largest change among the limits that most results depend on, if it is more than noise.
func worstDrift(ds []results.Drift) (worst results.Drift, found bool) {
	decide := []string{
		results.LimitSync(results.StateWritten, 1),
		results.LimitGroup(64),
		results.LimitWriteDirect,
		results.LimitWriteBack,
	}
	size := func(d results.Drift) float64 {
		return math.Abs(math.Log(d.Ratio))
	}
	for _, d := range ds {
		matters := slices.Contains(decide, d.Name) && size(d) > math.Log(1.25)
		larger := !found || size(d) > size(worst)
		if matters && larger {
			worst = d
			found = true
		}
	}
	return worst, found
}

// brokenShown is the number of broken measurements that are named one by one.
const brokenShown = 5

// brokenText returns the reasons why a part does not count.
func brokenText(p *results.CellSummary) string {
	var why []string
	for _, g := range p.Failed {
		if !g.Breaks {
			continue
		}
		text := cmp.Or(g.Note, fmt.Sprintf("%s %s, limit %s", g.Title(), g.Value, g.Limit))
		why = append(why, text)
	}
	return strings.Join(why, "; ")
}

// tails names the worst stall, and cells for which the device wrote much more than the log holds.
func (r *Renderer) tails() []sentence {
	var ss []sentence
	timed := filter(r.cells, func(v *cellView) bool { return v.Open != nil && v.Open.Comparable() && v.Open.Samples > 0 })
	if len(timed) > 0 {
		worst := slices.MaxFunc(timed, func(a, b *cellView) int { return cmp.Compare(a.Open.Max, b.Open.Max) })
		text := fmt.Sprintf("Highest latency on a schedule, of all rounds: %s with %s", usText(worst.Open.Max), worst.Name)
		text = joined("; cause: ", text, worstCause(worst.Open))
		ss = append(ss, sentence{Text: text + ".", Link: worst.Anchor()})
	}

	for _, v := range r.cells {
		s := v.any()
		if s == nil || s.WriteAmp == nil {
			continue
		}
		// Small groups are expected to write more: each flush writes at least one block.
		if *s.WriteAmp > 1.3 && s.GroupSize >= 8 {
			text := fmt.Sprintf("%s: the disk wrote %.1f bytes for each byte of log.", page.UpperFirst(v.Name), *s.WriteAmp)
			ss = append(ss, sentence{Text: text, Link: v.Anchor()})
		}
	}
	return ss
}

// worstCause returns the cause of the slowest message of all counted repetitions, or "".
func worstCause(s *results.CellSummary) string {
	var best results.Sample
	for _, rep := range s.Counted() {
		w := rep.Part(s.Part).Worst
		if len(w) > 0 && w[0].ResponseUS > best.ResponseUS {
			best = w[0]
		}
	}
	return best.Cause
}

// latencyWord names the latency of a part. A closed loop has no due times, so its latency is the service time.
func latencyWord(p results.Part) string {
	if p == results.PartOpen {
		return "latency"
	}
	return "service time"
}

func partWord(p results.Part) string {
	if p == results.PartOpen {
		return "open loop"
	}
	return "closed loop"
}

// joined joins the texts that are not empty.
func joined(sep string, texts ...string) string {
	return strings.Join(filter(texts, func(s string) bool { return s != "" }), sep)
}

func orUnknown(s string) string {
	return cmp.Or(s, "no reason recorded")
}

// appendNew appends the texts that are neither empty nor in the list already.
func appendNew(list []string, texts ...string) []string {
	for _, text := range texts {
		if text != "" && !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	return list
}
