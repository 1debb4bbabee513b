package results

import (
	"fmt"
	"math"
	"slices"
	"time"

	"rmq/internal/measure/factor"
)

// Names of gates, as result.json has them.
const (
	nameVerify      = "verify"
	nameErrors      = "errors"
	nameSustained   = "load taken"
	nameBacklog     = "backlog"
	nameUpload      = "upload"
	nameEarlyAcks   = "early acks"
	nameFlushes     = "durability class"
	nameNodeSyncs   = "node syncs"
	nameCopies      = "copies"
	nameSetting     = "durability setting"
	nameMeasured    = "measured time"
	nameForeignCPU  = "foreign CPU"
	nameStealTime   = "steal"
	nameQuota       = "CPU quota"
	nameForeignIO   = "foreign device I/O"
	namePacing      = "pacing error"
	nameGenerator   = "generator CPU"
	nameDeviceBytes = "device bytes / log bytes"
	nameFreeDisk    = "free disk"
	nameFrequency   = "CPU frequency change"
	nameSwap        = "swap"
	nameClock       = "clock step"
	nameRange       = "samples in range"
)

// Bounds of the gates. docs/reference/format/results.md gives their reasons.
const (
	gateLeastTime   = 0.5                    // of the requested duration
	gateForeignBPS  = 1 << 20                // the most that a quiet machine writes, B/s
	gatePacingFrac  = 0.10                   // of the response p50 …
	gatePacingFloor = 200 * time.Microsecond // … but not below the precision of a timer
	gatePacingMax   = time.Millisecond
	gateGenCPU      = 0.70 // of the generator's cores
	gateSteal       = 0.02 // of all cores
	gateThrottled   = 0.01 // of the periods
	gateForeign     = 0.05 // of all cores, or of the disk's writes
	gateFreq        = 0.05
	gateFreeDisk    = 0.15
	gateClockStep   = time.Millisecond // always allowed …
	gateClockSlew   = 500e-6           // … plus the slew of NTP, as a share of the measured time
	gateWriteAsync  = 1.05             // device bytes / log bytes
	gateWriteSync   = 1.30             // at groups of 8 and more
	gateWriteLow    = 0.90

	deviceBlockBytes = 4096
)

// Judge fills in everything about a result that follows from its measurements: durability class,
// limits, bottleneck, gates and grade. env and probe may be nil; gates that need them are
// then unverified. Judging twice gives the same result.
func (r *Result) Judge(c Cell, env *Env, probe *Probe) {
	fsType := ""
	cpus := 0
	if env != nil {
		fsType = env.Disk.FSType
		cpus = env.Host.CPUs
	}
	if c.Fault() == FaultPowerCut {
		// The stores were on an emulated drive, whatever holds its files.
		fsType = "ext4"
		probe = nil
	}
	if len(r.Hosts) > 0 {
		cpus = 0 // each host has its own
	}

	stock := r.Replication != nil && r.Replication.Stock
	r.Class, r.ClassNote = DurabilityClass(c, fsType, stock)
	r.Claimed = r.Claimed || r.unchecked(c)
	r.Limits = limitsOf(c, r, env, probe)
	r.Gates = gatesOf(c, r, fsType, cpus, probe)
	r.grade()
	r.KeptPerS = r.keptRate(c)
}

// spanS returns the seconds that the counters of resources cover. It differs from the measured time where that was
// short, because the counters are read once a second.
func (r *Result) spanS() float64 {
	switch {
	case r.Resources.SpanS > 0:
		return r.Resources.SpanS
	case r.Resources.LogBytes > 0 && r.Throughput.LogBytesPerS > 0: // older results have no span_s
		return float64(r.Resources.LogBytes) / r.Throughput.LogBytesPerS
	}
	return r.MeasuredS
}

// OverMeasured scales a counter of [Resources] from the time that it covers to the measured time, so that it can be divided
// by a number of messages.
func (r *Result) OverMeasured(counter float64) float64 {
	if r.Resources.SpanS <= 0 || r.MeasuredS <= 0 {
		return counter
	}
	return counter * r.MeasuredS / r.Resources.SpanS
}

// FailedGates lists the gates that failed.
func (r *Result) FailedGates() []Gate {
	return r.gatesWith(GateFailed)
}

// UnverifiedGates lists the gates for which the host offered no counter.
func (r *Result) UnverifiedGates() []Gate {
	return r.gatesWith(GateUnverified)
}

func (r *Result) gatesWith(s GateStatus) []Gate {
	var gs []Gate
	for _, g := range r.Gates {
		if g.Status == s {
			gs = append(gs, g)
		}
	}
	return gs
}

// gateList collects gates. A nil value was not measured.
type gateList []Gate

