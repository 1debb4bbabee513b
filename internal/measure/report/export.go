package report

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// ErrNothingToExport is returned where no measurement of a run has a figure.
var ErrNothingToExport = errors.New("every measurement of the run is broken, not sustained or without samples")

// ExportFormats lists the formats of [Renderer.Export].
func ExportFormats() []string {
	return []string{"csv", "benchstat", "omb", "hgrm", "bencher", "github-action", "github-action-latency", "series"}
}

// Export writes the figures of the run in the format of another tool. Broken measurements are left out, except in CSV,
// which has their grade. omb and hgrm take a run with one setting; [Renderer.OMB] and [Renderer.Hgrm] take any.
func (r *Renderer) Export(w io.Writer, format string) error {
	switch format {
	case "csv":
		return r.exportCSV(w)
	case "series":
		return r.exportSeries(w)
	case "benchstat":
		return r.exportBenchstat(w)
	case "bencher":
		return r.exportBencher(w)
	case "github-action":
		return r.exportGitHubAction(w, false)
	case "github-action-latency":
		return r.exportGitHubAction(w, true)
	case "hgrm":
		all, err := r.Hgrm()
		if err != nil {
			return err
		}
		if len(all) > 1 {
			return fmt.Errorf("the run has %d settings and a file of this format holds one", len(all))
		}
		_, err = io.WriteString(w, all[0].Text)
		return err
	case "omb":
		all, err := r.OMB()
		if err != nil {
			return err
		}
		if len(all) > 1 {
			return fmt.Errorf("the run has %d settings and a file of this format holds one", len(all))
		}
		return writeJSON(w, all[0])
	}
	return fmt.Errorf("%s is unknown: use %s", format, strings.Join(ExportFormats(), ", "))
}

// Spectrum is the latency of a setting at all percentiles, as HdrHistogram's plotter reads it.
type Spectrum struct {
	Name string // of the setting, fit for a file
	Text string
}

// Hgrm returns a spectrum for each setting with usable numbers: the responses of all its repetitions, in milliseconds.
// Where it has a modest producer, they are that producer's.
func (r *Renderer) Hgrm() ([]Spectrum, error) {
	var all []Spectrum
	for _, v := range r.sound() {
		s := v.latencies()
		name := results.HistResponse
		if v.neighbour() != nil {
			name = results.HistNeighbour
		}
		h, err := r.pooled(s, name)
		if err != nil {
			return nil, err
		}
		if h == nil || h.TotalCount() == 0 {
			continue
		}

		const perHalf = 5 // lines for each halving of the distance to 100 %
		const perMS = 1e6 // ns
		var b strings.Builder
		if _, err := h.PercentilesPrint(&b, perHalf, perMS); err != nil {
			return nil, err
		}
		all = append(all, Spectrum{s.ID, b.String()})
	}
	if len(all) == 0 {
		return nil, ErrNothingToExport
	}
	return all, nil
}

// tidy rounds to three decimals, to drop the noise of floating-point arithmetic.
func tidy(v float64) float64 {
	return math.Round(v*1e3) / 1e3
}

func writeJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// exportName names a setting for tools that follow it from run to run: "driver=wire/flush=sync/…".
func exportName(c results.Cell) string {
	var parts []string
	for _, f := range c.Factors() {
		if known := factor.Named(f.Name); f.Level == "" || !known.Always && known.IsDefault(f.Level) {
			continue
		}
		// A slash separates factors and a blank ends the name, so neither may occur in a level.
		words := strings.FieldsFunc(f.Level, func(r rune) bool {
			return r == '/' || r <= ' '
		})
		parts = append(parts, f.Name+"="+strings.Join(words, "_"))
	}
	return strings.Join(parts, "/")
}

// tracked returns the metrics of a cell for tools that follow them from run to run.
func tracked(c results.Cell) (all []results.Metric) {
	names := []string{"tput", "p50", "p99"}
	if c.NeighbourPerS() > 0 {
		names = []string{"tput", results.MetricNeighbourP50, results.MetricNeighbourP99, "neighbour-failed"}
	}
	for _, name := range appendNew(names, c.Metrics()...) {
		all = append(all, metricNamed(name))
	}
	return all
}

// ofFault reports whether a metric is an effect of a fault, which is valid whatever the grade of the load.
func ofFault(metric string) bool {
	return metric == results.MetricOutage || metric == results.MetricLost
}

func isCount(m results.Metric) bool { return m.Unit == "sends" || m.Unit == "messages" }

// nanosIn converts the units of time.
var nanosIn = map[string]float64{"us": 1e3, "s": 1e9}

// inPart returns the part of a metric or, without it, the other one.
func inPart[T any](m results.Metric, closed, open *T) *T {
	if m.Part == results.PartOpen {
		return cmp.Or(open, closed)
	}
	return cmp.Or(closed, open)
}

// eachTracked calls add for each tracked metric that has a usable figure. A count is that of all rounds.
func (r *Renderer) eachTracked(add func(setting string, m results.Metric, e results.Estimate)) {
	usable := r.sound()
	for _, v := range r.cells {
		for _, m := range tracked(v.Cell) {
			if !v.ran() || !slices.Contains(usable, v) && !ofFault(m.Name) || m.Name == results.FactorObjective && v.noKeptRate() != "" {
				continue
			}
			e := inPart(m, v.Closed, v.Open).Estimate(m)
			if isCount(m) && e.N > 0 {
				e = results.EstimateOf([]float64{e.Sum()})
			}
			if e.N > 0 {
				add(exportName(v.Cell), m, e)
			}
		}
	}
}

