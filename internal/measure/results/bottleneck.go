package results

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/factor"
)

// OfLoad reports whether the bottleneck lies in the way the load was made. The target was then not saturated, and its
// throughput says nothing about its limits.
func (b Bottleneck) OfLoad() bool {
	return b == BottleneckGenerator || b == BottleneckWindow || b == BottleneckLinger
}

// attribute names the bottleneck and gives the reason in a few words. It names one only if a measurement shows it.
func attribute(c Cell, r *Result, env *Env, l Limits) (Bottleneck, string) {
	if r.MeasuredS <= 0 || r.Throughput.AckedPerS <= 0 {
		return BottleneckNone, "nothing was acknowledged"
	}
	offered := r.Throughput.OfferedPerS
	if r.Part == PartOpen && offered > 0 && r.Throughput.AckedPerS >= 0.995*offered {
		return BottleneckNone, "kept the offered rate"
	}

	e := &evidence{Result: r, cell: c, lines: l}
	if env != nil && len(r.Hosts) == 0 {
		e.capacity = float64(env.Host.CPUs) * r.spanS()
	}
	// After a quota, which stops both, the generator comes first: if it cannot offer more, the result shows nothing about the
	// limits of the target.
	for _, shows := range []func() (Bottleneck, string){e.quota, e.generator, e.link, e.probed, e.hosts, e.cpu, e.linger, e.roundTrip, e.replica, e.window} {
		if b, why := shows(); b != "" {
			return b, why
		}
	}
	if own := e.own(); own != nil {
		return BottleneckUnknown, fmt.Sprintf("%s of CPU used, no probed limit reached", FormatPercent(*own))
	}
	if len(r.Hosts) > 0 {
		return BottleneckUnknown, "no host's CPU and no probed limit reached"
	}
	return BottleneckUnknown, "CPU time not offered"
}

// evidence has a method for each kind of bottleneck, which returns "" unless the result shows it.
type evidence struct {
	*Result
	cell     Cell
	lines    Limits
	capacity float64 // core-seconds of the one machine; 0: not known, or there are several
}

// Cores, over the measured phase.
const (
	starvedWait    = 0.3 // that the threads of the load waited for …
	starvedForeign = 0.4 // … while other processes used these
	busyThread     = 0.7 // a process that uses less has no thread that limits it
)

// Even a generator that is short of CPU sends more than this.
const (
	easyPerS      = 1000
	easyBytesPerS = 10 << 20
)

// awaitsTarget reports whether the producers spent their time waiting for responses. The CPU time of the generator is
// then that of its idle threads.
func (e *evidence) awaitsTarget() bool {
	inFlight := e.Throughput.AckedPerS * e.Latency.Service.Mean / 1e6
	easy := e.Throughput.AckedPerS < easyPerS && e.Throughput.BodyBytesPerS < easyBytesPerS
	loneSync := e.Load.Outstanding == 1 && e.cell.Flush == "sync"
	return e.cell.Stores() && (easy || loneSync) && inFlight >= waitShare*float64(e.Load.Outstanding)
}

func (e *evidence) quota() (Bottleneck, string) {
	if t := e.Resources.Throttled; t != nil && *t > largeShare {
		return BottleneckQuota, fmt.Sprintf("a quota stopped the run in %s of its periods", FormatPercent(*t))
	}
	return "", ""
}

func (e *evidence) generator() (Bottleneck, string) {
	if e.awaitsTarget() {
		return "", ""
	}
	res := e.Resources
	if used := share(res.GenCPUS, res.GenCores*e.spanS()); used != nil && *used > gateGenCPU {
		return BottleneckGenerator, fmt.Sprintf("generator used %s of its CPU", FormatPercent(*used))
	}
	if e.cell.Driver == factor.Null {
		return BottleneckGenerator, "nothing but the harness runs"
	}
	// Waiting alone proves nothing: on a shared machine the load also waits for the target.
	waited := share(res.ProcWaitS, e.spanS())
	foreign := share(res.ForeignCPUS, e.spanS())
	if waited != nil && foreign != nil && *waited >= starvedWait && *foreign >= starvedForeign {
		return BottleneckGenerator, fmt.Sprintf("its threads waited %.1f s a second for a core, while other processes used %.1f cores",
			*waited, *foreign)
	}
	return "", ""
}

