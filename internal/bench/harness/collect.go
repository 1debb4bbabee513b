package harness

import (
	"fmt"
	"math"
	"sort"
	"time"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// collect builds the result from the recordings. first and last are from before the load and after the final sync.
func (p *partRun) collect(first, last snapshot) *Outcome {
	w := p.wl
	all := p.all
	t0, t1 := p.win.t0.Load(), p.win.t1.Load()
	dur := seconds(t1 - t0)
	at0, at1 := p.near(t0), p.near(t1)
	if at0 == at1 || p.win.uneven && p.fault == nil {
		// The phase was shorter than the time between two snapshots, or a burst may be under way at its end.
		at0, at1 = &first, &last
	}

	out := &Outcome{profiles: p.profiles}
	r := &results.Result{
		Part:      p.part,
		Started:   p.clock.origin.Add(time.Duration(t0)).Round(0),
		MeasuredS: dur,
		AskedS:    w.Duration.Seconds(),
		TurnS:     p.turn.Seconds(),
		Load: results.Load{
			Mode:        p.part,
			Producers:   w.Cell.Producers,
			Window:      w.Cell.Window,
			Outstanding: w.outstanding(p.part),
		},
		Counts: all.counts,
		Target: p.can.Target,
	}
	out.Result = r
	external := w.Cell.Extra["target"] != "" || factor.External.Of(w.Cell.Driver)
	r.Claimed = external && p.target.Config["flushDiskType"] == ""
	r.Weakened = weakened(w.Cell, p.target.Config)
	r.Syncs = p.syncs()
	if p.part == results.PartOpen {
		r.Load.Arrival = w.Cell.Arrival
		r.Load.RatePerS = p.rate
		r.Load.RateFrom = p.from
		r.Load.Window = max(1, r.Load.Outstanding/w.Cell.Producers)
		r.Throughput.OfferedPerS = float64(all.counts.Due) / dur
		q := results.Summarize(all.wque)
		pace := results.Summarize(all.pacing)
		r.Latency.Queueing = &q
		r.Pacing = &pace
	}

	// With asynchronous replication the clock runs until the slave has caught up.
	r.Replication = p.replication(at0, at1, &first, &last)
	clock := dur
	if r.Replication != nil && r.Replication.ClockS > 0 {
		clock = r.Replication.ClockS
	}
	r.Throughput.AckedPerS = float64(all.inWindow) / clock
	r.Throughput.BodyBytesPerS = r.Throughput.AckedPerS * float64(w.Cell.SizeBytes)
	p.addShape(r)
	r.Latency.Response = results.Summarize(all.resp)
	r.Latency.Service = results.Summarize(all.wsvc)
	if all.failed.TotalCount() > 0 {
		f := results.Summarize(all.failed)
		r.Latency.Failed = &f
	}

	p.addConsumed(r, dur)
	r.Backlog = p.backlog
	r.Resources = p.resources(at0, at1, &first, &last)
	r.Bill = p.bill(&first, &last)
	if span := seconds(at1.at - at0.at); span > 0 {
		r.Throughput.LogBytesPerS = float64(r.Resources.LogBytes) / span
	}

	var dropped int
	r.Events, dropped = p.events.list(t0)
	if dropped > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("%d short events were not kept: the limit is %d", dropped, maxEvents))
	}
	r.Worst = p.worst(all)
	if all.timed {
		out.setBreakdown(all.spectrum)
	}
	p.loadPhases(all)
	p.notes(r, last.target)
	out.Hists, out.Rows = p.series(all)
	out.overTime(w.Cell)
	p.addNeighbour(out)
	return out
}

// loadPhases appends the warm-up, measure and drain phases.
func (p *partRun) loadPhases(all *recorder) {
	base := p.workers[0].base
	t0, t1 := p.win.t0.Load(), p.win.t1.Load()
	note := ""
	if warm := time.Duration(t0 - base); warm < p.wl.Warmup-time.Millisecond {
		note = fmt.Sprintf("shortened from %v: its share of --max-bytes was written", p.wl.Warmup)
	}
	steady := ""
	if !p.win.uneven {
		steady = steadiness(all.done, t0, t1)
	}
	p.phases = append(p.phases,
		results.Phase{
			Name:   results.PhaseWarmup,
			StartS: float64(base),
			EndS:   float64(t0),
			Note:   note,
		},
		results.Phase{
			Name:   results.PhaseMeasure,
			StartS: float64(t0),
			EndS:   float64(t1),
			Note:   steady,
		},
		results.Phase{
			Name:   results.PhaseDrain,
			StartS: float64(t1),
			EndS:   float64(p.clock.now()),
		},
	)
}

