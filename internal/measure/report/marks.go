package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/results"
)

// Marks follow a figure that needs a footnote.
const (
	markFall  = "↓"
	markFloor = "†"
	markSteal = "‡"
)

// nearFloor is the factor within which a figure is near that of a server that does nothing.
const nearFloor = 1.5

// floorsOf returns the measurements of a cell's load on such a server.
func floorsOf(m *results.Manifest, id string) []results.Floor {
	return filter(m.Floors, func(f results.Floor) bool { return slices.Contains(f.Cells, id) })
}

// medianOf returns the median of a figure; 0 without an item.
func medianOf[T any](items []T, figure func(T) float64) float64 {
	return estimateOf(items, figure).Median
}

// estimateOf condenses the figures that were measured, which are those above 0.
func estimateOf[T any](items []T, figure func(T) float64) results.Estimate {
	var values []float64
	for _, item := range items {
		if v := figure(item); v > 0 {
			values = append(values, v)
		}
	}
	return results.EstimateOf(values)
}

// ceiling returns the throughput of the cell's load on a server that does nothing; 0 if it was not measured.
func (v *cellView) ceiling() float64 {
	closed := filter(v.floors, func(f results.Floor) bool { return f.Part == results.PartClosed && v.Closed != nil })
	return medianOf(closed, func(f results.Floor) float64 { return f.AckedPerS })
}

// percentile is one of the two latencies that every cell shows.
type percentile struct {
	name string
	of   func(results.Latency) float64
}

var (
	p50Latency = percentile{"p50", func(l results.Latency) float64 { return l.P50 }}
	p99Latency = percentile{"p99", func(l results.Latency) float64 { return l.P99 }}
)

// floor returns a latency of such a server at the load of the open part; 0 if it was not measured.
func (v *cellView) floor(p percentile) float64 {
	same := filter(v.floors, func(f results.Floor) bool {
		return f.Part == results.PartOpen && v.Open != nil && math.Abs(f.OfferedPerS/v.offered()-1) < 0.25
	})
	return medianOf(same, func(f results.Floor) float64 { return p.of(f.Latency) })
}

func (v *cellView) latency(p percentile) float64 {
	if p.name == p50Latency.name {
		return v.latencies().P50.Median
	}
	return v.p99().Median
}

// rateMarks returns the marks of the cell's throughput.
func (v *cellView) rateMarks() (marks string) {
	if v.any().Fall() > 0 {
		marks += markFall
	}
	if most := v.ceiling(); most > 0 && nearFloor*v.rate().Median > most {
		marks += markFloor
	}
	return marks
}

// latencyMarks returns the marks of a latency. Stalls hit the tail, so only that gets the mark of steal time.
func (v *cellView) latencyMarks(p percentile) (marks string) {
	us := v.latency(p)
	if us > 0 && us < nearFloor*v.floor(p) {
		marks += markFloor
	}
	if us > 0 && p.name == p99Latency.name && v.latencies().Steal() > 0 {
		marks += markSteal
	}
	return marks
}

// rateText prints the throughput with its marks.
func (v *cellView) rateText() string { return taken(v.any()) + v.rateMarks() }

// latencyText prints a latency with its marks.
func (v *cellView) latencyText(p percentile) string { return usText(v.latency(p)) + v.latencyMarks(p) }

// faultless returns the cells that ran, less those with a fault if others show their speed.
func (r *Renderer) faultless() []*cellView {
	if d := r.durability(); d != nil {
		return d.ran()
	}
	return r.ran()
}

// footnotes explains the marks that the figures have.
func (r *Renderer) footnotes() (said []sentence) {
	var marks string
	var falls []string
	var steal float64
	for _, v := range r.faultless() {
		marks += v.rateMarks() + v.latencyMarks(p50Latency) + v.latencyMarks(p99Latency)
		steal = max(steal, v.latencies().Steal())
		if fall := v.any().Fall(); fall > 0 {
			name := v.nameBy(filter(r.varying, func(f string) bool { return slices.Contains(ofSystems, f) }))
			falls = appendNew(falls, fmt.Sprintf("%s by %s", name, results.FormatPercent(fall)))
		}
	}
	if len(falls) > 0 {
		said = append(said, trouble(nil, "%s Throughput fell within a round, so it may not last: %s.", markFall, strings.Join(falls, "; ")))
	}
	if strings.Contains(marks, markFloor) {
		said = append(said, trouble(nil, "%s Near the floor: mostly the cost of the load generator and the machine.", markFloor))
	}
	if strings.Contains(marks, markSteal) {
		said = append(said, trouble(nil, "%s Steal time raises this latency: the hypervisor took up to %s of the CPU.", markSteal, results.FormatPercent(steal)))
	}
	return said
}

// floorText prints the figures of a server that does nothing, as ranges if the cells have several loads; "" without any.
func floorText(cells []*cellView) string {
	text := func(layout string, figure func(*cellView) float64, format func(float64) string) string {
		if values := estimateOf(cells, figure).Values; len(values) > 0 {
			return fmt.Sprintf(layout, rangeText(values, format))
		}
		return ""
	}
	figures := joined(", ",
		text("%s msg/s", (*cellView).ceiling, results.FormatCount),
		text("p50 %s", func(v *cellView) float64 { return v.floor(p50Latency) }, usText),
		text("p99 %s", func(v *cellView) float64 { return v.floor(p99Latency) }, usText))
	if figures == "" {
		return ""
	}
	return figures + " on a server that does nothing"
}

// floorLine is the sentence on the floor below a table; "" without one.
func (r *Renderer) floorLine() string {
	if text := floorText(r.ran()); text != "" {
		return "Floor: " + text + "."
	}
	return ""
}