func (e *evidence) link() (Bottleneck, string) {
	rate := float64(e.cell.Bytes(FactorLinkRate))
	if used := e.Throughput.LogBytesPerS; rate > 0 && used >= limitReached*rate {
		return BottleneckNetwork, fmt.Sprintf("%s of the link between replicas", FormatPercent(min(1, used/rate)))
	}
	return "", ""
}

func (e *evidence) probed() (Bottleneck, string) {
	for _, line := range e.lines.Lines {
		why := fmt.Sprintf("%s of %s", FormatPercent(line.Fraction), line.Label)
		switch {
		case line.Fraction < limitReached || line.Unreliable:
		case line.Axis == AxisFlushes, strings.HasPrefix(line.Name, "group."), strings.HasPrefix(line.Name, "sync."):
			return BottleneckFlush, why
		case line.Axis == AxisDevWrite:
			return BottleneckDisk, why
		case line.Name == LimitLoopbackRate:
			return BottleneckNetwork, why
		}
	}
	return "", ""
}

// hosts looks for a machine whose cores were all busy. Load hosts come first, as the generator does.
func (e *evidence) hosts() (Bottleneck, string) {
	for _, role := range []string{RoleLoad, RoleNode} {
		for _, h := range e.Hosts {
			used := h.share(&h.OwnCPUS)
			if h.Role != role || used == nil || *used < limitReached {
				continue
			}
			why := fmt.Sprintf("%s of the CPU of %s", FormatPercent(min(1, *used)), h.Name)
			if role == RoleLoad {
				return BottleneckGenerator, why
			}
			return BottleneckBrokerCPU, why
		}
	}
	return "", ""
}

// own returns the share of the machine that load and target used, of what the hypervisor left them.
func (e *evidence) own() *float64 {
	res := e.Resources
	if res.ProcCPUS == nil {
		return nil
	}
	return share(new(*res.ProcCPUS+orZero(res.TargetCPUS)), e.capacity-orZero(res.StealS))
}

func orZero(v *float64) float64 {
	if v == nil {
		return 0
	}
	return *v
}

func (e *evidence) cpu() (Bottleneck, string) {
	res := e.Resources
	own := e.own()
	if own == nil {
		return "", ""
	}
	if *own >= limitReached {
		why := fmt.Sprintf("%s of the host's CPU", FormatPercent(min(1, *own)))
		switch {
		case !e.cell.Networked():
			return BottleneckEngineCPU, why
		case res.TargetCPUS == nil:
			return BottleneckGenerator, why + ", without the target"
		case *res.ProcCPUS > *res.TargetCPUS:
			return BottleneckClientCPU, why
		}
		return BottleneckBrokerCPU, why
	}
	host := share(res.HostCPUS, e.capacity)
	foreign := share(res.ForeignCPUS, e.capacity)
	if host != nil && *host >= limitReached && foreign != nil && *foreign > gateForeign {
		return BottleneckOthers, fmt.Sprintf("other processes used %s of the host's CPU, this run %s", FormatPercent(*foreign), FormatPercent(*own))
	}
	return "", ""
}

// waitShare is the share of a message's time in flight from which on a fixed wait counts as the bottleneck.
const waitShare = 0.5

