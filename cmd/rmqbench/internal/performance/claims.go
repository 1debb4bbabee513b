package performance

import (
	"fmt"
	"slices"
	"strings"

	"rmq/internal/verdict"
	"rmq/replication/modes"
	"rmq/results"
)

// The verdicts.
const (
	holds       = "holds"
	fails       = "not reproduced"
	partly      = "in part"
	open        = "undecided"
	notMeasured = "not measured"
)

// The guides give few numbers. These are read into their words, and each claim names its own.
const (
	cheapShare     = 0.85
	millisecondsUS = 10e3
	littleLossS    = 1
	fastPerS       = 100e3
	topicShare     = 0.5
	switchUS       = 15e6
)

// apache is the driver of Apache RocketMQ.
const apache = "rocketmq"

var claims = []struct {
	text  string
	judge func(*Report) (evidence, outcome string)
}{
	{"Sync dual write costs about 10 % (at most 15 %)", (*Report).dualWrite},
	{"Async replication is nearly free (at most 15 %)", (*Report).asyncCost},
	{"An async slave lags by milliseconds (below 10 ms)", (*Report).slaveLag},
	{"It loses few messages with its master (below 1 s)", (*Report).slaveLoss},
	{"Async flush loses little (below 1 s), sync flush nothing", (*Report).flushLoss},
	{"Several masters are fastest, and scale out", (*Report).masters},
	{"RocketMQ does 100,000 msg/s in milliseconds", func(r *Report) (string, string) { return r.speed(apache, "async") }},
	{"So does Pulsar", (*Report).pulsarSpeed},
	{"Many topics slow Kafka down (by half), but not RocketMQ", (*Report).manyTopics},
	{"RabbitMQ is slower than RocketMQ", (*Report).rabbitThroughput},
	{"RabbitMQ has the lowest latency", (*Report).rabbitLatency},
	{"DLedger fails over in about 10 s (below 15 s)", (*Report).dledger},
	{"RAID 10 beats a slave", func(*Report) (string, string) { return "", notMeasured }},
}

func (r *Report) claimRows() (t rows) {
	for _, c := range claims {
		evidence, outcome := c.judge(r)
		if outcome == notMeasured {
			evidence = none
		}
		t.add(c.text, evidence, outcome)
	}
	return t
}

func when(ok bool) string {
	if ok {
		return holds
	}
	return fails
}

// atLeast judges the interval of n rounds against a bound. One round proves nothing.
func atLeast(n int, spread results.Interval, bound float64) string {
	switch {
	case n == 0:
		return notMeasured
	case n == 1 || spread.Lo < bound && bound <= spread.Hi:
		return open
	}
	return when(spread.Lo >= bound)
}

// isBetter judges the claim that side B of a decision is the better one.
func isBetter(d results.Decision) string {
	switch {
	case d.Rounds == 0:
		return notMeasured
	case !d.Decided():
		return open
	}
	return when(d.Verdict == string(verdict.Better))
}

// reaches judges the rounds of a throughput against a bound, as against a side without noise.
func reaches(rate results.Estimate, bound float64) string {
	ratio := results.PairedRatio(slices.Repeat([]float64{bound}, rate.N), rate.Values, verdict.Band)
	return atLeast(ratio.N, ratio.Interval, 1)
}

// together judges a claim by the verdicts on its parts.
func together(verdicts ...string) string {
	switch {
	case len(slices.Compact(slices.Clone(verdicts))) == 1:
		return verdicts[0]
	case slices.Contains(verdicts, holds):
		return partly
	}
	return open
}

// cost judges the throughput of one replication mode as a share of that of another.
func (r *Report) cost(load levels, repl, base string) (evidence, outcome string) {
	share := r.mode(load, "async", repl).share(r.mode(load, "async", base))
	return ratioText(share), atLeast(share.Rounds, results.Interval{Lo: share.Low, Hi: share.High}, cheapShare)
}

