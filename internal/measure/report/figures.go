package report

import (
	"cmp"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// usText prints a latency, or "–" where there is none, as for a load that was not taken.
func usText(us float64) string {
	if us == 0 {
		return "–"
	}
	return results.FormatUS(us)
}

// medianText prints the median of a metric, or "n/a".
func medianText(s *results.CellSummary, metric string) string {
	m := metricNamed(metric)
	if e := s.Estimate(m); e.N > 0 {
		return m.Format(e.Median)
	}
	return "n/a"
}

func bytesText(n int64) string {
	return results.FormatBytes(float64(n))
}

func secondsText(s float64) string {
	return results.FormatSig3(s) + " s"
}

func orDash(s string) string {
	return cmp.Or(s, "–")
}

// taken prints a rate, and beside it the offered one where that is more: "10 of 50 k".
func taken(s *results.CellSummary) string {
	got := results.FormatCount(s.Rate.Median)
	switch {
	case s.Acked.Median == 0 && s.Part == results.PartClosed:
		return "no response"
	case s.Part == results.PartClosed && s.Grade == results.GradeNotSustained:
		return got + " of " + results.FormatCount(s.Acked.Median) // consumers, of producers
	case s.Part == results.PartOpen && s.Rate.Median < 0.99*s.Offered:
		return got + " of " + results.FormatCount(s.Offered)
	}
	return got
}

// marked returns a figure of the cell, with a mark if it must not be used.
func (v *cellView) marked(figure string) string {
	if v.broken() {
		return figure + " BROKEN"
	}
	return figure
}

// takenRate is like [taken], with the unit.
func takenRate(s *results.CellSummary) string {
	text := taken(s)
	if text == "no response" {
		return text
	}
	return text + " msg/s"
}

// unsustained returns the part of a cell whose load was not taken, nil if there is none.
func (v *cellView) unsustained() *results.CellSummary {
	return find(v.parts(), func(s *results.CellSummary) bool { return s.Grade == results.GradeNotSustained })
}

// usable reports whether the rate of a cell may be set against others.
func (v *cellView) usable() bool {
	return v.any().Comparable()
}

// median returns the p50 of a cell in a grid; "" if it has none.
func (v *cellView) median() string {
	if v.unsustained() != nil {
		return ""
	}
	if n := v.neighbour(); n != nil {
		return "modest p50 " + usText(n.P50.Median)
	}
	return "p50 " + v.latencyText(p50Latency)
}

// tail returns the p99 of a cell in a grid, or the reason why it has none.
func (v *cellView) tail() string {
	if v.unsustained() != nil {
		return "not sustained"
	}
	if n := v.neighbour(); n != nil {
		return "modest p99 " + usText(n.P99.Median) + v.latencyMarks(p99Latency)
	}
	return "p99 " + v.latencyText(p99Latency)
}

// notSustained names the settings whose load was not taken, with the cause.
func (r *Renderer) notSustained() (said []sentence) {
	for _, v := range r.cells {
		if s := v.unsustained(); s != nil {
			said = append(said, trouble(v, "%s, %s: not sustained: %s.", page.UpperFirst(v.Name), partWord(s.Part), s.NotTaken()))
		}
	}
	return said
}
