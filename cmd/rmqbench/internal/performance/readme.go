package performance

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/bench"
	"rmq/internal/verdict"
	"rmq/results/report"
)

// ReadmeSections are the generated sections of the README. Each has a template of its name.
var ReadmeSections = []string{"output", "durability", "overview"}

// Section returns the function that writes one of [ReadmeSections].
func (r *Report) Section(name string) func(io.Writer) error {
	return func(w io.Writer) error { return r.fill(w, name+".tmpl") }
}

// headline is a row of the README's table. Its flags both select the cells and repeat them.
type headline struct {
	label  string
	step   string
	figure string // a prefix of report.Contest.Figure
	flags  string
}

// headlines are fixed, so that the outcome of a run does not choose them.
var headlines = []headline{
	{"Apache's Java client, 64 threads", java, "throughput", "--rate=max"},
	{"the same, p99 to a push consumer", java, "p99 to", "--rate=2000 --consumers=1"},
	{"pipelined sends", brokers, "throughput", "--load=streaming --rate=max"},
	{"the same, three nodes with fsync", durable, "throughput", "--load=streaming --rate=max --flush=sync --repl=raft"},
	{"large batches of 100 B messages", batching, "throughput", "--producers=4 --window=4096 --size=100B --rate=max"},
	{"p99 at 1,000 msg/s", brokers, "p99 at", "--load=waiting --rate=1000"},
	{"p99 of a producer beside a bulk job", brokers, "p99 of", "--load=neighbour"},
}

func (h headline) levels() levels {
	l := plain.with("consumers", "0")
	for flag := range strings.FieldsSeq(h.flags) {
		name, level, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
		l[name] = level
	}
	return l
}

func (r *Report) headlineRows() (t rows) {
	for _, h := range headlines {
		if h.step == durable && r.runs[durable] == nil {
			h.step = brokers // an older archive
		}
		var all []report.Contest
		if run := r.runs[h.step]; run != nil {
			all = run.Contests()
		}
		load := h.levels()
		delete(load, "rate") // the contests of one load at several rates name the same cell
		i := slices.IndexFunc(all, func(c report.Contest) bool {
			return strings.HasPrefix(c.Figure, h.figure) && load.match(c.Cell)
		})
		if i < 0 {
			t.add(h.label, none, none, notMeasured, none)
			continue
		}
		c := all[i]
		if 0 < c.Rounds && c.Rounds < verdict.FirstLook {
			c.Verdict = "too few rounds"
		}
		if c.Caveat != "" {
			c.Verdict += ", with a caveat"
		}
		t.add(h.label, c.Ours, c.Rival, c.Verdict, "`"+r.repeat(h)+"`")
	}
	return t
}

// repeat returns the command that measures one headline again.
func (r *Report) repeat(h headline) string {
	var drivers []string
	for _, c := range r.all(h.step, h.levels()) {
		drivers = append(drivers, c.Cell.Driver)
	}
	command := "bin/rmqbench --driver=" + strings.Join(drivers, ",") + " " + h.flags
	if seconds := r.runs[h.step].Run().Manifest.DurS; seconds > bench.LongestInTurns.Seconds() {
		command += fmt.Sprintf(" --duration=%gs --segment=64MiB", seconds)
	}
	return command
}
