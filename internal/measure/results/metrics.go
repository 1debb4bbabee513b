package results

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// Names of metrics.
const (
	MetricNeighbourP50 = "neighbour-p50"
	MetricNeighbourP99 = "neighbour-p99"
	MetricE2EP99       = "e2e-p99"
	MetricCatchUp      = "catch-up"
	MetricCatchUpP99   = "catch-up-p99"
	MetricOutage       = "outage"
	MetricLost         = "lost"
)

// metrics is the table of all metrics. New rows go last, so that the columns of the CSV keep their places.
var metrics = slices.Concat([]Metric{
	gain("tput", "throughput_per_s", "throughput", "msg/s", timed((*Result).RatePerS)).in(PartClosed),
	cost("p50", "p50_us", "response p50", "us", percentile(response, 50)).in(PartOpen),
	cost("p99", "p99_us", "response p99", "us", percentile(response, 99)).in(PartOpen),
	cost("p99.9", "p99_9_us", "response p99.9", "us", percentile(response, 99.9)).in(PartOpen),
	KeptMetric(),
	ofNeighbour(cost(MetricNeighbourP50, "neighbour_p50_us", "modest producer's p50", "us", percentile(neighbour, 50)), sendsFailed),
	ofNeighbour(cost(MetricNeighbourP99, "neighbour_p99_us", "modest producer's p99", "us", percentile(neighbour, 99)), sendsFailed),
	cost(MetricE2EP99, "e2e_p99_us", "p99 to the consumer", "us", percentile(endToEnd, 99)).in(PartOpen),
	gain(MetricCatchUp, "catch_up_per_s", "catch-up rate", "msg/s",
		within(backlog, func(b *Backlog) float64 { return b.ConsumedPerS })).in(PartOpen),
	cost(MetricCatchUpP99, "catch_up_p99_us", "p99 during a catch-up", "us",
		within(backlog, func(b *Backlog) float64 { return nonZero(b.P99DuringUS) })).in(PartOpen),
}, partsOfSend(), []Metric{
	ofTrial(cost(MetricOutage, "outage_s", "outage", "s", within(fault, func(f *Fault) float64 { return counter(f.OutageS) })), stayedDown),
	ofTrial(cost(MetricLost, "lost", "lost messages", "messages", audited(func(f *Fault) float64 { return float64(f.Lost) })), unread),
	ofTrial(cost("lost-time", "lost_s", "age of the oldest lost message", "s", audited(lostS)), unread),
	ofTrial(cost("duplicates", "duplicates", "duplicated messages", "messages",
		audited(func(f *Fault) float64 { return float64(f.Duplicated) })), unread),
	ofTrial(cost("failed", "failed", "failed sends", "sends", timed(func(r *Result) float64 { return float64(r.Counts.FailedTotal()) })), nil),
	ofNeighbour(cost("neighbour-failed", "neighbour_failed", "modest producer's failed sends", "sends", neighbourFailed), nil),

	gain("acked", "acked_per_s", "acknowledged", "msg/s", timed(func(r *Result) float64 { return r.Throughput.AckedPerS })),
	gain("consumed", "consumed_per_s", "consumed", "msg/s", func(r *Result) float64 {
		return measuredIf(r.Latency.EndToEnd != nil, r.Throughput.ConsumedPerS)
	}),
	gain("handled", "handled_per_s", "sent and consumed", "msg/s", func(r *Result) float64 { return handled(r) / r.MeasuredS }),
	gain("bytes", "body_bytes_per_s", "bodies per second", "B", timed(func(r *Result) float64 { return r.Throughput.BodyBytesPerS })),
	cost("p90", "p90_us", "response p90", "us", percentile(response, 90)).in(PartOpen),
	cost("max", "max_us", "highest latency", "us", percentile(response, 100)).in(PartOpen),
	cost("e2e-p50", "e2e_p50_us", "p50 to the consumer", "us", percentile(endToEnd, 50)).in(PartOpen),
	cost("service-p50", "service_p50_us", "service time p50", "us", percentile(service, 50)),
	cost("service-p99", "service_p99_us", "service time p99", "us", percentile(service, 99)),
	cost("pacing-p99", "pacing_p99_us", "pacing error p99", "us", percentile(pacing, 99)).in(PartOpen),

	cost("cpu", "cpu_us_per_msg", "CPU per message", "us", perMessage(targetCPU)),
	cost("cpu-handled", "cpu_us_per_handled", "CPU per message sent or consumed", "us", func(r *Result) float64 {
		return r.OverMeasured(targetCPU(&r.Resources)) / handled(r)
	}),
	cost("client-cpu", "client_cpu_us_per_msg", "client CPU per message", "us", perMessage(clientCPU)),
	// The line between target and load generator is not the same for all logs: the generator encodes the records of the engine.
	cost("total-cpu", "total_cpu_us_per_msg", "CPU per message with the load", "us",
		perMessage(func(u *Resources) float64 { return 1e6 * (counter(u.ProcCPUS) + orZero(u.TargetCPUS)) })),
	cost("memory", "memory_bytes", "memory without page cache", "B",
		func(r *Result) float64 { return nonZero(r.Resources.TargetRSSAnonMaxBytes) }),
	cost("rss", "rss_bytes", "resident memory", "B", func(r *Result) float64 { return nonZero(r.Resources.TargetRSSMaxBytes) }),
	cost("client-rss", "client_rss_bytes", "resident memory of rmqbench", "B", func(r *Result) float64 { return nonZero(r.Resources.RSSMaxBytes) }),
	cost("syscalls", "syscalls_per_msg", "system calls per message", "",
		perMessage(func(u *Resources) float64 { return counter(u.TargetSyscalls) })),
	cost("syncs", "syncs_per_msg", "syncs per message", "", perMessage(func(u *Resources) float64 { return counter(u.EngineFlushes) })),
	cost("disk-flushes", "disk_flushes_per_msg", "disk flushes per message", "",
		perMessage(func(u *Resources) float64 { return counter(u.DevFlushes) })),
	cost("disk-bytes", "disk_bytes_per_msg", "disk bytes per message", "B", func(r *Result) float64 {
		return counter(r.Resources.DevFinalBytes) / float64(cmp.Or(r.Resources.SpanAcked, r.Counts.Acked))
	}),
	cost("write-amp", "disk_bytes_per_log_byte", "disk bytes per log byte", "", func(r *Result) float64 { return counter(r.WriteAmplification()) }),
	cost("lag", "lag_max_bytes", "highest replication lag", "B",
		within(replication, func(r *Replication) float64 { return measuredIf(r.Samples > 0, float64(r.LagMaxBytes)) })),
	cost(MetricRestart, "restart_s", "restart after kill -9", "s", phases(PhaseRestart)),
	cost("creation", "creation_s", "topic creation", "s", phases(PhasePrepare, PhaseFirstMessages)),
}, billMetrics())