// cappedBy applies Little's law to a wait that every message has: no target, however fast, gets more than the window
// for each wait. It reports whether the rate came near that. A higher one shows that messages did not wait so long.
func (e *evidence) cappedBy(wait time.Duration, what string) (why string, capped bool) {
	if wait <= 0 || e.Part != PartClosed {
		return "", false
	}
	most := float64(e.Load.Outstanding) / wait.Seconds()
	rate := e.Throughput.AckedPerS
	why = fmt.Sprintf("%d in flight and a %s of %v allow at most %s", e.Load.Outstanding, what, wait, FormatRate(most))
	return why, rate >= waitShare*most && rate <= LimitExceeded*most
}

func (e *evidence) linger() (Bottleneck, string) {
	if why, ok := e.cappedBy(e.cell.Duration(FactorLinger), "linger"); ok {
		return BottleneckLinger, why
	}
	return "", ""
}

func (e *evidence) roundTrip() (Bottleneck, string) {
	if why, ok := e.cappedBy(e.cell.Duration(FactorLinkDelay), "round trip"); ok && e.cell.Mode().Waits() {
		return BottleneckWindow, why
	}
	return "", ""
}

func (e *evidence) replica() (Bottleneck, string) {
	if part, ok := atReplicas(e.cell, e.Result); ok && part >= replicaShare {
		return BottleneckReplica, fmt.Sprintf("a send waits for a replica for %s of its time", FormatPercent(part))
	}
	return "", ""
}

// window needs more than Little's law, which holds in every closed loop: something must show that more messages in
// flight would raise the rate.
func (e *evidence) window() (Bottleneck, string) {
	n := e.Throughput.AckedPerS * e.Latency.Service.Mean / 1e6
	if math.Abs(n-float64(e.Load.Outstanding)) > 0.1*float64(e.Load.Outstanding) {
		return "", ""
	}
	why := fmt.Sprintf("%.0f in flight = rate × latency", n)
	if asFastAsTheDevice(e.cell, e.Result, e.lines) {
		return BottleneckWindow, why
	}

	// Without a flush to wait for, idle threads on both sides leave only the window. Write-back may hold up a target
	// unseen, so that needs a probed disk.
	client := share(e.Resources.ProcCPUS, e.spanS())
	server := share(e.Resources.TargetCPUS, e.spanS())
	idle := client != nil && server != nil && max(*client, *server) < busyThread && e.own() != nil && *e.own() < waitShare
	diskProbed := slices.ContainsFunc(e.lines.Lines, func(l LimitLine) bool { return l.Axis == AxisDevWrite })
	if idle && diskProbed && e.cell.Flush != "sync" {
		return BottleneckWindow, why + ", and neither client nor server had a busy thread"
	}
	return "", ""
}

// replicaShare is the share of an ack's time from which on the replica counts as the bottleneck.
const replicaShare = 0.5

// atReplicas returns the share of the mean time of an ack that goes to sending to a replica and to its append and sync.
// It applies to cells whose acks wait for a replica. The hops overlap with the leader's own disk, so the share is an
// upper bound.
func atReplicas(c Cell, r *Result) (float64, bool) {
	if r.Replication == nil || !c.Mode().Waits() {
		return 0, false
	}
	mean := map[string]float64{}
	for _, h := range r.Replication.Hops {
		mean[h.Name] = h.MeanUS
	}
	ack := mean["ack"]
	if ack <= 0 {
		return 0, false
	}

	remote := mean["send"] + mean["remoteAppend"] + mean["remoteFlush"]
	if remote <= mean["append"]+mean["localFlush"] {
		return 0, true // the leader's own disk takes longest
	}
	return min(1, remote/ack), true
}

// asFastAsTheDevice reports whether the median service time is near that of one probed flush. Without synchronous
// flush it reports whether only one message was in flight.
func asFastAsTheDevice(c Cell, r *Result, l Limits) bool {
	if c.Flush != "sync" {
		return r.Load.Outstanding == 1
	}
	for _, line := range l.Lines {
		if line.Axis == AxisLatency {
			return r.Latency.Service.P50 <= 2.5*line.Value
		}
	}
	return false
}