// add appends a gate that passed or failed. The returned pointer is valid until the next gate is added.
func (l *gateList) add(name, value, limit string, ok bool) *Gate {
	g := Gate{
		Name:   name,
		Value:  value,
		Limit:  limit,
		Status: GateFailed,
	}
	if ok {
		g.Status = GatePassed
	}
	*l = append(*l, g)
	return &(*l)[len(*l)-1]
}

// require appends a gate whose failure breaks the result. The note is kept only after a failure.
func (l *gateList) require(name, value, limit string, ok bool, note string) {
	g := l.add(name, value, limit, ok)
	g.Breaks = true
	if !ok {
		g.Note = note
	}
}

// unverified appends a gate that could not be checked. note gives the reason.
func (l *gateList) unverified(name, limit, note string) {
	*l = append(*l, Gate{
		Name:   name,
		Value:  "n/a",
		Limit:  limit,
		Status: GateUnverified,
		Note:   note,
	})
}

// fraction adds a gate on v ≤ limit, both shares of one. Without a value the gate is unverified, with the note missing.
func (l *gateList) fraction(name string, v *float64, limit float64, missing string) {
	text := "≤ " + FormatPercent(limit)
	if v == nil || math.IsNaN(*v) || math.IsInf(*v, 0) {
		l.unverified(name, text, missing)
		return
	}

	// The kernel counts in ticks, so over a short time a share can come out above one.
	share := min(*v, 1)
	g := l.add(name, FormatPercent(share), text, share <= limit)
	g.Amount = share
}

// gatesOf checks every gate that applies to the cell.
func gatesOf(c Cell, r *Result, fsType string, cpus int, probe *Probe) []Gate {
	var l gateList
	res := r.Resources
	span := r.spanS()
	capacity := float64(cpus) * span // core-seconds of the machine

	// The gates of the load generator and the machine only mark a result as disturbed, unless Run.Strict names them.
	pacingGate(&l, r)
	if r.Part == PartOpen || res.GenCPUS != nil {
		used := share(res.GenCPUS, res.GenCores*span)
		l.fraction(nameGenerator, used, gateGenCPU, "thread CPU times not offered")
	}
	steal, foreign := share(res.StealS, capacity), share(res.ForeignCPUS, capacity)
	if len(r.Hosts) > 0 {
		steal = r.worstHost(func(h HostUse) *float64 { return h.StealS })
		foreign = r.worstHost(func(h HostUse) *float64 { return h.ForeignCPUS })
	}
	l.fraction(nameStealTime, steal, gateSteal, "/proc/stat offers no steal time")
	l.fraction(nameForeignCPU, foreign, gateForeign, "host CPU times not offered")
	if res.Throttled != nil {
		l.fraction(nameQuota, res.Throttled, gateThrottled, "")
	}
	if c.Stores() {
		foreignWritesGate(&l, r, probe)
	}
	l.fraction(nameFrequency, res.FreqChange, gateFreq, "frequency not offered")
	if res.SwapInOut == nil {
		l.unverified(nameSwap, "0 pages", "swap counters not offered")
	} else {
		pages := *res.SwapInOut
		l.add(nameSwap, fmt.Sprintf("%d pages", pages), "0 pages", pages == 0)
	}

	measuredGate(&l, r)

	// NTP slews the wall clock, so the limit grows with the measured time.
	stepLimit := gateClockStep + time.Duration(gateClockSlew*r.MeasuredS*1e9)
	if res.ClockStepUS == nil {
		l.unverified(nameClock, "≤ "+FormatDuration(stepLimit), "not measured")
	} else {
		step := time.Duration(math.Abs(*res.ClockStepUS) * 1000)
		l.add(nameClock, FormatDuration(step), "≤ "+FormatDuration(stepLimit), step <= stepLimit)
	}

	if c.Stores() {
		freeDiskGate(&l, r)
	}

	sustainedGate(&l, r, cpus)
	backlogGate(&l, c, r)
	uploadGate(&l, r)
	l.excuseEarlyEnd(r)
	errorsGate(&l, r, cpus)
	outside := r.Counts.OutOfRange
	l.add(nameRange, fmt.Sprintf("%d outside", outside), "0 outside", outside == 0)

	// A driver that stores nothing has no messages to read back and no flushes to count.
	if c.Stores() {
		if r.Fault != nil {
			faultGate(&l, c, r)
		} else {
			verifyGate(&l, c, r.Verify)
		}
		killGate(&l, r)
		earlyAcksGate(&l, c, r)
		settingGate(&l, r)
		copiesGate(&l, r)
		nodeSyncsGate(&l, c, r)
		flushGate(&l, c, r, fsType)
		deviceBytesGate(&l, c, r, fsType)
	}
	return l
}

