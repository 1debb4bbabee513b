package results

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

const (
	// limitReached is the share of a limit from which on it counts as the bottleneck.
	limitReached = 0.85
	// LimitExceeded is the share above which a probed limit is unreliable: the machine was busy during the probe.
	LimitExceeded = 1.1
)

// limitsOf relates a result to the probe. It computes the lines that charts draw, the shares that tables print, and
// the bottleneck.
func limitsOf(c Cell, r *Result, env *Env, probe *Probe) Limits {
	var l Limits
	if r.MeasuredS > 0 && c.Stores() {
		l.Lines = limitLines(c, r, env, probe)
	}
	if v, ok := probe.TimerErr(); ok && r.Part == PartOpen {
		l.Lines = append(l.Lines, LimitLine{
			Name:  LimitTimerError,
			Label: "timer error",
			Axis:  AxisPacing,
			Value: v,
			Unit:  "us",
		})
	}
	l.Bottleneck, l.Why = attribute(c, r, env, l)
	return l
}

// limitLines lists the probed limits that apply to a cell, each with the amount that the result used.
func limitLines(c Cell, r *Result, env *Env, probe *Probe) []LimitLine {
	var ls []LimitLine
	add := func(name, label, axis string, value float64, unit string, used float64) {
		line := LimitLine{
			Name:  name,
			Label: label,
			Axis:  axis,
			Value: value,
			Unit:  unit,
			Used:  used,
		}
		if used > 0 && value > 0 {
			line.Fraction = used / value
			line.Unreliable = line.Fraction > LimitExceeded
		}
		ls = append(ls, line)
	}
	res := r.Resources
	acked := r.Throughput.AckedPerS
	span := r.spanS()

	// The probe writes records of 1 KiB. Its limits hardly apply to much smaller or larger messages.
	nearKiB := c.SizeBytes >= 512 && c.SizeBytes <= 2048
	if c.Flush == "sync" {
		v, ok := probe.GroupCommit(r.Load.Outstanding)
		if ok && nearKiB {
			label := fmt.Sprintf("group commit, %d in flight", r.Load.Outstanding)
			add(LimitGroup(r.Load.Outstanding), label, AxisRate, v, "msg/s", acked)
		}
		group, known := r.GroupSize()
		if p50, ok := probe.FlushP50(group * float64(c.SizeBytes) / 1024); ok {
			label := "one flush"
			if known && group >= 1.5 {
				label = fmt.Sprintf("one flush of %.0f msg", group)
			}
			add("flush.written", label, AxisLatency, p50, "us", 0)
			if known {
				flushesPerS := float64(*res.EngineFlushes) / span
				add("flush.written", "flushes, one at a time", AxisFlushes, 1e6/p50, "1/s", flushesPerS)
			}
		}
	} else if nearKiB {
		if v, ok := probe.value(LimitPwriteBatch); ok {
			add(LimitPwriteBatch, "pwrite of 64 KiB", AxisRate, v, "msg/s", acked)
		} else if v, ok := probe.value(LimitMemcpyRegion); ok {
			add(LimitMemcpyRegion, "memcpy of 1 KiB records", AxisRate, v, "msg/s", acked)
		}
	}

	if bw, ok := probe.WriteBW(); ok {
		used := r.Throughput.LogBytesPerS
		if res.DevWriteBytes != nil {
			used = float64(*res.DevWriteBytes) / span
		}
		add(LimitWriteBack, "write-back bandwidth", AxisDevWrite, bw, "B/s", used)
		// The same limit once more as a rate of messages, for the charts of that axis.
		perMsg := r.Throughput.LogBytesPerS / acked
		if acked > 0 && perMsg > 0 {
			add(LimitWriteBack, "write-back bandwidth", AxisRate, bw/perMsg, "msg/s", 0)
		}
	}

	// With more than one message in flight, a sync may cover several.
	singleSyncs := c.Flush == "sync" && r.Load.Outstanding == 1
	if v, ok := probe.FsyncPerSec(); ok && singleSyncs {
		add(LimitSync(StateWritten, 1), "single syncs", AxisRate, v, "msg/s", acked)
	}
	if c.Networked() {
		if v, ok := probe.LoopbackRPS(); ok {
			add(LimitLoopbackRate, "loopback, pipelined", AxisRate, v, "msg/s", acked)
		}
		if v, ok := probe.LoopbackRTT(); ok {
			add(LimitLoopbackRTT, "loopback round trip", AxisLatency, v, "us", 0)
		}
	}
	if v, ok := env.DirtyBackgroundBytes(); ok {
		add("vm.dirty_background", "background write-back starts", AxisDirty, v, "B", 0)
	}
	return ls
}