// benchstatUnit returns the unit of a metric, which is also its name there.
func benchstatUnit(m results.Metric) string {
	switch {
	case m.Name == throughput.Name:
		return m.Unit
	case m.Unit == throughput.Unit:
		return m.Name + "-" + m.Unit
	case nanosIn[m.Unit] > 0:
		return m.Name + "-ns"
	}
	return m.Name
}

// benchstatValues returns the figures of a round: its rate at full speed beside the latencies on a schedule.
func (v *cellView) benchstatValues(rep *results.Rep) (values string) {
	rate := cmp.Or(rep.Closed, rep.Open)
	if rate == nil {
		return ""
	}
	usable := sound(rate) && sound(cmp.Or(rep.Open, rep.Closed)) && rate.RatePerS() > 0
	for _, m := range tracked(v.Cell) {
		counts := usable
		if ofFault(m.Name) {
			counts = v.any().Estimate(m).N > 0 // the trials that came back would flatter the cell
		}
		if value, ok := m.InRound(rep, inPart(m, rep.Closed, rep.Open).Part); ok && counts {
			values += fmt.Sprintf(" %.0f %s", value*cmp.Or(nanosIn[m.Unit], 1), benchstatUnit(m))
		}
	}
	return values
}

// exportBenchstat writes the Go benchmark format, with a line for each round of a setting.
func (r *Renderer) exportBenchstat(w io.Writer) error {
	var head, lines strings.Builder
	if e := r.run.Env; e != nil {
		fmt.Fprintf(&head, "goos: linux\ngoarch: %s\ncpu: %s\n", e.Host.Arch, e.Host.CPUModel)
	}
	better := map[bool]string{false: "higher", true: "lower"}
	for _, v := range r.cells {
		for _, m := range tracked(v.Cell) {
			if unit := "Unit " + benchstatUnit(m) + " better=" + better[m.Lower] + "\n"; !strings.Contains(head.String(), unit) {
				head.WriteString(unit)
			}
		}
		for _, rep := range v.Runs.Reps {
			if values := v.benchstatValues(rep); values != "" {
				fmt.Fprintf(&lines, "BenchmarkSend/%s %d%s\n", exportName(v.Cell), max(1, rep.Parts()[0].Counts.Acked), values)
			}
		}
	}
	if lines.Len() == 0 {
		return ErrNothingToExport
	}
	_, err := io.WriteString(w, head.String()+lines.String())
	return err
}

// bencherMetric is one value of the Bencher Metric Format.
type bencherMetric struct {
	Value float64  `json:"value"`
	Lower *float64 `json:"lower_value,omitempty"`
	Upper *float64 `json:"upper_value,omitempty"`
}

// exportBencher writes the Bencher Metric Format. Throughput and latency are measures that every project there has, in
// operations a second and nanoseconds.
func (r *Renderer) exportBencher(w io.Writer) error {
	names := map[string]string{
		"tput":                     "throughput",
		"p50":                      "latency",
		"p99":                      "latency-p99",
		results.FactorObjective:    "throughput-objective",
		results.MetricNeighbourP50: "neighbour-latency",
		results.MetricNeighbourP99: "neighbour-latency-p99",
	}
	out := map[string]map[string]bencherMetric{}
	r.eachTracked(func(setting string, m results.Metric, e results.Estimate) {
		scale := cmp.Or(nanosIn[m.Unit], 1)
		x := bencherMetric{Value: tidy(e.Median * scale)}
		if lo, hi, ok := spread(e); ok {
			x.Lower = new(tidy(lo * scale))
			x.Upper = new(tidy(hi * scale))
		}
		if out[setting] == nil {
			out[setting] = map[string]bencherMetric{}
		}
		out[setting][cmp.Or(names[m.Name], m.Name)] = x
	})
	if len(out) == 0 {
		return ErrNothingToExport
	}
	return writeJSON(w, out)
}

// exportGitHubAction writes input for github-action-benchmark: rates for customBiggerIsBetter or, with latency,
// percentiles for customSmallerIsBetter.
func (r *Renderer) exportGitHubAction(w io.Writer, latency bool) error {
	type entry struct {
		Name  string  `json:"name"`
		Unit  string  `json:"unit"`
		Value float64 `json:"value"`
		Range string  `json:"range,omitempty"`
		Extra string  `json:"extra,omitempty"`
	}
	var out []entry
	r.eachTracked(func(name string, m results.Metric, e results.Estimate) {
		if m.Lower != latency {
			return
		}
		if m.Name != throughput.Name {
			name += " " + strings.ReplaceAll(m.Name, "-", " ")
		}
		x := entry{
			Name:  name,
			Unit:  m.Unit,
			Value: tidy(e.Median),
		}
		if !isCount(m) {
			x.Extra = count(e.N, "round")
		}
		if lo, hi, ok := spread(e); ok {
			from := results.FormatLike(lo, e.Median)
			to := results.FormatLike(hi, e.Median)
			x.Range = fmt.Sprintf("%s .. %s", from, to)
		}
		out = append(out, x)
	})
	if len(out) == 0 {
		return ErrNothingToExport
	}
	return writeJSON(w, out)
}

// sound returns the cells whose numbers may be used.
func (r *Renderer) sound() []*cellView {
	return filter(r.ran(), func(v *cellView) bool { return v.usable() && v.rate().Median != 0 && v.latencies().Comparable() })
}

// sound reports whether the numbers of one measurement may be used.
func sound(r *results.Result) bool {
	return r.Valid && r.Grade != results.GradeNotSustained
}