// measuredGate checks that enough was measured for a rate. Results without the requested duration pass.
func measuredGate(l *gateList, r *Result) {
	if r.AskedS <= 0 {
		return
	}
	least := gateLeastTime * r.AskedS
	limit := "≥ " + FormatUS(least*1e6)
	g := l.add(nameMeasured, FormatUS(r.MeasuredS*1e6), limit, r.MeasuredS >= least)
	g.Breaks = true
	if g.Status == GateFailed && !r.DiskFull() {
		g.Note = "the part ended early: allow more bytes (--max-bytes) or ask for less time (--duration)"
	}
}

// ofWritten marks a share of writes on a disk that was not probed. It does not show how busy the disk was.
const ofWritten = "of what was written"

// foreignWritesGate compares the writes of other processes with the bandwidth of the disk or, where that was not
// probed, with the writes of the target. A log line does not disturb a target that writes next to nothing.
func foreignWritesGate(l *gateList, r *Result, probe *Probe) {
	res := r.Resources
	span := r.spanS()
	limit := "≤ " + FormatPercent(gateForeign)
	if res.ForeignDevBytes == nil || res.DevWriteBytes == nil || span <= 0 {
		l.unverified(nameForeignIO, limit, "device counters not offered")
		return
	}

	foreign := float64(*res.ForeignDevBytes) / span
	of := float64(*res.DevWriteBytes) / span
	what := ofWritten
	if bw, ok := probe.WriteBW(); ok && bw > of {
		of = bw
		what = "of what the disk can write"
	}

	part := foreign / max(of, 1)
	quiet := part <= gateForeign || foreign <= gateForeignBPS
	g := l.add(nameForeignIO, FormatPercent(part), limit, quiet)
	g.Amount = part
	g.Note = what
}

// pacingGate checks that the generator of an open loop sent its messages on time.
func pacingGate(l *gateList, r *Result) {
	if r.Part != PartOpen {
		return
	}
	limit := time.Duration(gatePacingFrac * r.Latency.Response.P50 * 1000)
	limit = min(max(limit, gatePacingFloor), gatePacingMax)
	text := "p99 ≤ " + FormatDuration(limit)
	if r.Pacing == nil || r.Pacing.N == 0 {
		l.unverified(namePacing, text, "no pacing histogram")
		return
	}

	p99 := time.Duration(r.Pacing.P99 * 1000)
	g := l.add(namePacing, "p99 "+FormatDuration(p99), text, p99 <= limit)
	if g.Status == GatePassed && r.Pacing.P99 > gatePacingFrac*r.Latency.Response.P50 {
		g.Note = "more than 10 % of the median latency: read the service time beside it"
	}
}

// verifyGate checks the outcome of reading the messages back.
func verifyGate(l *gateList, c Cell, v *Verify) {
	const limit = "nothing lost, doubled, damaged or reordered"
	if v == nil {
		l.unverified(nameVerify, limit, "not read back")
		return
	}

	value := fmt.Sprintf("%d acked, %d by queue, %d by scan", v.Acked, v.ByQueue, v.ByScan)
	g := l.add(nameVerify, value, limit, v.OK())
	g.Breaks = true
	if g.Status == GateFailed {
		g.Note = v.Said()
		if v.NoScan == "" && v.ByQueue != v.ByScan {
			g.Note += "; the two counts differ"
		}
	} else if v.Expired > 0 && c.Extra[FactorRetain] == "" {
		g.Note = fmt.Sprintf("retention removed %d messages before they were read back: give the broker more disk",
			v.Expired)
	} else if v.NoScan != "" {
		g.Note = v.NoScan
		if v.Reordered > 0 {
			g.Note += fmt.Sprintf("; %d messages of one connection were stored out of order", v.Reordered)
		}
	}
}

// EarlyAcks reports whether the target has acknowledged before the promised flush, by its own counters.
func (r *Result) EarlyAcks() bool {
	tooFewSyncs := slices.ContainsFunc(r.FailedGates(), func(g Gate) bool { return g.Name == nameNodeSyncs })
	return tooFewSyncs || r.Resources.EarlyAcks != nil && *r.Resources.EarlyAcks > 0
}

// earlyAcksGate checks, by the engine's own counter, that each message was as safe as promised when it was
// acknowledged. An engine that acknowledges first and flushes afterwards has the right number of device flushes, so no
// other gate would catch it.
func earlyAcksGate(l *gateList, c Cell, r *Result) {
	if r.Resources.EarlyAcks == nil {
		return // few targets count this
	}
	n := *r.Resources.EarlyAcks
	note := fmt.Sprintf("the engine acknowledged %d times before the promised flush (%s)", n, c.Flush)
	l.require(nameEarlyAcks, fmt.Sprint(n), "0", n == 0, note)
}

