package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const (
	courseRows   = 10    // of the table of one cell over time
	courseHeight = 130.0 // of each of its plots
)

const trafficLead = "In the typical round. A message counts when it is acknowledged. " +
	"Rates are means of intervals of about a second or more, so a shorter burst appears lower."

// trafficBlock shows how each cell has followed a rate that varies.
func (r *Renderer) trafficBlock(f page.Form, detailed bool) *page.Block {
	b := &page.Block{ID: "traffic", Title: "Latency over time", Lead: trafficLead}
	peaks := &page.Table{}
	var courses []page.Part
	for v, s := range r.parts {
		rep := typical(s)
		if !rep.Part(s.Part).Load.Uneven {
			continue
		}
		rows, _ := r.partRows(rep, s.Part) // Open has checked the file
		rows = slices.DeleteFunc(slices.Clone(rows), func(row results.Row) bool {
			return row.Phase == results.PhaseWarmup || row.Phase == results.PhaseDrain && row.P99 == 0
		})
		if len(rows) == 0 {
			continue
		}
		if len(r.cells) > 1 {
			addPeaks(peaks.Row(), v.Name, rows)
		}
		switch {
		case f == page.ForHTML:
			courses = append(courses, (&page.Block{Title: v.Name, NamesCharts: true}).Add(courseChart(rep.Part(s.Part), rows)))
		case len(r.cells) == 1:
			courses = append(courses, courseTable(rows))
		case detailed:
			courses = append(courses, page.Titled(v.Name, courseTable(rows)))
		}
	}
	return b.Add(peaks).Add(courses...)
}

func addPeaks(row *page.Row, name string, rows []results.Row) {
	var offered, acked float64
	for _, r := range rows {
		whole := min(1, r.DurS/rows[0].DurS) // a burst must not count more in the short intervals at the end
		offered = max(offered, r.Offered*whole)
		acked = max(acked, r.Acked*whole)
	}
	worst := slowestRow(rows)
	row.Left("setting", name)
	row.Right("peak msg/s offered", results.FormatCount(offered))
	row.Right("acked", results.FormatCount(acked))
	row.Right("worst p99", usText(worst.P99))
	row.Right("at", momentText(worst.TS))
}

func slowestRow(rows []results.Row) results.Row {
	return slices.MaxFunc(rows, func(a, b results.Row) int { return cmp.Compare(a.P99, b.P99) })
}

func momentText(s float64) string { return seconds(math.Round(10*s) / 10) }

// courseTable joins the intervals of a series into a few rows, and one more for the responses after its end.
func courseTable(rows []results.Row) *page.Table {
	t := &page.Table{}
	for some := range slices.Chunk(rows, max(1, (len(rows)+courseRows-2)/courseRows)) {
		var offered, acked, span float64
		for _, r := range some {
			offered += r.Offered * r.DurS
			acked += r.Acked * r.DurS
			span += r.DurS
		}
		row := t.Row()
		row.Right("from", momentText(some[0].TS))
		row.Right("offered msg/s", results.FormatCount(offered/span))
		row.Right("acked msg/s", results.FormatCount(acked/span))
		row.Right("worst p99", usText(slowestRow(some).P99))
	}
	return t
}

// courseChart enlarges the panels of throughput and latency.
func courseChart(res *results.Result, rows []results.Row) page.Chart {
	panels := panelsOf(res, rows, nil)[:2]
	panels[1].y.log = true
	for _, p := range panels {
		p.height = courseHeight
		p.limits = nil
	}
	return page.Chart{Picture: seriesChart(rows, panels, nil, "Throughput and latency over time"), Wide: true}
}

// replays reports whether a cell sends a trace.
func replays(c results.Cell) bool { return c.Extra[factor.Replay] != "" }

// fitSentences answers, for each cell that has searched for the speed of a trace, whether the trace fits.
func (r *Renderer) fitSentences() page.List {
	list := page.List{Mark: "- "}
	for _, v := range r.cells {
		if !replays(v.Cell) || v.objective() == "" || v.Open == nil || v.broken() || v.Open.OnlyInvalid {
			continue
		}
		name := page.UpperFirst(shortName(v.Cell, r.without(results.FactorObjective)))
		list.Items = append(list.Items, sentence{Text: name + ": " + v.fit() + "."})
	}
	return list
}

func (v *cellView) fit() string {
	goal := phrase(results.FactorObjective, v.objective())
	load := v.Open.Counted()[0].Open.Load
	// Round down, so that a speed just below 1 does not read as a fit.
	speedOf := func(perS float64) float64 { return math.Floor(100*load.Speed*perS/load.RatePerS+1e-6) / 100 }
	lowest := math.Inf(1)
	missed := false
	for _, rep := range v.Open.Counted() {
		for _, t := range rep.Loads {
			lowest = min(lowest, t.RatePerS)
			missed = missed || !t.Kept
		}
	}

	speed := speedOf(v.Runs.KeptRate().Median)
	switch {
	case !v.keepsObjective():
		return fmt.Sprintf("the trace does not fit; no speed down to %gx keeps %s", speedOf(lowest), goal)
	case speed < 1:
		return fmt.Sprintf("the trace does not fit; it keeps %s only up to speed %gx", goal, speed)
	case !missed:
		return fmt.Sprintf("the trace fits at least %s times over with %s; it is too short for a higher speed", results.FormatSig3(speed), goal)
	}
	return fmt.Sprintf("the trace fits %s times over; that is the highest speed with %s", results.FormatSig3(speed), goal)
}
