package fault

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/results"
)

const head = `# Fault test results

Made by ` + "`go generate ./internal/lab/fault`" + ` from ` + "`internal/lab/fault/results.jsonl`" + `, to which ` + "`make robust`" + ` adds its runs.
[TESTING.md](../TESTING.md) describes the suites.

**Open failures: %d.**
A failure is marked **RED** below until its suite has run again without it.

## Matrix

Each run starts the real programs under load, injects the fault, and reads every message back from every node.
It then compares the logs of the replicas byte by byte.

Modes: n one node, a asynchronous replication, s synchronous replication, r raft group of three;
A asynchronous flush, S synchronous flush.

| guarantee | meaning |
|---|---|
| 0 | no acknowledged message is lost |
| W, L | the end of the log may be lost, no more than the broker reported: W bytes not flushed, L bytes that the slave lacks |
| U | as 0, but the cluster may be unavailable |
| R | the loss is named or the start fails, and no corrupt message is served |
| - | the fault does not exist in this mode |

In F10, F11, F12 and F15 the brokers of each topology of ` + "`conf/`" + ` keep their stores on drives with a write cache (` + "`internal/lab/drive`" + `).
These lose power while plain, delayed, timed and transactional messages are under way.
Such a run also fails if a broker reports the power cut as corruption.
F13 and the soak simulate power cuts below the process (` + "`internal/vfs/powercut`" + `).
`

// Soak is the cell of clusters that live through many faults in random order, with retention on.
const Soak = "soak"

// Render is the report as Markdown. Cells without a result are shown as not run.
func Render(s *Results) string {
	var b strings.Builder
	fmt.Fprintf(&b, head, s.open())
	total(&b, s.All)

	b.WriteString("\n" +
		"A cell has the guarantee, the acknowledged messages, how many of them were lost, and the number of runs.\n" +
		"No loss in n runs bounds the chance of a loss in a run by about 3/n (95 %).\n\n")
	table(&b, s)

	b.WriteString("\n| cell | also required |\n|---|---|\n")
	for i := range Matrix {
		if row := &Matrix[i]; row.Also != "" {
			fmt.Fprintf(&b, "| %s | %s |\n", row.ID, row.Also)
		}
	}

	broken(&b, s.All)
	notes(&b, s.All)
	soaks(&b, s)
	s.sweep.render(&b)
	renderPop(&b, s.pop)
	s.explorer.render(&b)
	return b.String()
}

// open counts the failures of all suites that are not fixed.
func (s *Results) open() (n int) {
	for _, r := range s.All {
		n += len(r.Red)
	}
	if s.sweep != nil {
		n += len(s.sweep.Red)
	}
	for i := range s.pop {
		if s.pop[i].red() {
			n++
		}
	}
	if s.explorer != nil {
		n += len(s.explorer.Red)
	}
	return n
}

// RecoverySection is the generated section of docs/reference/costs.md that takes the text of [RenderRecovery].
const RecoverySection = "recovery"

// RenderRecovery is a Markdown table of the times that a raft group takes to resume after faults. It leaves out the
// producers' wait for a killed leader, which rmqbench failover measures under a realistic load.
func RenderRecovery(s *Results) string {
	var b strings.Builder
	b.WriteString("| fault | until the next ack of | ms: median, maximum | faults |\n|---|---|--:|--:|\n")
	for _, id := range []string{"F04", "F05", "F41"} {
		var times []float64
		for _, mode := range []string{"rA", "rS"} {
			if r := s.Of(id, mode); r != nil {
				times = append(times, r.Sum.RTO...)
			}
		}
		fmt.Fprintf(&b, "| %s | a producer | %s | %d |\n", Row(id).Fault, medianMax(times), len(times))
	}
	for i := range s.pop {
		if r := &s.pop[i]; strings.Contains(r.Fault, "raft group") {
			fmt.Fprintf(&b, "| %s | a gRPC consumer | %s | %d |\n", r.Fault, medianMax(r.Waits), len(r.Waits))
		}
	}
	return b.String()
}