// costs is cost under both loads.
func (r *Report) costs(repl, base string) (evidence, outcome string) {
	batches, first := r.cost(streaming, repl, base)
	singles, second := r.cost(waiting, repl, base)
	evidence = fmt.Sprintf("against `--repl=%s` rmq keeps %s at 4 × 256, %s at 64 × 1", base, batches, singles)
	if first != second {
		return evidence, first + " at 4 × 256; " + second + " at 64 × 1"
	}
	return evidence, first
}

func (r *Report) dualWrite() (evidence, outcome string) {
	evidence, outcome = r.costs(modes.Sync, modes.Async)
	if share, far := r.cost(distant, modes.Sync, modes.Async); far != notMeasured {
		return evidence + ", " + share + " over a 1 ms link", outcome + "; over the link " + far
	}
	return evidence, outcome
}

func (r *Report) asyncCost() (evidence, outcome string) {
	evidence, outcome = r.costs(modes.Async, modes.None)
	return evidence + "; the slave shares cores and disk", outcome
}

func (r *Report) slaveLag() (evidence, outcome string) {
	var said, verdicts []string
	for _, load := range []levels{streaming, waiting} {
		c := r.mode(load, "async", modes.Async)
		if !c.usable() || c.Replication == nil {
			return "", notMeasured
		}
		hops := c.Replication.Hops
		i := slices.IndexFunc(hops, func(h results.ReplicaHop) bool { return h.Name == "remoteAppend" })
		if i < 0 || c.LogRate == 0 {
			return "", notMeasured
		}
		// The hop begins when the master sends. The sampled lag has the bytes that wait before that too, but few samples.
		mean := hops[i].MeanUS
		worst := 1e6 * float64(c.Replication.LagMaxBytes) / c.LogRate
		said = append(said, fmt.Sprintf("%s and %s at %d × %d", results.FormatUS(mean), results.FormatUS(worst), c.Cell.Producers, c.Cell.Window))
		verdicts = append(verdicts, when(mean < millisecondsUS), when(worst < millisecondsUS))
	}
	return "rmq, mean transfer time and worst sampled lag: " + strings.Join(said, "; "), together(verdicts...)
}

func (r *Report) slaveLoss() (evidence, outcome string) {
	f := r.failovers[failoverSlave]
	if f == nil || !slices.ContainsFunc(f.Trials, func(t *results.FailoverTrial) bool { return t.Audited }) {
		return "", notMeasured
	}
	evidence = fmt.Sprintf("rmq lost %d messages in %s at %s; a dead machine also loses its socket buffers",
		f.Lost(), counted(len(f.Trials), "kill"), results.FormatRate(f.RatePerS))
	return evidence, when(float64(f.Lost()) < littleLossS*f.RatePerS)
}

func (r *Report) flushLoss() (evidence, outcome string) {
	var verdicts []string
	for _, driver := range []string{ours, apache} {
		cached := r.cutOutcome(cutAsync, driver)
		synced := r.cutOutcome(cutSync, driver)
		if !strings.Contains(cached, "lost") || !strings.Contains(synced, "lost") {
			return "", notMeasured // or not read back, which is no evidence of a loss
		}
		verdicts = append(verdicts, when(r.cut(cutAsync, driver).Total().LostS < littleLossS), when(synced == lostNothing))
	}
	return "[power cuts](#power-cuts) of rmq and Apache RocketMQ on one node", together(verdicts...)
}

func (r *Report) masters() (evidence, outcome string) {
	share := r.mode(streaming.with("masters", "2"), "async", modes.None).share(r.mode(streaming, "async", modes.None))
	evidence = fmt.Sprintf("two of rmq have %s of the throughput of one at 4 × 256, but share %s and one disk: "+
		"that shows their overhead, not what a second machine adds", ratioText(share), r.cores())
	if outcome = isBetter(share); outcome == fails || outcome == open {
		return evidence, "needs more machines"
	}
	return evidence, outcome
}

