package performance

import (
	"cmp"
	"fmt"
	"slices"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

var replications = []string{modes.None, modes.Async, modes.Sync, modes.SyncFailover, modes.Raft}

func (r *Report) mode(load levels, flush, repl string) cell {
	l := load.with("driver", ours).with("flush", flush).with("repl", repl)
	return r.firstOf(l, modesLink, modesStreaming, "brokers")
}

func (r *Report) modeRows() (t rows) {
	for _, flush := range factor.Flushes {
		for _, repl := range replications {
			batches := r.mode(streaming, flush, repl)
			t.add(flush, repl, batches.throughput(), batches.time(batches.P99.Median), r.mode(distant, flush, repl).throughput())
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

// logRows has each other log beside the engine of the same run.
func (r *Report) logRows() (t rows) {
	defaults := levels{"write": factor.Named("write").Default}
	for _, step := range append(r.stepsOf(piecePrefix), engine) {
		for _, c := range r.all(step, nil) {
			if !factor.IsLog(c.Cell.Driver) {
				continue
			}
			own := r.one(step, defaults.with("driver", factor.Embedded).with("flush", c.Cell.Flush))
			builds := cmp.Or(c.first().Target, &results.Target{}).Builds
			t.add(c.system(), builds, c.Cell.Flush, c.lostInKill(), c.rankedThroughput(), own.throughput(), verdictText(own.against(c)))
		}
	}
	return t
}

func (c cell) lostInKill() string {
	if kill := c.first().AfterKill; kill != nil {
		return fmt.Sprint(kill.Lost + kill.Unread)
	}
	return none
}

// manyTopics returns the throughput with 10,000 topics against that with one.
func (r *Report) manyTopics() string {
	return verdictText(r.one(manyTopics, levels{"topics": "10000"}).against(r.one(manyTopics, levels{"topics": "1"})))
}
