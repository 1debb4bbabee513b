package performance

import (
	"cmp"
	"fmt"
	"slices"

	"rmq/internal/factor"
	"rmq/replication/modes"
	"rmq/results"
)

// replications are the modes, with the nodes that an acknowledgement waits for.
var replications = []struct{ name, waitsFor string }{
	{modes.None, "the only node"},
	{modes.Async, "the master, not its slave"},
	{modes.Sync, "the master and its slave"},
	{modes.Raft, "two of three nodes"},
}

func (r *Report) mode(load levels, flush, repl string) cell {
	l := load.with("driver", ours).with("flush", flush).with("repl", repl)
	return r.firstOf(l, modesWaiting, modesLink, modesStreaming, brokers)
}

func (r *Report) modeRows() (t rows) {
	for _, flush := range factor.Flushes {
		for _, repl := range replications {
			batches := r.mode(streaming, flush, repl.name)
			singles := r.mode(waiting, flush, repl.name)
			t.add(flush, repl.name,
				batches.throughput(), batches.time(batches.P99.Median),
				singles.throughput(), singles.time(singles.P99.Median),
				r.mode(distant, flush, repl.name).throughput())
		}
	}
	return t
}

// headlineRows has one column of modeRows, for the README.
func (r *Report) headlineRows() (t rows) {
	for _, repl := range replications {
		t.add("`"+repl.name+"`", repl.waitsFor, r.mode(streaming, "async", repl.name).rate(), r.mode(streaming, "sync", repl.name).rate())
	}
	return t
}

// waitingRate returns the throughput of a mode with synchronous producers.
func (r *Report) waitingRate(flush, repl string) string { return r.mode(waiting, flush, repl).rate() }

// byFlush returns throughput and p99 of a log under each flush mode.
func (r *Report) byFlush(l levels) (cells []string) {
	for _, flush := range factor.Flushes {
		c := r.one(engine, l.with("flush", flush))
		cells = append(cells, c.rankedThroughput(), c.time(c.P99.Median))
	}
	return cells
}

func (r *Report) writeRows() (t rows) {
	for _, write := range factor.Writes {
		figures := r.byFlush(levels{"driver": factor.Engine.Driver, "write": write})
		t.add(slices.Concat([]string{"`" + write + "`"}, figures)...)
	}
	return t
}

func (r *Report) readRows() (t rows) {
	catchUp, _ := results.MetricByName(results.MetricCatchUp) // it exists
	for _, c := range r.all(reads, nil) {
		t.add("`"+c.Cell.Level("read")+"`", c.Cell.Level("topics"),
			c.show(countWithSpread(c.Estimate(catchUp))),
			c.time(cmp.Or(c.Backlog, &results.Backlog{}).P99DuringUS))
	}
	return t
}

func (r *Report) logRows() (t rows) {
	defaults := levels{"write": factor.Named("write").Default, "flush": "async"}
	for _, c := range r.all(engine, defaults) {
		builds := "queues, key index"
		if target := c.first().Target; target != nil {
			builds = target.Builds
		}
		lost := none
		if kill := c.first().AfterKill; kill != nil {
			lost = fmt.Sprint(kill.Lost + kill.Unread)
		}
		t.add(slices.Concat([]string{c.system(), builds, lost}, r.byFlush(defaults.with("driver", c.Cell.Driver)))...)
	}
	return t
}

// fastestLog sets the engine against the fastest other log, whatever that guarantees and builds.
func (r *Report) fastestLog(flush string) string {
	defaults := levels{"write": factor.Named("write").Default, "flush": flush}
	others := slices.DeleteFunc(r.all(engine, defaults), func(c cell) bool { return c.Cell.Driver == factor.Engine.Driver || !c.usable() })
	if len(others) == 0 {
		return notMeasured
	}
	best := slices.MaxFunc(others, func(a, b cell) int { return cmp.Compare(a.Rate.Median, b.Rate.Median) })
	own := r.one(engine, defaults.with("driver", factor.Engine.Driver))
	text := fmt.Sprintf("%s against %s of %s", own.rate(), best.rate(), best.system())
	if d := own.share(best); d.Rounds > 0 {
		text += ": " + d.Verdict + ", ratio " + ratioText(d)
	}
	return text
}

func (r *Report) topicRate(row string, topics int) string {
	if perS := r.topics.PerS[row][topics]; perS > 0 {
		return results.FormatRate(perS)
	}
	return none
}