// steadiness compares the rates of the first and the last third of the measured phase. It returns a note if they differ
// by more than unsteady, else "".
func steadiness(done []interval, t0, t1 int64) string {
	var rates []float64
	for _, iv := range done {
		measured := iv.start >= t0 && iv.end <= t1
		length := iv.end - iv.start
		if measured && length > second/2 {
			rates = append(rates, float64(iv.acked)/seconds(length))
		}
	}

	n := len(rates) / 3
	if n == 0 {
		return ""
	}
	a := results.Median(rates[:n])
	b := results.Median(rates[len(rates)-n:])
	if a <= 0 || math.Abs(b/a-1) <= unsteady {
		return ""
	}
	return fmt.Sprintf("not_steady: the rate moved by %+.0f %% from the first third to the last", 100*(b/a-1))
}

// notes adds the caveats of a measurement to its result.
func (p *partRun) notes(r *results.Result, c Counters) {
	add := func(format string, args ...any) {
		r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
	}
	if why := p.win.cut.Load(); why != nil {
		add("measured %.1f s of %v: %s", r.MeasuredS, p.wl.Duration, *why)
	}
	if p.part == results.PartClosed && r.Latency.Service.N > 0 {
		// Little's law: the mean number in flight is the rate times the mean service time.
		n := r.Throughput.AckedPerS * r.Latency.Service.Mean / 1e6
		want := float64(r.Load.Outstanding)
		if math.Abs(n/want-1) > littleSlack {
			add("%.0f of %d messages were in flight on average; the others waited in the load generator",
				n, r.Load.Outstanding)
		}
	}
	if r.Counts.Delayed > 0 {
		add("%d messages were sent late: %d were in flight, which is the most", r.Counts.Delayed, r.Load.Outstanding)
	}
	if retain := p.wl.Cell.Bytes(results.FactorRetain); retain > c.LogBytes && p.ready == nil { // a share does not know the whole log
		add("no steady state: the log reached %s, and retention begins at %s", results.FormatBytes(float64(c.LogBytes)), factor.FormatSize(retain))
	}
	if r.Counts.Unfinished > 0 && p.fault == nil {
		add("%d messages had no response %v after the end and count at their age", r.Counts.Unfinished, p.wl.Grace)
	}
	if c.Unprepared > 0 {
		add("%d segments were used before they had been prepared", c.Unprepared)
	}
}

// worst returns the slowest messages, slowest first, each with its cause.
func (p *partRun) worst(all *recorder) []results.Sample {
	t0 := p.win.t0.Load()
	ws := append(worstHeap(nil), all.worst...)
	sortWorst(ws)
	out := make([]results.Sample, 0, len(ws))
	for _, s := range ws {
		phase := results.PhaseMeasure
		if s.late {
			phase = results.PhaseDrain
		}
		cause, during := p.events.explain(&s, p.watched)
		var parts results.Spent
		if all.timed {
			parts = spent(s.resp, &s.parts)
		}
		out = append(out, results.Sample{
			TS:         seconds(s.due - t0),
			Phase:      phase,
			ResponseUS: us(s.resp),
			ServiceUS:  us(s.svc),
			QueueingUS: us(s.que),
			Worker:     s.worker,
			Seq:        s.seq,
			Cause:      cause,
			During:     during,
			Spent:      parts,
		})
	}
	return out
}

// us converts nanoseconds to microseconds.
func us(ns int64) float64 {
	return float64(ns) / 1e3
}

// sortWorst puts the slowest message first and breaks ties by sequence. ws is no heap afterwards.
func sortWorst(ws worstHeap) {
	sort.Slice(ws, func(i, j int) bool {
		if ws[i].resp != ws[j].resp {
			return ws[i].resp > ws[j].resp
		}
		return ws[i].seq < ws[j].seq
	})
}

// diff returns b - a, or nil if either was not counted.
func diff[T int64 | float64](a, b *T) *T {
	if a == nil || b == nil {
		return nil
	}
	return new(*b - *a)
}

