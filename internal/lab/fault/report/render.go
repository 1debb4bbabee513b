package main

import (
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/template"

	"rmq/internal/lab/fault"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

//go:embed faults.tmpl
var prose string

// render returns the report as Markdown. Cells without a result are shown as not run.
func render(s *fault.Results) (string, error) {
	t := template.New("faults").Funcs(template.FuncMap{
		"join":      strings.Join,
		"oneLine":   fault.OneLine,
		"thousands": fault.Thousands,
		"minutes":   minutes,
		"open":      open,
		"total":     total,
		"matrix":    matrix,
		"required":  required,
		"failures":  failures,
		"notes":     notes,
		"soaks":     soaks,
		"outcomes":  outcomes,
		"pops":      pops,
		"builds":    builds,
	})
	var b strings.Builder
	err := template.Must(t.Parse(prose)).Execute(&b, s)
	return b.String(), err
}

// open counts the failures of all suites that are not fixed.
func open(s *fault.Results) (n int) {
	for _, r := range s.All {
		n += len(r.Red)
	}
	if s.Sweep != nil {
		n += len(s.Sweep.Red)
	}
	for i := range s.Pop {
		if s.Pop[i].Red() {
			n++
		}
	}
	if s.Explorer != nil {
		n += len(s.Explorer.Red)
	}
	return n
}

// builds returns the line that names the builds behind a table.
func builds(all []string) string {
	all = slices.Compact(slices.Sorted(slices.Values(all)))
	if len(all) == 0 || all[0] == "" {
		return "Build: not recorded for all runs."
	}
	return "Build: " + strings.Join(all, "; ") + "."
}

// recoverySection is the generated section of docs/reference/costs.md that takes the text of [renderRecovery].
const recoverySection = "recovery"

// renderRecovery is a Markdown table of the times that a raft group takes to resume after faults. It leaves out the
// producers' wait for a killed leader, which rmqbench failover measures under a realistic load.
func renderRecovery(s *fault.Results) string {
	t := page.Rows{{"fault", "until the next ack of", "ms: median, maximum", "faults"}}
	var from []string
	for _, id := range []string{"F04", "F05", "F41"} {
		var times []float64
		for _, mode := range []string{"rA", "rS"} {
			if r := s.Of(id, mode); r != nil {
				times = append(times, r.Sum.RTO...)
				from = append(from, r.Env.Commit)
			}
		}
		t.Add(fault.Row(id).Fault, "a producer", medianMax(times), len(times))
	}
	for i := range s.Pop {
		if r := &s.Pop[i]; strings.Contains(r.Fault, "raft group") {
			t.Add(r.Fault, "a gRPC consumer", medianMax(r.Waits), len(r.Waits))
			from = append(from, r.Build)
		}
	}
	return t.String() + "\n\n" + builds(from)
}

// matrix has a row for each fault and a column for each mode.
func matrix(s *fault.Results) page.Rows {
	t := page.Rows{append([]string{"cell", "fault"}, fault.Modes...)}
	for i := range fault.Matrix {
		row := &fault.Matrix[i]
		cells := []string{row.ID, row.Fault}
		for _, mode := range fault.Modes {
			cells = append(cells, square(row.Promise(mode), s.Of(row.ID, mode)))
		}
		t = append(t, cells)
	}
	return t
}

// required lists what cells demand beside their guarantee.
func required() page.Rows {
	t := page.Rows{{"cell", "also required"}}
	for i := range fault.Matrix {
		if row := &fault.Matrix[i]; row.Also != "" {
			t.Add(row.ID, row.Also)
		}
	}
	return t
}

// square returns the text of one square of the matrix.
func square(p fault.Promise, r *fault.Result) string {
	text := strings.Replace(string(p), "0", "all", 1)
	switch {
	case p == fault.NoCell:
		return "-"
	case r == nil:
		return text + ": not run"
	case r.Sum.Lost > 0:
		text += fmt.Sprintf(": lost %d of %s", r.Sum.Lost, fault.Thousands(r.Sum.Acked))
	}
	if len(r.Red) > 0 {
		return "**RED** " + text
	}
	return text
}

// total returns the sums of the matrix, and the environments of its runs.
func total(cells []*fault.Result) string {
	var sum fault.Run
	var runs, red int
	lost := int64(0)
	var envs, from []string
	for _, r := range cells {
		if r.Cell == fault.Soak {
			continue
		}
		from = append(from, r.Env.Commit)
		runs += r.Runs
		sum.Add(&r.Sum)
		row := fault.Row(r.Cell)
		mayLose := row != nil && (row.Promise(r.Mode) == fault.LossW || row.Promise(r.Mode) == fault.LossL)
		if !mayLose {
			lost += r.Sum.Lost
		}
		red += len(r.Red)
		e := r.Env
		env := fmt.Sprintf("%s, Linux %s, %d CPUs, %s", e.Go, e.Kernel, e.CPUs, e.FileSystem)
		if r.Runs > 0 && !slices.Contains(envs, env) {
			envs = append(envs, env)
		}
	}

	slices.Sort(envs)
	return fmt.Sprintf("%d runs, %d faults, %s acknowledged messages, %d lost where none may be, %d failed; "+
		"%d logs of replicas compared.\nMeasured with %s.\n%s",
		runs, sum.Strikes, fault.Thousands(sum.Acked), lost, red, sum.Replicas, strings.Join(envs, "; "), builds(from))
}

// failures lists the runs that broke a guarantee, each with the key that repeats it.
func failures(cells []*fault.Result) (all []string) {
	for _, r := range cells {
		for _, text := range r.Red {
			all = append(all, r.Cell+" "+r.Mode+": "+text)
		}
	}
	return all
}

// notes returns, once for each fault, how long it lasts and the remarks of its runs.
func notes(cells []*fault.Result) map[string][]string {
	all := map[string][]string{}
	for i := range fault.Matrix {
		if row := &fault.Matrix[i]; row.Play.Scale != "" {
			all[row.ID] = []string{row.Play.Scale}
		}
	}
	for _, r := range cells {
		for _, n := range r.Sum.Notes {
			if !slices.Contains(all[r.Cell], n) {
				all[r.Cell] = append(all[r.Cell], n)
			}
		}
	}
	return all
}

// soaks returns the sums and the tables of the soak runs; "" without any.
func soaks(s *fault.Results) string {
	t := page.Rows{{"mode", "clusters", "minutes", "faults", "acked", "lost", "lost within what the mode allows", "logs compared"}}
	var all fault.Run
	var from []string
	clusters := 0
	for _, mode := range fault.Modes {
		r := s.Of(fault.Soak, mode)
		if r == nil {
			t.Add(mode, "not run", "-", "-", "-", "-", "-", "-")
			continue
		}
		x := &r.Sum
		struck := 0
		for _, n := range x.Faults {
			struck += n
		}
		t.Add(mode, r.Runs, minutes(x.Seconds), struck, fault.Thousands(x.Acked), x.Lost, fault.Thousands(x.Allowed), x.Replicas)
		clusters += r.Runs
		all.Add(x)
		from = append(from, r.Env.Commit)
	}
	if clusters == 0 {
		return ""
	}
	return fmt.Sprintf("%d clusters, %s minutes, %s messages acknowledged, %d lost where none may be.\n%s\n\n%s",
		clusters, minutes(all.Seconds), fault.Thousands(all.Acked), all.Lost, builds(from), t)
}

// outcomes has a row for each group of runs of the corruption sweep.
func outcomes(head string, groups map[string]fault.Counts) page.Rows {
	t := page.Rows{{head, "served", "named", "refused", "red"}}
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		c := groups[key]
		t.Add("`"+key+"`", c[fault.Served], c[fault.Named], c[fault.NotStarted], c[fault.Red])
	}
	return t
}

// pops has a row for each fault under gRPC consumers.
func pops(all []fault.PopRun) string {
	var from []string
	t := page.Rows{{"fault", "times", "messages", "lost", "back", "early", "doubles", "unanswered"}}
	for _, r := range all {
		name := r.Fault
		if r.Red() {
			name = "**RED** " + name
		}
		t.Add(name, r.Strikes, fault.Thousands(r.Sent), r.Lost, r.Back, r.Early, r.Doubles, r.Unanswered)
		from = append(from, r.Build)
	}
	for _, name := range slices.Sorted(maps.Values(fault.PopKills)) {
		if !slices.ContainsFunc(all, func(r fault.PopRun) bool { return r.Fault == name }) {
			t.Add(name, "not run", "-", "-", "-", "-", "-", "-")
		}
	}
	return builds(from) + "\n\n" + t.String()
}

func minutes(seconds float64) string {
	return fmt.Sprintf("%.0f", seconds/60)
}

// medianMax formats the median and the maximum of times.
func medianMax(ms []float64) string {
	if len(ms) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f, %.0f", results.Median(ms), slices.Max(ms))
}
