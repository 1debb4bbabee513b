package performance

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// The drivers of rmq that have the same client as a rival's. Each has a table of its own.
const (
	ours     = factor.Ours
	oursJava = factor.OursJava
	oursGRPC = factor.OursGRPC
)

// subject names the figure and the load.
func subject(c report.Contest) string {
	if c.Figure != "throughput" {
		return c.Figure
	}
	text := fmt.Sprintf("throughput, %d × %d", c.Cell.Producers, c.Cell.Window)
	if c.Cell.SizeBytes != 1<<10 {
		text += ", " + c.Cell.Level("size")
	}
	if c.Cell.Topics > 1 {
		text += ", " + counted(c.Cell.Topics, "topic")
	}
	switch {
	case c.Cell.Extra[results.FactorRetain] != "":
		text += ", retention"
	case c.Cell.Consumers > 0:
		text += ", consumers"
	}
	return text
}

// contest is a comparison with the step that has measured it.
type contest struct {
	report.Contest
	step string
}

// row is equal for the contests of one load and durability class.
func (c contest) row() string {
	return fmt.Sprint(subject(c.Contest), c.Class.Means(), c.Cell.Consumers > 0)
}

func (c contest) sameRow(other contest) bool { return c.row() == other.row() }

func (c *contest) addCaveat(text string) { c.Caveat = strings.TrimPrefix(c.Caveat+"; "+text, "; ") }

// onlyHasFigureOf reports whether one of these cells took the load, and its rival has no figure to compare.
func (c contest) onlyHasFigureOf(own []cell) bool {
	return c.Rounds == 0 && slices.ContainsFunc(own, func(s cell) bool { return s.ID == c.Cell.ID() && s.Comparable() })
}

// deciding returns one contest for each load and class in which a driver of rmq has rivals: that with rmq's weakest verdict,
// and then with its smallest lead. A win has to beat each rival, so the rivals need no common rounds.
func (r *Report) deciding(driver string) (all []contest) {
	usual := r.usual()
	var unopposed []contest
	for _, step := range append(r.stepsOf(piecePrefix), steady) {
		own := r.all(step, levels{"driver": driver})
		if len(own) == 0 {
			continue
		}
		for _, c := range r.runs[step].Contests() {
			next := contest{c, step}
			if other := r.origins[step].differs(usual); other != "" {
				next.addCaveat(other)
			}
			switch i := slices.IndexFunc(all, next.sameRow); {
			case next.onlyHasFigureOf(own):
				unopposed = append(unopposed, next)
			case i < 0:
				all = append(all, next)
			case weakerFirst(c, all[i].Contest) < 0:
				all[i] = next
			}
		}
	}
	// As in a run with several rivals, one that did not take the load adds only a caveat.
	for _, c := range unopposed {
		if i := slices.IndexFunc(all, c.sameRow); i < 0 {
			all = append(all, c)
		} else {
			all[i].addCaveat(c.Caveat)
		}
	}
	slices.SortStableFunc(all, func(a, b contest) int { return cmp.Compare(a.Class, b.Class) })
	return all
}

func weakerFirst(a, b report.Contest) int {
	return cmp.Or(verdict.WorseFirst(verdict.Outcome(a.Verdict), verdict.Outcome(b.Verdict)), cmp.Compare(a.Lead, b.Lead))
}

// contests returns the table of a driver of rmq against its rivals.
func (r *Report) contests(driver string) page.Rows {
	var all []report.Contest
	for _, c := range r.deciding(driver) {
		all = append(all, c.Contest)
	}
	t := report.ContestTable(all, subject)
	return rows(t[1:]).under(t[0]...)
}

// memory lists the highest peak of each single server without the page cache, the smallest first.
func (r *Report) memory() string {
	peaks := map[string]int64{}
	var names []string
	for _, step := range r.stepsOf(piecePrefix) {
		for _, c := range r.all(step, streaming) {
			if _, ok := peaks[c.system()]; !ok {
				names = append(names, c.system())
			}
			peaks[c.system()] = max(peaks[c.system()], c.TargetRSSAnon)
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(peaks[a], peaks[b]) })
	for i, name := range names {
		names[i] += " " + results.FormatBytes(float64(peaks[name]))
	}
	return cmp.Or(strings.Join(names, ", "), notMeasured)
}