// Metrics returns the names of the metrics in which the cell gets verdicts, the deciding one first. Beside full speed each
// cell has its latency at a load of its own, which compares with no other.
func (c Cell) Metrics() []string {
	if c.Fault() == FaultPowerCut {
		return []string{MetricLost, MetricOutage} // its speed is that of a simulated drive
	}
	var ofFault []string
	switch {
	case c.Fault() == FaultMachine && c.NeedsOperator():
		ofFault = []string{MetricLost}
	case c.Fault() != "":
		ofFault = []string{MetricOutage, MetricLost}
	}
	switch {
	case c.SearchesRate():
		return append(ofFault, FactorObjective, "tput")
	case c.NeighbourPerS() > 0 && c.FixedRate():
		return append(ofFault, MetricNeighbourP99, "p99")
	case c.NeighbourPerS() > 0:
		return append(ofFault, MetricNeighbourP99, "tput")
	case !c.FixedRate():
		return append(ofFault, "tput")
	case c.Extra["backlog"] != "":
		return append(ofFault, MetricCatchUp, "p99", "p50")
	case c.Consumers > 0:
		return append(ofFault, MetricE2EP99, "p99", "p50")
	}
	return append(ofFault, "p99", "p50")
}

// KeptMetric is the rate that keeps the objective of a cell.
func KeptMetric() Metric {
	m := gain(FactorObjective, "objective_per_s", "throughput within the objective", "msg/s", func(r *Result) float64 {
		return measuredIf(r.Part == PartOpen, r.KeptPerS)
	})
	m.needs = func(c Cell) bool { return c.Extra[FactorObjective] != "" }
	m.flaw = &flaw{"not kept", "no rate kept the objective", func(r *Result) bool { return r.KeptPerS == 0 }}
	return m.in(PartOpen)
}

// partsOfSend returns a metric for each part of the latency, of the median messages and of the slowest percent.
func partsOfSend() (all []Metric) {
	for part := range (Spent{}).All {
		add := func(which string, of func(*Breakdown) Spent) {
			pick := within(breakdown, func(b *Breakdown) float64 { return maps.Collect(of(b).All)[part] })
			all = append(all, cost(which+"-"+part, which+"_"+part+"_us", part+" time of the "+which+" sends", "us", pick))
		}
		add("median", func(b *Breakdown) Spent { return b.Median })
		add("slowest", func(b *Breakdown) Spent { return b.Slowest })
	}
	return all
}

var (
	sendsFailed = &flaw{"sends failed", "sends of the modest producer failed", func(r *Result) bool { return neighbourFailed(r) > 0 }}
	stayedDown  = &flaw{"no recovery", "sends did not resume", func(r *Result) bool { return r.Fault != nil && r.Fault.OutageS == nil }}
	unread      = &flaw{"unknown", "messages could not be read back", func(r *Result) bool { return r.Fault != nil && r.Fault.Unread > 0 }}
)

// A picker reads a value from a result.
type picker = func(*Result) float64

