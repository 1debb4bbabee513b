package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const breakdownLead = "Means of the messages at the median and in the slowest percent, in the typical round. " +
	"Unexplained time includes the network and the client."

// breakdownCells is the number of cells whose breakdown fits on a screen.
const breakdownCells = 8

// typicalResult returns the typical round of the part that has a cell's latencies.
func (v *cellView) typicalResult() *results.Result {
	s := v.latencies()
	return typical(s).Part(s.Part)
}

// breakdownBlock shows where the messages of each cell spent their time, and the causes of the slowest.
func (r *Renderer) breakdownBlock(f page.Form) *page.Block {
	b := &page.Block{ID: "time", Title: "Where the time went"}
	cells := slices.DeleteFunc(slices.Clone(r.cells), func(v *cellView) bool {
		return !v.ran() || !explained(v.typicalResult())
	})
	if slices.ContainsFunc(cells, func(v *cellView) bool { return v.neighbour() != nil }) {
		b.Title += " in the bulk job"
	}
	if len(cells) > breakdownCells {
		b.Fold = page.Folded
		if f == page.ForTerminal {
			b.Title += fmt.Sprintf(": the %d settings with the highest p99; the report has all", breakdownCells)
			slices.SortStableFunc(cells, func(a, b *cellView) int {
				return cmp.Compare(b.typicalResult().Latency.Response.P99, a.typicalResult().Latency.Response.P99)
			})
			cells = cells[:breakdownCells]
		}
	}

	t := &page.Table{}
	var causes []string
	for _, v := range cells {
		res := v.typicalResult()
		var label, name string
		switch {
		case len(r.cells) == 1:
		case f == page.ForTerminal: // its table has no room for names
			label = fmt.Sprint(v.Num)
			name = label + ": " + v.Name + ". "
		default:
			label = v.Name + ":"
			name = page.UpperFirst(v.Name) + ". "
		}
		breakdownRows(t, label, res.Breakdown)
		if text := name + causesText(res.Worst); text != "" {
			causes = append(causes, strings.TrimSpace(text))
		}
	}
	if !t.Empty() {
		b.Lead = breakdownLead
	}
	return b.Add(t, page.ListOf("  ", causes))
}

// explained reports whether the target of a result has reported times or events.
func explained(res *results.Result) bool {
	return res.Breakdown != nil || res.Resources.TargetGCPauseMaxUS != nil
}

// breakdownRows adds the rows of one cell, with each part as a share of the latency. b may be nil.
func breakdownRows(t *page.Table, label string, b *results.Breakdown) {
	if b == nil {
		return
	}
	add := func(name string, s results.Spent) {
		row := t.Row()
		row.Left("", strings.TrimSpace(label+" "+name))
		row.Right("time", results.FormatUS(s.TotalUS()))
		for part, us := range s.All {
			share := "–"
			if us > 0 {
				share = fmt.Sprintf("%.0f%%", 100*us/s.TotalUS())
			}
			row.Right(part, share)
		}
	}
	add("median", b.Median)
	add("top 1%", b.Slowest)
}

// causesText counts the causes of the slowest messages, and the events that overlapped them.
func causesText(worst []results.Sample) string {
	if len(worst) == 0 {
		return ""
	}
	causes, during := map[string]int{}, map[string]int{}
	for _, w := range worst {
		causes[cmp.Or(w.Cause, results.Unexplained)]++
		for kind := range strings.SplitSeq(w.During, ", ") {
			during[kind]++
		}
	}
	delete(during, "")
	text := fmt.Sprintf("Main delay of the %d slowest messages: %s", len(worst), mostFirst(causes))
	if len(during) > 0 {
		text += ". Running at the same time: " + mostFirst(during)
	}
	return text + "."
}

// mostFirst lists names with their counts: "sync for 97, queue for 3".
func mostFirst(counts map[string]int) string {
	names := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(counts[b]-counts[a], strings.Compare(a, b))
	})
	for i, name := range names {
		names[i] = fmt.Sprintf("%s for %d", name, counts[name])
	}
	return strings.Join(names, ", ")
}

// causeColumns adds the cause of one of the slowest messages, and its parts.
func causeColumns(row *page.Row, res *results.Result, w results.Sample) {
	if !explained(res) {
		row.Left("during", orDash(w.Cause))
		return
	}
	row.Left("cause", cmp.Or(w.Cause, results.Unexplained))
	var parts []string
	for part, us := range w.Spent.All {
		if us >= w.ResponseUS/20 {
			parts = append(parts, part+" "+results.FormatUS(us))
		}
	}
	row.Left("parts of 5 % or more", orDash(strings.Join(parts, ", ")))
	row.Left("during", orDash(w.During))
}

// gcPauseText prints the longest pause of the target's garbage collector, never that of the load generator alone.
func gcPauseText(c results.Cell, res results.Resources) string {
	if c.Driver == factor.Embedded && res.TargetGCPauseMaxUS == nil {
		return results.FormatUS(res.GCPauseMaxUS) // an earlier release, with the engine in the generator's process
	}
	return optText(res.TargetGCPauseMaxUS, results.FormatUS)
}

// markedEvents prepares events for a timeline, which has room only for the first of each kind.
func markedEvents(events []results.Event) []results.Event {
	events = slices.Clone(events)
	for i, e := range events {
		if e.Node != "" {
			events[i].Detail = strings.TrimSpace(e.Detail + " on " + e.Node)
		}
	}
	if len(events) > maxEventMarks {
		slices.SortStableFunc(events, func(a, b results.Event) int { return cmp.Compare(b.TookUS, a.TookUS) })
	}
	return events
}