// resources returns the differences between a and b, the ends of the measured phase. first and last are from before
// the load and from after the final sync.
func (p *partRun) resources(a, b, first, last *snapshot) results.Resources {
	span := seconds(b.at - a.at)
	proc := float64(b.procCPU-a.procCPU) / 1e9
	if helpers := diff(a.target.ClientNanos, b.target.ClientNanos); helpers != nil {
		proc += float64(*helpers) / 1e9
	}

	res := results.Resources{
		SpanS:         span,
		GenCores:      float64(len(p.workers)),
		ProcCPUS:      &proc,
		ProcWaitS:     diff(a.procWait, b.procWait),
		HostCPUS:      diff(a.hostCPU, b.hostCPU),
		StealS:        diff(a.steal, b.steal),
		AllocBytes:    int64(b.allocB - a.allocB),
		Allocs:        int64(b.allocs - a.allocs),
		GCs:           int64(b.gcs - a.gcs),
		LogBytes:      b.target.LogBytes - a.target.LogBytes,
		EngineFlushes: diff(a.target.Flushes, b.target.Flushes),
		EngineWrites:  diff(a.target.Writes, b.target.Writes),
		EarlyAcks:     diff(first.target.EarlyAcks, last.target.EarlyAcks),
		Bucket:        b.target.Bucket.Since(a.target.Bucket),
		PrepareBytes:  b.target.PreparedBytes - a.target.PreparedBytes,
		DevWriteBytes: diff(a.disk.WriteBytes, b.disk.WriteBytes),
		DevWrites:     diff(a.disk.Writes, b.disk.Writes),
		DevReadBytes:  diff(a.disk.ReadBytes, b.disk.ReadBytes),
		DevFlushes:    diff(a.disk.Flushes, b.disk.Flushes),
		SwapInOut:     diff(first.swap, last.swap),
		CtxSwitches:   b.ctx - a.ctx,
		FreeDiskFrac:  last.freeFrac,
	}
	if p.guests == nil { // they report their counts late
		res.SpanAcked = b.stored - a.stored
	}
	if periods := b.quota.Periods - a.quota.Periods; periods > 0 {
		res.Throttled = new(float64(b.quota.Throttled-a.quota.Throttled) / float64(periods))
	}
	res.GCPauseP50US, res.GCPauseMaxUS = pausesBetween(a.pauses, b.pauses)
	if p.watched {
		res.TargetGCPauseMaxUS = new(us(p.longestGC))
	}

	if p.guests != nil {
		res.GenCPUS = new(max(0, seconds(*b.target.ClientNanos-*a.target.ClientNanos)))
	} else if gen := p.generatorCPU(span); gen != nil {
		res.GenCPUS = gen
		if !p.wl.Cell.Networked() {
			res.EngineCPUS = new(max(0, proc-*gen))
		}
	}
	outside := p.targetUse(&res, a, b)
	if res.HostCPUS != nil {
		res.ForeignCPUS = new(max(0, *res.HostCPUS-proc-outside))
	}

	if a.mhz != nil && b.mhz != nil {
		f := *b.mhz / *a.mhz - 1
		res.FreqChange = new(max(f, -f))
	}
	// Round(0) strips the monotonic reading, so wall - mono shows any step of the wall clock.
	wall := b.wall.Round(0).Sub(a.wall.Round(0))
	mono := b.wall.Sub(a.wall)
	res.ClockStepUS = new(float64(wall-mono) / 1e3)

	for i := range p.snaps {
		s := &p.snaps[i]
		res.RSSMaxBytes = max(res.RSSMaxBytes, s.rss)
		if s.freeFrac != nil && res.FreeDiskFrac != nil && *s.freeFrac < *res.FreeDiskFrac {
			res.FreeDiskFrac = s.freeFrac
		}
		measured := s.at >= a.at && s.at <= b.at
		if measured && s.dirty != nil {
			res.DirtyMaxBytes = max(res.DirtyMaxBytes, *s.dirty)
		}
	}
	p.deviceShares(&res, first, last)
	return res
}

// compileSeconds returns the CPU time that the compilers of the target took. A thread that has ended takes its time along.
func compileSeconds(a, b *snapshot) float64 {
	ns := diff(a.target.CompileNanos, b.target.CompileNanos)
	if ns == nil {
		return 0
	}
	return seconds(max(0, *ns))
}

// targetUse adds the resources that the target's processes used, and returns their CPU seconds.
func (p *partRun) targetUse(res *results.Resources, a, b *snapshot) (cpu float64) {
	ns := diff(a.target.CPUNanos, b.target.CPUNanos)
	if ns == nil {
		return 0
	}

	cpu = float64(*ns) / 1e9
	res.TargetCPUS = new(cpu)
	res.EngineCPUS = new(cpu)
	res.CompileCPUS = compileSeconds(a, b)
	res.TargetSyscalls = diff(a.target.Syscalls, b.target.Syscalls)
	for i := range p.snaps {
		t := &p.snaps[i].target
		if t.RSSBytes != nil {
			res.TargetRSSMaxBytes = max(res.TargetRSSMaxBytes, *t.RSSBytes)
		}
		if t.RSSAnonBytes != nil {
			res.TargetRSSAnonMaxBytes = max(res.TargetRSSAnonMaxBytes, *t.RSSAnonBytes)
		}
	}
	return cpu
}

