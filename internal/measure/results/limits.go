package results

import (
	"fmt"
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
	l.Bottleneck, l.Why = attribute(c.With(r.Setting), r, env, l)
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
	if c.Networked() && len(r.Hosts) == 0 {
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