// flushGate checks that the promised flushes reached the device.
func flushGate(l *gateList, c Cell, r *Result, fsType string) {
	const name = nameFlushes
	acked := float64(r.Counts.Acked)
	// DLedger acknowledges from the page cache whatever the flush mode, so it promises no flushes.
	if MemoryFS(fsType) || c.Flush == "sync" && r.Class == ClassD4 {
		l.unverified(name, "device flushes", r.ClassNote)
		return
	}

	// Asynchronous flush promises no flushes either. The gate only checks that the target does not flush each message.
	n := counter(r.Resources.DevFlushes)
	limit := "not one device flush per message"
	ok := acked < 100 || n < acked/2
	if c.Flush == "sync" {
		need := leastFlushes(r)
		limit = fmt.Sprintf("≥ %s device flushes", FormatCount(need))
		ok = n >= need
	}

	if r.Resources.DevFlushes == nil {
		l.unverified(name, limit, "the device counts no flushes")
		return
	}
	g := l.add(name, FormatCount(n)+" device flushes", limit, ok)
	g.Breaks = c.Flush == "sync"
}

// leastFlushes returns the fewest device flushes with which every message can have been on the disk before its
// acknowledgement.
//
// There are two bounds. First, one flush covers at most the messages in flight. Second, each message waits for a flush
// that began after it arrived, so no gap between flushes is longer than the slowest answer: at a steady rate, gaps no
// longer than p99 cover 99 % of the time. The second bound decides in an open loop, where thousands of messages may be
// in flight and few are.
func leastFlushes(r *Result) float64 {
	// Messages acknowledged after the measured phase had their flushes after it, too.
	acked := min(float64(r.Counts.Acked), r.Answered())
	// Leave a margin: the counter is not read at the very moments of the first and the last ack.
	need := math.Floor(0.99*acked/float64(max(r.Load.Outstanding, 1))) - 2

	// A target that does not take the load answers some messages much later than any percentile shows.
	if r.Part == PartOpen && !r.Load.Uneven && r.sustained() && r.Latency.Service.N > 0 {
		longest := r.Latency.Service.P99 + 1e6/r.Throughput.AckedPerS
		need = max(need, math.Floor(0.5*r.MeasuredS*1e6/longest)-2)
	}
	return max(1, need)
}

// deviceBytesGate compares the bytes written to the device with the bytes appended to the log.
func deviceBytesGate(l *gateList, c Cell, r *Result, fsType string) {
	const name = nameDeviceBytes
	res := r.Resources
	if c.Extra["compression"] != "" && !factor.IsRMQ(c.Driver) {
		return // the size of its log is not known
	}
	high := gateWriteAsync
	if c.Flush == "sync" {
		high = gateWriteSync
		g, ok := r.GroupSize()
		if ok && g < 8 {
			return // each flush writes at least one block: no band for small groups
		}
		if ok {
			// The block that a flush ends in is written again by the next one.
			perFlush := float64(res.LogBytes) / float64(*res.EngineFlushes)
			high = max(high, gateWriteAsync+deviceBlockBytes/perFlush)
		}
	}

	limit := fmt.Sprintf("%.2f to %.2f", gateWriteLow, high)
	switch {
	case MemoryFS(fsType):
		l.unverified(name, limit, fsType+" has no device")
	case res.DevFinalBytes == nil:
		l.unverified(name, limit, "device counters not offered")
	case res.LogBytes == 0:
		l.unverified(name, limit, "nothing was written")
	case r.WriteAmplification() == nil:
		l.unverified(name, limit, "the nodes do not tell what they wrote")
	default:
		a := r.WriteAmplification()
		inBand := *a >= gateWriteLow && *a <= high
		l.add(name, fmt.Sprintf("%.2f", *a), limit, inBand)
	}
}

// WriteAmplification returns the device bytes per byte of log, up to the end of a final sync and without the
// preparation of segments. All nodes share the device, so its bytes are divided by their number. The result is nil
// where the device has no counter or the number of nodes is not known.
func (r *Result) WriteAmplification() *float64 {
	if r.Resources.DevFinalBytes == nil || r.Resources.LogBytes <= 0 {
		return nil
	}
	copies := 1
	if r.Replication != nil {
		copies = len(r.Replication.Nodes)
		if copies == 0 {
			return nil
		}
	}
	written := r.Resources.DevFinalBytes
	return new(float64(*written-r.Resources.PrepareBytes) / float64(r.Resources.LogBytes) / float64(copies))
}

// GroupSize is the mean number of messages per flush.
func (r *Result) GroupSize() (float64, bool) {
	if r.Resources.EngineFlushes == nil || *r.Resources.EngineFlushes == 0 {
		return 0, false
	}
	return float64(r.Counts.Acked) / r.OverMeasured(float64(*r.Resources.EngineFlushes)), true
}

// share is part / whole, nil where either is not known.
func share(part *float64, whole float64) *float64 {
	if part == nil || whole <= 0 {
		return nil
	}
	return new(*part / whole)
}