// replication returns the figures of the nodes that hold one log; nil where there is one only.
func (p *partRun) replication(a, b, first, last *snapshot) *results.Replication {
	if !p.wl.Cell.Mode().Replicated() {
		return nil
	}

	r := &results.Replication{Stock: p.can.Stock}
	if t1 := p.win.t1.Load(); p.caught > 0 {
		r.CatchUpS = max(0, seconds(p.caught-t1))
		if p.wl.Cell.Mode().Lags() {
			// An acknowledged message counts as replicated only once it is on the slave: the clock runs until then.
			r.ClockS = seconds(t1-p.win.t0.Load()) + r.CatchUpS
		}
	}

	var pair pairing
	for i := range p.snaps {
		s := &p.snaps[i]
		r.Alone = r.Alone || pair.broken(s.target.Replicas)
		measured := s.at >= a.at && s.at <= b.at
		if t := s.target.Replicas; t != nil && measured {
			r.Samples++
			r.LagMaxBytes = max(r.LagMaxBytes, t.LagBytes)
			r.UnflushedMaxBytes = max(r.UnflushedMaxBytes, t.Unflushed)
		}
	}

	if x, y := a.target.Replicas, b.target.Replicas; x != nil && y != nil {
		r.Hops = hopsBetween(x.Hops, y.Hops)
	}
	if x, y := first.target.Replicas, last.target.Replicas; x != nil && y != nil {
		r.Nodes = nodesBetween(x.Nodes, y.Nodes)
	}
	return r
}

// hopsBetween returns the count and the mean of each kind of wait that occurred between two readings.
func hopsBetween(a, b []ReplicaHop) (hops []results.ReplicaHop) {
	before := map[string]ReplicaHop{}
	for _, h := range a {
		before[h.Name] = h
	}
	for _, h := range b {
		n := h.Count - before[h.Name].Count
		if n > 0 {
			meanUS := us(h.Nanos-before[h.Name].Nanos) / float64(n)
			hops = append(hops, results.ReplicaHop{
				Name:   h.Name,
				N:      n,
				MeanUS: meanUS,
			})
		}
	}
	return hops
}