// gain makes a metric of which more is better.
func gain(name, column, label, unit string, pick picker) Metric {
	return Metric{Name: name, Column: column, Label: label, Unit: unit, pick: pick}
}

// cost makes a metric of which less is better.
func cost(name, column, label, unit string, pick picker) Metric {
	return Metric{Name: name, Column: column, Label: label, Unit: unit, pick: pick, Lower: true}
}

func (m Metric) in(p Part) Metric {
	m.Part = p
	return m
}

func ofNeighbour(m Metric, f *flaw) Metric {
	m.needs = func(c Cell) bool { return c.NeighbourPerS() > 0 }
	m.flaw = f
	return m
}

func ofTrial(m Metric, f *flaw) Metric {
	m.ofTrial = true
	m.flaw = f
	return m
}

// unmeasured is the value of a metric that a result lacks. Arithmetic keeps it.
var unmeasured = math.NaN()

// measuredIf tells a measured 0 from a field that was never set.
func measuredIf(measured bool, v float64) float64 {
	if v == 0 && !measured {
		return unmeasured
	}
	return v
}

func nonZero[T int64 | float64](v T) float64 { return measuredIf(false, float64(v)) }

// counter reads a field that is nil where the host or a remote server does not offer it.
func counter[T int64 | float64](v *T) float64 {
	if v == nil {
		return unmeasured
	}
	return float64(*v)
}

// optional is the inverse of counter.
func optional(v float64) *float64 {
	if finite(v) != v {
		return nil
	}
	return &v
}

// timed is for the counts of the measured phase, which a trial from the file of powercut or failover lacks.
func timed(pick picker) picker {
	return func(r *Result) float64 { return measuredIf(r.MeasuredS > 0, pick(r)) }
}

// within reads a value from a section that only some results have.
func within[T any](section func(*Result) *T, of func(*T) float64) picker {
	return func(r *Result) float64 {
		if s := section(r); s != nil {
			return of(s)
		}
		return unmeasured
	}
}

func response(r *Result) *Latency        { return &r.Latency.Response }
func service(r *Result) *Latency         { return &r.Latency.Service }
func queueing(r *Result) *Latency        { return r.Latency.Queueing }
func endToEnd(r *Result) *Latency        { return r.Latency.EndToEnd }
func pacing(r *Result) *Latency          { return r.Pacing }
func neighbour(r *Result) *Latency       { return &cmp.Or(r.Neighbour, &Neighbour{}).Latency }
func backlog(r *Result) *Backlog         { return r.Backlog }
func breakdown(r *Result) *Breakdown     { return r.Breakdown }
func replication(r *Result) *Replication { return r.Replication }
func fault(r *Result) *Fault             { return r.Fault }

// percentile is unmeasured in a round with too few samples, which is not a latency of zero.
func percentile(of func(*Result) *Latency, p float64) picker {
	return within(of, func(l *Latency) float64 { return measuredIf(l.N > 0 && SupportsPercentile(p, l.N), l.at(p)) })
}

// perMessage divides a counter by the messages that were acknowledged while it counted.
func perMessage(of func(*Resources) float64) picker {
	return func(r *Result) float64 {
		if n := r.Resources.SpanAcked; n > 0 {
			return of(&r.Resources) / float64(n)
		}
		return r.OverMeasured(of(&r.Resources)) / float64(r.Counts.Acked)
	}
}

func targetCPU(u *Resources) float64 { return 1e6 * counter(cmp.Or(u.TargetCPUS, u.EngineCPUS)) }

func clientCPU(u *Resources) float64 {
	if u.TargetCPUS == nil {
		return unmeasured // client and target share one process
	}
	return 1e6 * counter(u.ProcCPUS)
}

// handled counts the messages that producers sent and consumers received: each consumer group adds to the work.
func handled(r *Result) float64 {
	return float64(r.Counts.Acked) + r.Throughput.ConsumedPerS*r.MeasuredS
}

func neighbourFailed(r *Result) float64 {
	if r.Neighbour == nil {
		return unmeasured
	}
	return float64(r.Neighbour.Failed())
}

// audited reads from the audit after the fault, if that is complete, or from that of a load without a fault.
func audited(of func(*Fault) float64) picker {
	return func(r *Result) float64 {
		switch {
		case r.Fault != nil && r.Fault.Unread == 0:
			return of(r.Fault)
		case r.Fault == nil && r.Verify != nil:
			return of(&Fault{Lost: r.Verify.Lost, Duplicated: r.Verify.Duplicated, LostS: unmeasured})
		}
		return unmeasured
	}
}

// lostS is unmeasured where a file has only the number of lost messages.
func lostS(f *Fault) float64 { return measuredIf(f.Lost == 0, f.LostS) }

// phases is the length of some phases together.
func phases(names ...string) picker {
	return func(r *Result) (seconds float64) {
		for _, p := range r.Phases {
			if slices.Contains(names, p.Name) {
				seconds += p.EndS - p.StartS
			}
		}
		return nonZero(seconds)
	}
}