func (r *Report) speed(driver, flush string) (evidence, outcome string) {
	c := r.broker(driver, streaming.with("flush", flush))
	if !c.usable() {
		return "", notMeasured
	}
	evidence = fmt.Sprintf("%s, %s flush: %s at 4 × 256, p50 %s", c.system(), flush, c.rankedThroughput(), c.time(c.P50.Median))
	outcome = reaches(c.Rate, fastPerS)
	switch {
	case outcome == holds && c.P50.Median >= millisecondsUS:
		return evidence, partly
	case outcome == fails && !c.Ranked():
		return evidence, open // the figure may be too low
	}
	return evidence, outcome
}

// pulsarSpeed cannot refute the claim: Pulsar runs only with fsync, and the process of its client takes CPU time from it.
func (r *Report) pulsarSpeed() (evidence, outcome string) {
	evidence, outcome = r.speed("pulsar", "sync")
	if outcome == fails {
		outcome = open
	}
	return evidence + "; a lower bound", outcome
}

func (r *Report) manyTopics() (evidence, outcome string) {
	kafka, kafkaKeeps := r.keptWithTopics("kafka")
	rocket, rocketKeeps := r.keptWithTopics(apache)
	own, _ := r.keptWithTopics("ordinary")
	if kafkaKeeps == notMeasured || rocketKeeps == notMeasured {
		return "", notMeasured
	}
	kafkaSlows := open
	if kafkaKeeps != open {
		kafkaSlows = when(kafkaKeeps == fails)
	}
	evidence = fmt.Sprintf("with 1,000 topics Kafka keeps %s and Apache RocketMQ %s, both with batches; rmq, without, %s", kafka, rocket, own)
	return evidence, "Kafka: " + kafkaSlows + "; RocketMQ: " + rocketKeeps
}

// keptWithTopics judges whether a system has topicShare of its throughput left with 1,000 topics.
func (r *Report) keptWithTopics(row string) (share, outcome string) {
	perS := r.topics.PerS[row]
	if perS[1] == 0 || perS[1000] == 0 {
		return none, notMeasured
	}
	kept := perS[1000] / perS[1]
	share = fmt.Sprintf("%.2f", kept)
	if unranked := r.topics.Unranked[row]; unranked[1] || unranked[1000] {
		return share + " (not ranked)", open
	}
	return share, when(kept >= topicShare)
}

func (r *Report) rabbitThroughput() (evidence, outcome string) {
	var said, verdicts []string
	for _, load := range []levels{streaming, waiting} {
		share := r.broker(apache, load).share(r.broker("rabbitmq", load))
		said = append(said, ratioText(share))
		verdicts = append(verdicts, isBetter(share))
	}
	return fmt.Sprintf("Apache RocketMQ has %s times its throughput at 4 × 256, %s at 64 × 1", said[0], said[1]), together(verdicts...)
}

// rabbitLatency compares the brokers that the guides compare.
func (r *Report) rabbitLatency() (evidence, outcome string) {
	var cells []cell
	var said []string
	for _, driver := range []string{"rabbitmq", "kafka", apache} {
		c := r.broker(driver, lowRate)
		if !c.usable() {
			return "", notMeasured
		}
		cells = append(cells, c)
		said = append(said, c.system()+" "+c.time(c.P50.Median))
	}
	evidence = "p50 at 1 k msg/s: " + listed(said) + "; classic queues are not measured"
	outcome = holds
	for _, rival := range cells[1:] {
		d := cells[0].against(rival, "p50")
		if isBetter(d.Among(len(cells)-1)) == fails {
			return evidence, fails
		}
		if isBetter(d) != holds {
			outcome = open
		}
	}
	return evidence, outcome
}

func (r *Report) dledger() (evidence, outcome string) {
	for _, s := range r.outages.Ranked() {
		if s.Driver == apache+"-dledger" {
			return "[failover](#failover)", when(results.Median(s.NextUS) < switchUS)
		}
	}
	return "", notMeasured
}
