package performance

import (
	"cmp"
	"fmt"
	"slices"

	"rmq/internal/factor"
	"rmq/replication/modes"
	"rmq/results"
)

var replications = []string{modes.None, modes.Async, modes.Sync, modes.Raft}

func (r *Report) mode(load levels, flush, repl string) cell {
	l := load.with("driver", ours).with("flush", flush).with("repl", repl)
	return r.firstOf(l, modesWaiting, modesLink, modesStreaming, brokers)
}

func (r *Report) modeRows() (t rows) {
	for _, flush := range factor.Flushes {
		for _, repl := range replications {
			batches := r.mode(streaming, flush, repl)
			singles := r.mode(waiting, flush, repl)
			t.add(flush, repl,
				batches.throughput(), batches.time(batches.P99.Median),
				singles.throughput(), singles.time(singles.P99.Median),
				r.mode(distant, flush, repl).throughput())
		}
	}
	return t
}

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

func (r *Report) topicRate(row string, topics int) string {
	if perS := r.topics.PerS[row][topics]; perS > 0 {
		return results.FormatRate(perS)
	}
	return none
}
