package report

import (
	"fmt"
	"html/template"
	"math"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/internal/measure/results"
)

// ninesChart draws percentiles on a nines axis: response as a solid line, service beside it. The gap between them is
// the time that messages waited in the generator. Lines are dotted where fewer than ten samples are above them.
func ninesChart(response, service *hdrhistogram.Histogram, limits []limitMark, open bool) template.HTML {
	if response == nil || response.TotalCount() == 0 {
		return ""
	}
	p := &plot{
		x:      axis{title: "percentile (each step right of p90 is one more nine)", format: ninesLabel, tight: true},
		y:      axis{format: results.FormatUS, log: true},
		height: 250,
		limits: limits,
	}
	name := "service time (closed loop: nothing is due)"
	if open {
		name = "latency, from the due time"
	}
	upper := addNines(p, name, 0, response)
	var lower []point
	// In a closed loop response equals service, so one line is enough.
	if open && service != nil && service.TotalCount() > 0 {
		lower = addNines(p, "service time, from the send", 1, service)
	}

	last := upper[len(upper)-1]
	p.x.ticks = []float64{math.Log10(2)} // the median
	for x := 1.0; x <= max(last.x, 2); x++ {
		p.x.ticks = append(p.x.ticks, x)
	}

	s := newChart(halfWidth, fmt.Sprintf("Latency by percentile, %d samples", response.TotalCount()))
	xs, ys := p.draw(s)
	s.area("gap", place(upper, xs, ys), place(lower, xs, ys))
	label := "max " + results.FormatUS(last.y)
	s.dot("mark1", xs.at(last.x), ys.at(last.y), 3, label)
	s.text("key1", "end", xs.at(last.x)-6, ys.at(last.y)-6, label)
	return s.close()
}

// percentileAt returns the percentile at a position on the nines axis: 90 at 1, 99 at 2, 99.9 at 3.
func percentileAt(x float64) float64 {
	return 100 * (1 - math.Pow(10, -x))
}

func ninesLabel(x float64) string {
	return fmt.Sprintf("p%.10g", percentileAt(x))
}

// addNines samples a histogram evenly on the nines axis up to its maximum, adds that line to p and returns its points.
func addNines(p *plot, name string, colour int, h *hdrhistogram.Histogram) (all []point) {
	const step = 0.04
	end := math.Log10(float64(h.TotalCount()))
	sure := 0 // the last point that has ten samples above it
	for x := 0.0; x < end; x += step {
		if results.SupportsPercentile(percentileAt(x), h.TotalCount()) {
			sure = len(all)
		}
		all = append(all, point{x, float64(h.ValueAtPercentile(percentileAt(x))) / 1000})
	}
	all = append(all, point{max(end, 0.3), float64(h.Max()) / 1000})
	p.lines = append(p.lines,
		series{name: name, colour: colour, points: all[:sure+1]},
		series{colour: colour, dash: dotted, points: all[sure:]})
	return all
}
