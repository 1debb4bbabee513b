package report

import (
	"cmp"
	"encoding/csv"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// csvFile writes lines that all set the same columns. Those of heads come first, the others in the order in which they are set.
type csvFile struct {
	out    *csv.Writer
	heads  []string
	fields map[string]string // of the current line
	lines  int
}

// text puts an apostrophe before what a spreadsheet would compute. A label can come from somebody else's file.
func (f *csvFile) text(name, field string) {
	if _, err := strconv.ParseFloat(field, 64); err != nil && strings.IndexAny(strings.TrimLeft(field, " \t\r\n"), "=+-@") == 0 {
		field = "'" + field
	}
	if f.lines == 0 && !slices.Contains(f.heads, name) {
		f.heads = append(f.heads, name)
	}
	f.fields[name] = field
}

// number writes a zero only if it was measured: other tools skip an empty field, and count a 0.
func (f *csvFile) number(name string, v float64, measured bool) {
	if v == 0 && !measured {
		f.text(name, "")
		return
	}
	f.text(name, strconv.FormatFloat(v, 'f', -1, 64))
}

func (f *csvFile) counter(name string, v *float64) { f.number(name, *cmp.Or(v, new(0.0)), v != nil) }

// endLine writes the line. The next one begins with the same fields.
func (f *csvFile) endLine() {
	if f.lines == 0 {
		_ = f.out.Write(f.heads) // the writer keeps its error
	}
	f.lines++
	var line []string
	for _, name := range f.heads {
		line = append(line, f.fields[name])
	}
	_ = f.out.Write(line) // likewise
}

// factorNames lists every factor of any cell, since cells may have different ones.
func (r *Renderer) factorNames() (names []string) {
	for _, v := range r.cells {
		for _, f := range v.Cell.Factors() {
			names = appendNew(names, f.Name)
		}
	}
	return names
}

// writeCSV lets write add the lines of each measurement. The columns of first follow those that name the measurement.
func (r *Renderer) writeCSV(w io.Writer, first []string, write func(*csvFile, *results.Rep, *results.Result) error) error {
	factors := r.factorNames()
	f := &csvFile{
		out:    csv.NewWriter(w),
		heads:  slices.Concat([]string{"run", "label", "started"}, factors, []string{"run_of_setting", "loop", "grade"}, first),
		fields: map[string]string{},
	}
	f.text("run", r.run.Manifest.RunID)
	f.text("label", r.run.Manifest.Label)
	for _, v := range r.cells {
		f.number("size_bytes", float64(v.Cell.SizeBytes), false)
		for _, name := range factors {
			f.text(name, v.Cell.Level(name))
			if n, unit := factor.Named(name).Number(v.Cell.Level(name)); unit != "" {
				f.number(name+"_"+unit, n, true)
			}
		}
		for rep, p := range v.Runs.Measurements {
			f.text("started", p.Started.UTC().Format(time.RFC3339))
			f.text("run_of_setting", strconv.Itoa(rep.Block+1))
			f.text("loop", string(p.Part))
			f.text("grade", string(p.Grade))
			if err := write(f, rep, p); err != nil {
				return err
			}
		}
	}
	if f.lines == 0 {
		return f.out.WriteAll([][]string{f.heads})
	}
	f.out.Flush()
	return f.out.Error()
}

// firstColumns returns the columns of version 0.5, which keep their places.
func (r *Renderer) firstColumns() []string {
	names := strings.Fields(`durability_class measured_s offered_per_s acked_per_s consumed_per_s body_bytes_per_s
		p50_us p90_us p99_us p99_9_us max_us e2e_p50_us e2e_p99_us acked failed lost`)
	if slices.ContainsFunc(r.run.Manifest.Cells, results.KeptMetric().Applies) {
		names = append(names, "objective_per_s")
	}
	if r.run.HasNeighbour() {
		names = append(names, "neighbour_p50_us", "neighbour_p99_us", "neighbour_failed")
	}
	return append(names, "syscalls_per_msg", "syncs_per_msg", "disk_flushes_per_msg", "disk_bytes_per_msg")
}

// exportCSV writes a line for each measurement, with every metric.
func (r *Renderer) exportCSV(w io.Writer) error {
	digit := map[bool]string{false: "0", true: "1"}
	return r.writeCSV(w, r.firstColumns(), func(f *csvFile, rep *results.Rep, p *results.Result) error {
		timed := p.MeasuredS > 0
		f.text("durability_class", string(p.Class))
		f.number("measured_s", p.MeasuredS, false)
		f.number("offered_per_s", p.Throughput.OfferedPerS, timed && p.Part == results.PartOpen)
		f.number("offered_speed", p.Load.Speed, false)
		f.number("acked", float64(p.Counts.Acked), timed)

		s := r.sum.Find(rep.Cell.ID(), p.Part)
		f.text("ranked", digit[s.Ranked()])
		f.text("not_ranked", s.Unranked)
		if !s.Comparable() {
			f.text("not_ranked", string(s.Grade))
		}
		f.number("fault_acked", float64(cmp.Or(p.Fault, &results.Fault{}).Acked), false)
		f.text("recovered", "")
		if p.Fault != nil {
			f.text("recovered", digit[p.Fault.OutageS != nil])
		}

		for _, m := range results.Metrics() {
			v, ok := m.Measure(p)
			f.number(m.Column, v, ok && m.Applies(rep.Cell))
		}
		f.endLine()
		return nil
	})
}

// exportSeries writes a line for each interval of each measurement.
func (r *Renderer) exportSeries(w io.Writer) error {
	return r.writeCSV(w, []string{"phase", "t_s", "dur_s"}, func(f *csvFile, rep *results.Rep, p *results.Result) error {
		rows, err := r.partRows(rep, p.Part)
		for _, row := range rows {
			f.text("phase", row.Phase)
			f.number("t_s", row.TS, true)
			f.number("dur_s", row.DurS, true)
			f.number("offered_per_s", row.Offered, p.Part == results.PartOpen)
			f.number("acked_per_s", row.Acked, true)
			f.number("consumed_per_s", row.Consumed, rep.Cell.Consumers > 0)
			f.number("failed", float64(row.Errors), true)
			f.number("outstanding", float64(row.Backlog), true)
			f.number("p50_us", row.P50, false)
			f.number("p99_us", row.P99, false)
			f.number("max_us", row.Max, false)
			f.number("service_p99_us", row.ServiceP99, false)
			f.number("cpu_cores", row.CPU, false)
			f.number("client_rss_bytes", float64(row.RSSBytes), false)
			f.counter("syncs_per_s", row.Flushes)
			f.counter("disk_flushes_per_s", row.DevFlushes)
			f.counter("disk_write_bytes_per_s", row.DevWrite)
			f.counter("disk_read_bytes_per_s", row.DevRead)
			f.endLine()
		}
		return err
	})
}