// table writes a row for each fault and a column for each mode.
func table(b *strings.Builder, s *Results) {
	b.WriteString("| cell | fault | " + strings.Join(Modes, " | ") +
		" |\n|---|---|" + strings.Repeat("---|", len(Modes)) + "\n")
	for i := range Matrix {
		row := &Matrix[i]
		fmt.Fprintf(b, "| %s | %s |", row.ID, row.Fault)
		for _, mode := range Modes {
			fmt.Fprintf(b, " %s |", square(row.Promise(mode), s.Of(row.ID, mode)))
		}
		b.WriteString("\n")
	}
}

// square returns the text of one square of the matrix.
func square(p Promise, r *Result) string {
	switch {
	case p == NoCell:
		return "-"
	case r == nil:
		return string(p) + ": not run"
	}
	text := fmt.Sprintf("%s: %s (%d) n=%d", p, thousands(r.Sum.Acked), r.Sum.Lost, r.Runs)
	if len(r.Red) > 0 {
		return "**RED** " + text
	}
	return text
}

// total writes the sums of all cells, and the environments of their runs.
func total(b *strings.Builder, cells []*Result) {
	var sum Run
	var runs, red int
	lost := int64(0)
	var envs []string
	for _, r := range cells {
		runs += r.Runs
		sum.Add(&r.Sum)
		row := Row(r.Cell)
		mayLose := row != nil && (row.Promise(r.Mode) == LossW || row.Promise(r.Mode) == LossL)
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
	fmt.Fprintf(b, "\n%d runs, %d faults, %s acknowledged messages, %d lost where none may be, %d failed; "+
		"%d logs of replicas compared.\nMeasured with %s.\n",
		runs, sum.Strikes, thousands(sum.Acked), lost, red, sum.Replicas, strings.Join(envs, "; "))
}

// broken lists what broke a promise, with the key that plays it again.
func broken(b *strings.Builder, cells []*Result) {
	title := "\n### Failures\n\n"
	for _, r := range cells {
		for _, text := range r.Red {
			fmt.Fprintf(b, "%s- **RED** %s %s: %s\n", title, r.Cell, r.Mode, text)
			title = ""
		}
	}
}

// notes writes, once for each fault, how long it lasts and the remarks of its runs.
func notes(b *strings.Builder, cells []*Result) {
	all := map[string][]string{}
	for i := range Matrix {
		if row := &Matrix[i]; row.Play.Scale != "" {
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
	b.WriteString("\n### Notes\n\nThese give the length of each fault, and what happened in at least one of its runs.\n\n")
	for _, cell := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(b, "- %s: %s\n", cell, strings.Join(all[cell], "; "))
	}
}

// soaks writes the section about soak runs, if there were any.
func soaks(b *strings.Builder, s *Results) {
	var rows strings.Builder
	var all Run
	clusters := 0
	for _, mode := range Modes {
		r := s.Of(Soak, mode)
		if r == nil {
			continue
		}
		x := &r.Sum
		struck := 0
		for _, n := range x.Faults {
			struck += n
		}
		fmt.Fprintf(&rows, "| %s | %d | %.0f | %d | %s | %d | %s | %d |\n",
			mode, r.Runs, x.Seconds/60, struck, thousands(x.Acked), x.Lost, thousands(x.Allowed), x.Replicas)
		clusters += r.Runs
		all.Add(x)
	}
	if clusters == 0 {
		return
	}

	fmt.Fprintf(b, "\n## Soak\n\n"+
		"`make soak SOAK=60m` injects random faults in random order "+
		"while messages expire, queues fall idle and wake up, and producers keep sending: "+
		"%d clusters, %.0f minutes, %s messages acknowledged, %d lost where none may be.\n",
		clusters, all.Seconds/60, thousands(all.Acked), all.Lost)
	b.WriteString("\n| mode | clusters | minutes | faults | acked | lost | " +
		"lost within what the mode allows | logs compared |\n" +
		"|---|---|---|---|---|---|---|---|\n" + rows.String())
	b.WriteString("\n| fault | times |\n|---|---|\n")
	for _, what := range slices.Sorted(maps.Keys(all.Faults)) {
		fmt.Fprintf(b, "| %s | %d |\n", what, all.Faults[what])
	}
}

// medianMax formats the median and the maximum of times.
func medianMax(ms []float64) string {
	if len(ms) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f, %.0f", results.Median(ms), slices.Max(ms))
}

func oneLine(s string) string {
	s = strings.Join(strings.Fields(s), " ")
	return s[:min(len(s), 400)]
}

// thousands writes a number with commas.
func thousands(n int64) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