// nodesBetween returns the bytes that each node wrote between two readings. It skips a node that either one lacks.
func nodesBetween(a, b []ReplicaNode) (nodes []results.ReplicaNode) {
	before := map[string]ReplicaNode{}
	for _, n := range a {
		before[n.ID] = n
	}
	for _, n := range b {
		o, ok := before[n.ID]
		if !ok {
			continue
		}
		node := results.ReplicaNode{ID: n.ID, LogBytes: n.LogBytes - o.LogBytes}
		// The kernel does not count a write to a page that is already dirty, such as one of a segment just prepared.
		// If a node seems to have written less than its log, the amount is unknown.
		written := n.Written - o.Written - (n.Prepared - o.Prepared)
		if n.Written > 0 && written >= node.LogBytes {
			node.WrittenBytes = &written
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// deviceShares fills in the figures that can only be measured over the whole load, from a quiet disk to a final
// sync. Write-back lags behind the log, so differences over the measured phase alone would compare one second's bytes
// with another's. The measured phase gets its share by log bytes.
func (p *partRun) deviceShares(res *results.Resources, first, last *snapshot) {
	dev := diff(first.disk.WriteBytes, last.disk.WriteBytes)
	log := last.target.LogBytes - first.target.LogBytes
	if dev == nil || log <= 0 || !p.wl.Cell.Stores() || p.fault != nil { // a fault has no final sync
		return
	}

	prep := last.target.PreparedBytes - first.target.PreparedBytes
	share := float64(res.LogBytes) / float64(log)
	written, apart := p.written(first, last)
	res.DevFinalBytes = new(int64(float64(*written-prep)*share) + res.PrepareBytes)
	if apart && res.DevWriteBytes != nil && *dev > 0 && p.turn == 0 {
		foreign := float64(*dev-*written) / float64(*dev)
		res.ForeignDevBytes = new(int64(foreign * float64(*res.DevWriteBytes)))
	}
}

// generatorCPU returns the seconds spent building and recording messages, scaled from the measured phase to the span
// that the other counters cover. This is the CPU time of a locked thread less the time inside
// Send, or else the time outside Send and outside waiting. It returns nil for a closed loop against the null
// driver: nothing else runs there, so there is nothing to separate.
func (p *partRun) generatorCPU(span float64) *float64 {
	var ns float64
	for _, w := range p.workers {
		if w.sleeps() {
			if w.cpuNs == 0 {
				return nil
			}
			measured := seconds(p.win.t1.Load() - p.win.t0.Load())
			ns += float64(w.cpuNs) * span / measured
			continue
		}
		if p.driver.Name() == factor.Null {
			return nil
		}
		load := seconds(p.win.t1.Load() - w.base)
		ns += float64(w.makeNs) * span / load
	}
	return new(ns / 1e9)
}

// series makes the rows and histograms of every second.
func (p *partRun) series(all *recorder) ([]results.Hist, []results.Row) {
	t0, t1 := p.win.t0.Load(), p.win.t1.Load()
	hist := func(name string, h results.Hist) results.Hist {
		h.Part = p.part
		h.Name = name
		return h
	}

	whole := results.Hist{Whole: true, DurS: seconds(t1 - t0)}
	var hists []results.Hist
	add := func(name string, h results.Hist) {
		hists = append(hists, hist(name, h))
	}
	whole.H = all.resp
	add(results.HistResponse, whole)
	whole.H = all.wsvc
	add(results.HistService, whole)
	if all.open {
		whole.H = all.wque
		add(results.HistQueueing, whole)
		whole.H = all.pacing
		add(results.HistPacing, whole)
	}
	if all.failed.TotalCount() > 0 {
		whole.H = all.failed
		add(results.HistFailed, whole)
	}
	if p.e2e != nil {
		whole.H = p.e2e
		add(results.HistE2E, whole)
	}

	var rows []results.Row
	for _, iv := range all.done {
		dur := seconds(iv.end - iv.start)
		// A rate over the few milliseconds at the end of a phase is meaningless.
		if dur < 0.02 {
			continue
		}

		row := results.Row{
			Part:       p.part,
			TS:         seconds(iv.start - t0),
			DurS:       dur,
			Acked:      float64(iv.acked) / dur,
			Errors:     iv.errors,
			ServiceP99: us(iv.svcP99),
		}
		switch {
		case iv.start < t0:
			row.Phase = results.PhaseWarmup
		case iv.start >= t1:
			row.Phase = results.PhaseDrain
		default:
			row.Phase = results.PhaseMeasure
		}
		if iv.resp != nil && iv.kept > 0 {
			row.P50 = us(iv.resp.ValueAtPercentile(50))
			row.P99 = us(iv.resp.ValueAtPercentile(99))
			row.Max = us(iv.resp.Max())
			// The warm-up before a backlog is consumed is what the producers' latency is compared with.
			if row.Phase == results.PhaseMeasure || row.Phase == results.PhaseWarmup && p.backlog != nil {
				add(results.HistResponse, results.Hist{
					TS:   row.TS,
					DurS: dur,
					H:    iv.resp,
				})
			}
		}
		p.systemRow(&row, iv, all.open)
		if p.win.uneven && iv.start >= t0 {
			row.Offered = float64(p.dueIn(iv)) / dur
		}
		rows = append(rows, row)
	}
	return hists, rows
}

// systemRow adds the differences between the snapshots at both ends of an interval.
func (p *partRun) systemRow(row *results.Row, iv interval, open bool) {
	// Leave the columns empty unless both snapshots are close to the ends of the interval, and far enough apart.
	a, b := p.near(iv.start), p.near(iv.end)
	span := seconds(b.at - a.at)
	startAligned := abs(a.at-iv.start) <= second/4
	endAligned := abs(b.at-iv.end) <= second/4
	aligned := startAligned && endAligned
	if span < 0.02 || !aligned {
		return
	}

	perS := func(v *int64) *float64 {
		if v == nil {
			return nil
		}
		return new(float64(*v) / span)
	}
	if open {
		row.Offered = float64(b.due-a.due) / span
		row.Backlog = b.due - b.acked
	} else {
		row.Offered = float64(b.sent-a.sent) / span
		row.Backlog = b.sent - b.acked
	}
	row.Consumed = float64(b.consumed-a.consumed) / span
	row.CPU = float64(b.procCPU-a.procCPU) / 1e9 / span
	row.DevWrite = perS(diff(a.disk.WriteBytes, b.disk.WriteBytes))
	row.DevRead = perS(diff(a.disk.ReadBytes, b.disk.ReadBytes))
	row.DevFlushes = perS(diff(a.disk.Flushes, b.disk.Flushes))
	row.Flushes = perS(diff(a.target.Flushes, b.target.Flushes))
	row.DirtyBytes = b.dirty
	row.RSSBytes = b.rss
	row.Goroutines = b.goroutines
	_, row.GCPauseUS = pausesBetween(a.pauses, b.pauses)
}
