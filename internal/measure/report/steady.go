package report

import (
	"cmp"
	"io"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// steadyPart is a part that was measured while retention ran, in its repetition nearest to the median.
type steadyPart struct {
	name   string
	caveat string
	colour int
	result *results.Result
	rows   []results.Row // of the measured phase
}

func (r *Renderer) steadyParts() (all []steadyPart) {
	for v, s := range r.parts {
		rep := typical(s)
		p := steadyPart{name: v.Name, caveat: r.caveat(v), colour: r.colour(v.Cell), result: rep.Part(s.Part)}
		if p.result.Trend == nil {
			continue
		}
		if len(v.parts()) > 1 {
			p.name += ", " + partWord(s.Part)
		}
		rows, _ := r.partRows(rep, s.Part) // Open has checked the file
		p.rows = filter(rows, func(row results.Row) bool { return row.Phase == results.PhaseMeasure })
		all = append(all, p)
	}
	return all
}

const steadyLead = "Retention ran, and consumers audited every message. The first third of the time against the last."

// steadyBlock says whether throughput and p99 drift while retention runs.
func (r *Renderer) steadyBlock(f page.Form) *page.Block {
	parts := r.steadyParts()
	b := (&page.Block{ID: "steady", Title: "Over time", Lead: steadyLead}).Add(steadyTable(parts))
	if f == page.ForHTML && len(parts) > 0 {
		b.Add(page.Chart{Picture: steadyChart(parts).close(), Wide: true})
	}
	return b
}

func steadyTable(parts []steadyPart) *page.Table {
	t := &page.Table{}
	for _, p := range parts {
		trend := p.result.Trend
		row := t.Row()
		row.Left("setting", p.name)
		row.Right("acked msg/s", results.FormatCount(trend.FirstPerS)+" → "+results.FormatCount(trend.LastPerS))
		row.Right("p99", usText(trend.FirstP99US)+" → "+usText(trend.LastP99US))
		row.Left("change", cmp.Or(trend.Drift(), "none"))
	}
	return t
}

const steadyTitle = "Throughput and p99 over time"

// OverTime writes throughput and p99 of the steady cells as a self-contained SVG image; nothing for a run without any.
func (r *Renderer) OverTime(w io.Writer) error {
	parts := r.steadyParts()
	if len(parts) == 0 {
		return nil
	}
	return steadyChart(parts).writeImage(w)
}

// steadyChart draws a plot for throughput and one for p99, with a line for each part. It adds further pairs of plots until
// each line differs from the others by its system's colour or its dashes.
func steadyChart(parts []steadyPart) *svg {
	elapsed := axis{format: seconds, tight: true}
	var plots []*plot
	lines := map[int]int{} // by colour
	for _, p := range parts {
		rate := series{colour: p.colour, dash: lines[p.colour]}
		tail := rate
		rate.name = joined(", ", p.name, p.caveat)
		rate.points = steps(p.rows, ackedPerS)
		tail.points = steps(p.rows, tailUS)

		i := lines[p.colour] / len(dashes) * 2
		lines[p.colour]++
		if i == len(plots) {
			plots = append(plots,
				&plot{x: elapsed, y: axis{title: "acknowledged msg/s", format: results.FormatCount}, height: 150},
				&plot{x: elapsed, y: axis{title: "p99 latency", format: results.FormatUS, log: true}, height: 150})
		}
		plots[i].lines = append(plots[i].lines, rate)
		plots[i+1].lines = append(plots[i+1].lines, tail)
		if p.result.Part == results.PartClosed {
			plots[i+1].y.title = "p99 (at full speed: of the service time)"
		}
	}
	return drawPlots(newChart(imageWidth, steadyTitle), plots)
}
