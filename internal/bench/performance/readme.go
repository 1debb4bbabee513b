package performance

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/internal/bench/harness"
	"rmq/internal/measure/verdict"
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
	driver string // of rmq
	figure string // a prefix of report.Contest.Figure
	flags  string
}

// headlines are fixed, so that the outcome of a run does not choose them.
var headlines = []headline{
	{"Apache's Java client, 64 threads", oursJava, "throughput", "--rate=max"},
	{"the same, p99 to a push consumer", oursJava, "p99 to", "--rate=2000 --consumers=1"},
	{"Apache's gRPC client, 64 threads", oursGRPC, "throughput", "--rate=max"},
	{"pipelined sends", ours, "throughput", "--load=streaming --rate=max"},
	{"the same, three nodes with fsync", ours, "throughput", "--load=streaming --rate=max --flush=sync --repl=raft"},
	{"large batches of 100 B messages", ours, "throughput", "--producers=4 --window=4096 --size=100B --rate=max"},
	{"p50 at 1,000 msg/s", ours, "p50 at 1 k", "--load=waiting --rate=1000"},
	{"p99 at 1,000 msg/s", ours, "p99 at 1 k", "--load=waiting --rate=1000"},
	{"p99 of a producer beside a bulk job", ours, "p99 of", "--load=neighbour"},
}

func (h headline) levels() levels {
	l := plain.with("consumers", "0").with("topics", "1")
	for flag := range strings.FieldsSeq(h.flags) {
		name, level, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
		l[name] = level
	}
	return l
}

// contestOf returns the deciding contest of a headline.
func (r *Report) contestOf(h headline) (contest, bool) {
	load := h.levels()
	delete(load, "rate") // the contests of one load at several rates name the same cell
	all := r.deciding(h.driver)
	i := slices.IndexFunc(all, func(c contest) bool { return strings.HasPrefix(c.Figure, h.figure) && load.match(c.Cell) })
	if i < 0 {
		return contest{}, false
	}
	return all[i], true
}

func (r *Report) headlineRows() (t rows) {
	for _, h := range headlines {
		c, ok := r.contestOf(h)
		if !ok {
			t.add(h.label, none, none, none, notMeasured)
			continue
		}
		if 0 < c.Rounds && c.Rounds < verdict.FirstLook {
			c.Verdict = "too few rounds"
		}
		if c.Caveat != "" {
			c.Verdict += ", with a caveat"
		}
		t.add(h.label, c.Ours, c.Rival, c.Ratio, c.Verdict)
	}
	return t
}

// repeatRows has the command that measures each headline again, against its deciding rival.
func (r *Report) repeatRows() (t rows) {
	for _, h := range headlines {
		c, ok := r.contestOf(h)
		if !ok {
			continue
		}
		var drivers []string
		for _, side := range r.all(c.step, h.levels()) {
			drivers = append(drivers, side.Cell.Driver)
		}
		command := "bin/rmqbench --driver=" + strings.Join(drivers, ",") + " " + h.flags + " --max-rounds=30"
		if seconds := r.runs[c.step].Run().Manifest.DurS; seconds > harness.LongestInTurns.Seconds() {
			command += fmt.Sprintf(" --duration=%gs --segment=64MiB", seconds)
		}
		t.add(h.label, "`"+command+"`")
	}
	return t
}
