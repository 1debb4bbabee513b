package report

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/factor"
	"rmq/results"
)

// ErrNothingToExport is returned where no measurement of a run has a figure.
var ErrNothingToExport = errors.New("every measurement of the run is broken, not sustained or without samples")

// ExportFormats lists the formats of [Renderer.Export].
func ExportFormats() []string {
	return []string{"csv", "benchstat", "omb", "hgrm", "bencher", "github-action", "github-action-latency"}
}

// Export writes the figures of the run in the format of another tool. Broken measurements are left out, except in CSV,
// which has their grade. omb and hgrm take a run with one setting; [Renderer.OMB] and [Renderer.Hgrm] take any.
func (r *Renderer) Export(w io.Writer, format string) error {
	switch format {
	case "csv":
		return r.exportCSV(w)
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
		s := v.any()
		if v.Open != nil {
			s = v.Open
		}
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

// exportCSV writes a line for each measurement.
func (r *Renderer) exportCSV(w io.Writer) error {
	// Cells may have different extra factors, so there is a column for every factor of any cell.
	var factors []string
	for _, v := range r.cells {
		for _, f := range v.Cell.Factors() {
			if !slices.Contains(factors, f.Name) {
				factors = append(factors, f.Name)
			}
		}
	}

	out := csv.NewWriter(w)
	heads := slices.Concat([]string{"run", "label", "started"}, factors, []string{
		"run_of_setting", "loop", "grade", "durability_class", "measured_s",
		"offered_per_s", "acked_per_s", "consumed_per_s", "body_bytes_per_s",
		"p50_us", "p90_us", "p99_us", "p99_9_us", "max_us",
		"e2e_p50_us", "e2e_p99_us",
		"acked", "failed", "lost",
	})
	searched := slices.ContainsFunc(r.cells, func(v *cellView) bool { return v.Cell.Extra[results.FactorObjective] != "" })
	if searched {
		heads = append(heads, "objective_per_s")
	}
	neighbours := r.run.HasNeighbour()
	if neighbours {
		heads = append(heads, "neighbour_p50_us", "neighbour_p99_us", "neighbour_failed")
	}
	heads = append(heads, "syscalls_per_msg", "syncs_per_msg", "disk_flushes_per_msg", "disk_bytes_per_msg")
	rows := [][]string{heads}

	for _, v := range r.cells {
		for _, rep := range v.Runs.Reps {
			for _, p := range rep.Parts() {
				started := p.Started.UTC().Format("2006-01-02T15:04:05Z")
				row := []string{r.run.Manifest.RunID, r.run.Manifest.Label, started}
				for _, f := range factors {
					row = append(row, v.Cell.Level(f))
				}

				open := p.Part == results.PartOpen
				t := p.Throughput
				l := p.Latency.Response
				e2e := results.Latency{}
				lost := ""
				if p.Latency.EndToEnd != nil {
					e2e = *p.Latency.EndToEnd
				}
				if p.Verify != nil {
					lost = strconv.FormatInt(p.Verify.Lost, 10)
				}

				// In the order of the heads above.
				row = append(row,
					strconv.Itoa(rep.Block+1), string(p.Part), string(p.Grade), string(p.Class), csvField(p.MeasuredS, true),
					csvField(t.OfferedPerS, open), csvField(t.AckedPerS, true), csvField(t.ConsumedPerS, v.Cell.Consumers > 0), csvField(t.BodyBytesPerS, true),
					csvField(l.P50, l.N > 0), csvField(l.P90, l.N > 0), csvField(l.P99, l.N > 0),
					csvField(l.P999, results.SupportsPercentile(99.9, l.N)), csvField(l.Max, l.N > 0),
					csvField(e2e.P50, e2e.N > 0), csvField(e2e.P99, e2e.N > 0),
					strconv.FormatInt(p.Counts.Acked, 10), strconv.FormatInt(p.Counts.FailedTotal(), 10), lost,
				)
				if searched {
					row = append(row, csvField(p.KeptPerS, open && v.Cell.Extra[results.FactorObjective] != ""))
				}
				if n := p.Neighbour; n != nil {
					row = append(row, csvField(n.Latency.P50, n.Latency.N > 0), csvField(n.Latency.P99, n.Latency.N > 0), strconv.FormatInt(n.Failed(), 10))
				} else if neighbours {
					row = append(row, "", "", "")
				}
				rows = append(rows, append(row, csvCounts(p.PerMessage())...))
			}
		}
	}
	return out.WriteAll(rows)
}

// csvField writes a zero only if it was measured: other tools skip an empty field, and count a 0.
func csvField(v float64, measured bool) string {
	if v == 0 && !measured {
		return ""
	}
	return strconv.FormatFloat(v, 'f', -1, 64)
}

func csvCounts(p results.PerMessage) (fields []string) {
	for _, v := range []*float64{p.Syscalls, p.Syncs, p.DiskFlushes, p.DiskBytes} {
		fields = append(fields, csvField(*cmp.Or(v, new(0.0)), v != nil))
	}
	return fields
}

// exportBenchstat writes the Go benchmark format: a line for each run of a setting, its rate at full speed beside the
// latencies on a schedule.
func (r *Renderer) exportBenchstat(w io.Writer) error {
	var b strings.Builder
	if e := r.run.Env; e != nil {
		fmt.Fprintf(&b, "goos: linux\ngoarch: %s\ncpu: %s\n", e.Host.Arch, e.Host.CPUModel)
	}
	b.WriteString("Unit msg/s better=higher\nUnit p50-ns better=lower\nUnit p99-ns better=lower\n")
	if len(r.objectives()) > 0 {
		b.WriteString("Unit objective-msg/s better=higher\n")
	}
	if r.run.HasNeighbour() {
		b.WriteString("Unit neighbour-p50-ns better=lower\nUnit neighbour-p99-ns better=lower\nUnit neighbour-failed better=lower\n")
	}

	lines := 0
	for _, v := range r.cells {
		for _, rep := range v.Runs.Reps {
			rate := cmp.Or(rep.Closed, rep.Open)
			lat := cmp.Or(rep.Open, rep.Closed)
			if rate == nil || !sound(rate) || !sound(lat) || rate.RatePerS() == 0 {
				continue
			}
			lines++
			fmt.Fprintf(&b, "BenchmarkSend/%s %d %.0f msg/s", exportName(v.Cell), max(1, rate.Counts.Acked), rate.RatePerS())
			if n := rate.Neighbour; n != nil {
				if l := n.Latency; l.N > 0 {
					fmt.Fprintf(&b, " %.0f neighbour-p50-ns %.0f neighbour-p99-ns", l.P50*1e3, l.P99*1e3)
				}
				fmt.Fprintf(&b, " %d neighbour-failed", n.Failed())
			} else if l := lat.Latency.Response; l.N > 0 {
				fmt.Fprintf(&b, " %.0f p50-ns %.0f p99-ns", l.P50*1e3, l.P99*1e3)
			}
			if v.objective() != "" && rep.Open != nil {
				fmt.Fprintf(&b, " %.0f objective-msg/s", rep.Open.KeptPerS)
			}
			b.WriteString("\n")
		}
	}
	if lines == 0 {
		return ErrNothingToExport
	}
	_, err := io.WriteString(w, b.String())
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
	metric := func(e results.Estimate, scale float64) bencherMetric {
		m := bencherMetric{Value: tidy(e.Median * scale)}
		if lo, hi, ok := spread(e); ok {
			m.Lower = results.Ptr(tidy(lo * scale))
			m.Upper = results.Ptr(tidy(hi * scale))
		}
		return m
	}

	out := map[string]map[string]bencherMetric{}
	for _, v := range r.sound() {
		measures := map[string]bencherMetric{"throughput": metric(v.rate(), 1)}
		if n := v.neighbour(); n != nil {
			measures["neighbour-failed"] = bencherMetric{Value: float64(n.Failed)}
			if n.P99.N > 0 {
				measures["neighbour-latency"] = metric(n.P50, 1e3)
				measures["neighbour-latency-p99"] = metric(n.P99, 1e3)
			}
		} else if v.p99().N > 0 {
			measures["latency"] = metric(v.p50(), 1e3)
			measures["latency-p99"] = metric(v.p99(), 1e3)
		}
		if v.objective() != "" && v.noKeptRate() == "" {
			measures["throughput-objective"] = metric(v.Runs.KeptRate(), 1)
		}
		out[exportName(v.Cell)] = measures
	}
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
	add := func(v *cellView, what, unit string, e results.Estimate) {
		if e.N == 0 {
			return
		}
		x := entry{
			Name:  exportName(v.Cell) + what,
			Unit:  unit,
			Value: tidy(e.Median),
			Extra: count(e.N, "round"),
		}
		if lo, hi, ok := spread(e); ok {
			from := results.FormatLike(lo, e.Median)
			to := results.FormatLike(hi, e.Median)
			x.Range = fmt.Sprintf("%s .. %s", from, to)
		}
		out = append(out, x)
	}

	for _, v := range r.sound() {
		switch n := v.neighbour(); {
		case latency && n != nil:
			add(v, " neighbour p50", "us", n.P50)
			add(v, " neighbour p99", "us", n.P99)
			out = append(out, entry{Name: exportName(v.Cell) + " neighbour failed", Unit: "sends", Value: float64(n.Failed)})
		case latency:
			add(v, " p50", "us", v.p50())
			add(v, " p99", "us", v.p99())
		default:
			add(v, "", "msg/s", v.rate())
			if v.objective() != "" && v.noKeptRate() == "" {
				add(v, " objective", "msg/s", v.Runs.KeptRate())
			}
		}
	}
	if len(out) == 0 {
		return ErrNothingToExport
	}
	return writeJSON(w, out)
}

// sound returns the cells whose numbers may be used.
func (r *Renderer) sound() (cells []*cellView) {
	for _, v := range r.cells {
		if !v.ran() || !v.usable() || v.rate().Median == 0 {
			continue
		}
		if v.Open == nil || v.Open.Comparable() {
			cells = append(cells, v)
		}
	}
	return cells
}

// sound reports whether the numbers of one measurement may be used.
func sound(r *results.Result) bool {
	return r.Valid && r.Grade != results.GradeNotSustained
}

// p50 returns the median latency of the open part or, without one, of the closed part.
func (v *cellView) p50() results.Estimate {
	if v.Open != nil {
		return v.Open.P50
	}
	return v.Closed.P50
}