// DirtyBackgroundBytes returns the amount of dirty memory at which the kernel starts to write back by itself.
func (e *Env) DirtyBackgroundBytes() (float64, bool) {
	if e == nil {
		return 0, false
	}
	get := func(name string) float64 {
		v, err := strconv.ParseFloat(strings.TrimSpace(e.Host.Sysctl[name]), 64)
		if err != nil {
			return 0
		}
		return v
	}

	if v := get("vm.dirty_background_bytes"); v > 0 {
		return v, true
	}
	v := get("vm.dirty_background_ratio") / 100 * float64(e.Host.RAMBytes)
	return v, v > 0
}

// attribute names the bottleneck and gives the reason in a few words. It names one only if a measurement shows it.
func attribute(c Cell, r *Result, env *Env, l Limits) (Bottleneck, string) {
	res := r.Resources
	if r.MeasuredS <= 0 || r.Throughput.AckedPerS <= 0 {
		return BottleneckNone, "nothing was acknowledged"
	}
	offered := r.Throughput.OfferedPerS
	if r.Part == PartOpen && offered > 0 && r.Throughput.AckedPerS >= 0.995*offered {
		return BottleneckNone, "kept the offered rate"
	}

	// The generator comes first: if it cannot offer more, the result shows nothing about the limits of the target.
	generator := share(res.GenCPUS, res.GenCores*r.spanS())
	if generator != nil && *generator > gateGenCPU {
		return BottleneckGenerator, fmt.Sprintf("generator used %s of its CPU", percent(*generator))
	}
	if c.Driver == "null" {
		return BottleneckGenerator, "nothing but the harness runs"
	}

	for _, line := range l.Lines {
		switch {
		case line.Fraction < limitReached || line.Unreliable:
		case line.Axis == AxisFlushes,
			strings.HasPrefix(line.Name, "group."),
			strings.HasPrefix(line.Name, "sync."):
			return BottleneckFlush, fmt.Sprintf("%s of %s", percent(line.Fraction), line.Label)
		case line.Axis == AxisDevWrite:
			return BottleneckDisk, fmt.Sprintf("%s of %s", percent(line.Fraction), line.Label)
		case line.Name == LimitLoopbackRate:
			return BottleneckNetwork, fmt.Sprintf("%s of %s", percent(line.Fraction), line.Label)
		}
	}

	var cpu, host, foreign *float64
	if env != nil {
		capacity := float64(env.Host.CPUs) * r.spanS()
		cpu = share(res.ProcCPUS, capacity)
		host = share(res.HostCPUS, capacity)
		foreign = share(res.ForeignCPUS, capacity)
		if cpu != nil && res.TargetCPUS != nil {
			*cpu += *res.TargetCPUS / capacity
		}
	}
	if cpu != nil && *cpu >= limitReached {
		word := BottleneckEngineCPU
		if c.Networked() {
			word = BottleneckBrokerCPU
		}
		return word, fmt.Sprintf("%s of the host's CPU", percent(*cpu))
	}
	hostBusy := host != nil && *host >= limitReached
	othersBusy := foreign != nil && *foreign > gateForeign
	if cpu != nil && hostBusy && othersBusy {
		why := fmt.Sprintf("other processes used %s of the host's CPU, this run %s", percent(*foreign), percent(*cpu))
		return BottleneckOthers, why
	}

	if part, ok := atReplicas(c, r); ok && part >= replicaShare {
		why := fmt.Sprintf("%s of the way to an ack is to a replica, and its append and sync", percent(part))
		return BottleneckReplica, why
	}

	// Little's law holds in every closed loop. The window is the bottleneck only where each message is as fast as the
	// device allows, so that more of them in flight would raise the rate.
	n := r.Throughput.AckedPerS * r.Latency.Service.Mean / 1e6
	full := math.Abs(n-float64(r.Load.Outstanding)) <= 0.1*float64(r.Load.Outstanding)
	if full && asFastAsTheDevice(c, r, l) {
		return BottleneckWindow, fmt.Sprintf("%.0f in flight = rate × latency", n)
	}

	if cpu == nil {
		return BottleneckUnknown, "CPU time not offered"
	}
	return BottleneckUnknown, fmt.Sprintf("%s of CPU used, no probed limit reached", percent(*cpu))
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
