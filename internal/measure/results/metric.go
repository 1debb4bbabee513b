package results

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Metric is a number that a measurement can have. Comparisons, verdicts, reports and exports read it from [Metrics].
type Metric struct {
	Name  string `json:"name"` // as flags spell it
	Part  Part   `json:"part"` // in which cells are compared; "": at full speed, or else at their rate
	Lower bool   `json:"lower_is_better"`
	Label string `json:"label"`
	Unit  string `json:"unit"`
	// Column is its heading in the CSV export.
	Column string `json:"-"`

	pick  func(*Result) float64 // in Unit, or unmeasured
	needs func(Cell) bool       // nil: any cell can have it
	flaw  *flaw
	// ofTrial makes broken rounds count too: a loss breaks its round, and would otherwise never be seen.
	ofTrial bool
}

// flaw is an outcome of a round that rules a comparison out, because the other rounds would flatter the cell.
type flaw struct {
	word string // in place of a verdict
	why  string // continues "has rounds in which"
	in   func(*Result) bool
}

// Metrics lists the metrics that [ParseMetrics] accepts.
func Metrics() []Metric { return slices.Clone(metrics) }

// MetricByName finds a metric. The error lists the names.
func MetricByName(name string) (Metric, error) {
	if m := metricNamed(name); m.pick != nil {
		return m, nil
	}
	var names []string
	for _, m := range metrics {
		names = append(names, m.Name)
	}
	return Metric{}, fmt.Errorf("metric %q: want one of %s", name, strings.Join(names, ", "))
}

func metricNamed(name string) Metric {
	for _, m := range metrics {
		if m.Name == name || m.Name == "tput" && name == metricThroughput {
			return m
		}
	}
	return Metric{}
}

// ParseMetrics reads a comma-separated list of names.
func ParseMetrics(list string) ([]Metric, error) {
	var ms []Metric
	for _, n := range strings.Split(list, ",") {
		m, err := MetricByName(strings.TrimSpace(n))
		if err != nil {
			return nil, err
		}
		ms = append(ms, m)
	}
	return ms, nil
}

// Title names the metric for a reader. Label keeps the word "response", which JSON has for latency.
func (m Metric) Title() string { return strings.Replace(m.Label, "response p", "latency p", 1) }

// Applies reports whether a cell can have the metric: one without consumers has no latency to them.
func (m Metric) Applies(c Cell) bool { return m.needs == nil || m.needs(c) }

// Measure returns the metric of a result in its own unit; false if it was not measured.
func (m Metric) Measure(r *Result) (v float64, ok bool) {
	v = m.pick(r)
	return finite(v), finite(v) == v
}

// Value is the metric of a result in its own unit, 0 where the sample does not support it.
func (m Metric) Value(r *Result) float64 { return finite(m.pick(r)) }

// InRound measures one part of a round. A fault strikes both parts, and the worse of the two trials counts.
func (m Metric) InRound(rep *Rep, p Part) (v float64, ok bool) {
	for _, r := range m.partsOf(rep, p) {
		if own, measured := m.Measure(r); measured && (!ok || own > v) {
			v, ok = own, true
		}
	}
	return v, ok
}

func (m Metric) partsOf(rep *Rep, p Part) []*Result {
	if m.ofTrial {
		return rep.Parts()
	}
	return []*Result{rep.Part(p)}
}

// Format prints a value: a time or a size with its unit, any other as a number.
func (m Metric) Format(v float64) string {
	if m.Unit == "us" || m.Unit == "s" || m.Unit == "B" {
		return FormatIn(v, m.Unit)
	}
	if 0 < v && v < 0.001 { // without an exponent
		return strconv.FormatFloat(v, 'f', 2-int(math.Floor(math.Log10(v))), 64)
	}
	return FormatCount(v)
}

// Of returns the part of a cell in which the metric is compared, or nil.
func (s *Summary) Of(id string, m Metric) *CellSummary {
	if m.Part == "" {
		return cmp.Or(s.Find(id, PartClosed), s.Find(id, PartOpen))
	}
	return s.Find(id, m.Part)
}

// having lists the parts that can be compared in a metric.
func (s *Summary) having(m Metric) []*CellSummary {
	return slices.DeleteFunc(slices.Clone(s.Cells), func(c *CellSummary) bool { return !m.Applies(c.Cell) || s.Of(c.ID, m) != c })
}

// Estimate returns a metric over the rounds that have measured it. An outage or a loss has no estimate, with an N of 0,
// if any trial did not come back or could not be read.
func (s *CellSummary) Estimate(m Metric) Estimate {
	if !m.Applies(s.Cell) || m.ofTrial && s.flawed(m) {
		return Estimate{}
	}
	return EstimateOf(s.values(m))
}

// rounds returns those that count for a metric.
func (s *CellSummary) rounds(m Metric) []*Rep {
	if m.ofTrial {
		return s.all
	}
	return s.counted
}

func (s *CellSummary) values(m Metric) (xs []float64) {
	for _, rep := range s.rounds(m) {
		if v, ok := m.InRound(rep, s.Part); ok {
			xs = append(xs, v)
		}
	}
	return xs
}

// median returns the median over the counted rounds that have a value; 0 if none has.
func (s *CellSummary) median(pick func(*Result) float64) float64 {
	return finite(Median(s.values(Metric{pick: pick})))
}

// medianOf returns the median of a metric, times a scale; nil if no round has measured it.
func (s *CellSummary) medianOf(name string, scale float64) *float64 {
	return optional(scale * Median(s.values(metricNamed(name))))
}

// mean is shown for figures of which some are 0. Their median would hide a loss in one round of three.
func (s *CellSummary) mean(m Metric) float64 {
	e := s.Estimate(m)
	return finite(e.Sum() / float64(e.N))
}

func (s *CellSummary) flawed(m Metric) bool {
	return m.flaw != nil && slices.ContainsFunc(s.rounds(m), func(r *Rep) bool { return slices.ContainsFunc(m.partsOf(r, s.Part), m.flaw.in) })
}

// lacks returns why the cell cannot be compared in a metric, as a word and as a sentence about side; "" if it can.
func (s *CellSummary) lacks(m Metric, side string) (word, why string) {
	switch {
	case s.OnlyInvalid && !m.ofTrial:
		return string(GradeBroken), "no valid round in " + side + ": " + gateNames(s.Failed)
	// A side that rejects messages can be quick with the rest. Its throughput is valid, if it has any.
	case !s.Comparable() && !m.ofTrial && (m.Lower || s.median(m.pick) == 0):
		return string(GradeNotSustained), side + " did not take the load: " + s.NotTaken()
	case s.flawed(m):
		return m.flaw.word, side + " has rounds in which " + m.flaw.why
	}
	return "", ""
}

// figures returns the logarithm of a metric in each round that counts; nil if the cell cannot be compared in it.
// A cost or a loss of 0 is the best figure there is, with a logarithm of -Inf.
func (s *CellSummary) figures(m Metric) byBlock {
	if word, _ := s.lacks(m, ""); word != "" {
		return nil
	}
	logs := byBlock{}
	for _, rep := range s.rounds(m) {
		if v, ok := m.InRound(rep, s.Part); ok && (v > 0 || m.Lower) {
			logs[rep.Block] = math.Log(max(0, v))
		}
	}
	return logs
}
