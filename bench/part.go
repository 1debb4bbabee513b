package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/internal/diskstats"
	"rmq/internal/lab/ledger"
	"rmq/internal/run"
	"rmq/internal/vfs"
	"rmq/message"
	"rmq/results"
)

const (
	settledDirty  = 64 << 20 // dirty bytes in the page cache that still count as idle
	quietPerCheck = 1 << 20  // device bytes in settleCheck that still count as idle
	settleCheck   = 100 * time.Millisecond
	settlePatient = 2 * time.Second // beyond Workload.Settle: a disk that others use never becomes quiet
	sampleCheck   = 20 * time.Millisecond
	progressEvery = 250 * time.Millisecond
	warmupShare   = 4    // of the bytes that a part may write, one in so many may go into warm-up
	littleSlack   = 0.10 // how far the mean in flight (Little's law) may differ from the window without a note
	unsteady      = 0.10 // how far the rate may drift during the measured phase without a note
)

// partRun is one part of one repetition of a cell.
type partRun struct {
	wl      *Workload
	part    results.Part
	rate    float64 // of the open loop
	from    string  // where the rate comes from
	driver  Driver
	dir     string // its own, existing, empty
	runID   uint64
	seed    uint64
	report  func(Progress) // never nil
	sleep   func(time.Duration)
	target  *results.Target // filled with the effective configuration
	can     SessionAbilities
	again   bool // another part of the same cell is next
	clock   *clock
	win     *window
	events  *eventLog
	disk    diskstats.Device
	workers []*worker
	phases  []results.Phase  // in ns of the clock until the end
	caught  int64            // when every replica held everything; 0 without replicas
	backlog *results.Backlog // nil without one
	synced  atomic.Bool      // the final sync is done: consumers will receive nothing more

	all *recorder // of all workers, once the load has ended

	mu        sync.Mutex
	snaps     []snapshot
	consumers []*consumer
	groups    []results.GroupRead     // what they received; set by verify
	e2e       *hdrhistogram.Histogram // of all consumers, once the load has ended; nil without any
	now       string                  // the phase, for progress
}

// outcome is the result of a part, with its histograms and its series.
type outcome struct {
	res   *results.Result
	hists []results.Hist
	rows  []results.Row
}

// do runs the part through all its phases but teardown.
func (p *partRun) do(ctx context.Context) (_ *outcome, err error) {
	p.clock = newClock()
	p.events = &eventLog{clock: p.clock}
	if p.wl.Cell.Stores() {
		p.disk = diskstats.Of(p.dir)
	}
	w := p.wl
	topics := p.topicNames()

	endPhase := p.phase(results.PhasePrepare)
	session, err := p.open(ctx, topics)
	if err != nil {
		return nil, err
	}
	defer func() {
		err = errors.Join(err, session.Close())
	}()
	p.target.Config = session.Config()
	p.can = AbilitiesOf(session)
	if w.Cell.Extra["target"] != "" {
		p.disk = diskOf(session)
	}
	endPhase("")

	endPhase = p.phase(results.PhaseSettle)
	note, err := p.settle(ctx)
	if err != nil {
		return nil, err
	}
	endPhase(note)

	if err := p.makeWorkers(session, topics); err != nil {
		return nil, err
	}
	if err := p.firstMessages(ctx); err != nil {
		return nil, err
	}
	if err := p.fill(ctx, session); err != nil {
		return nil, err
	}

	p.schedule()
	first := p.snapshot(session)
	draining := run.New(ctx, "bench/drain")
	defer func() {
		draining.Cancel()
		_ = draining.Wait() // the success path checks this error below
	}()
	consuming := make(chan struct{})
	if p.can.Consume != nil && p.backlog != nil {
		draining.Go("consumers", func(ctx context.Context) error {
			return p.drain(ctx, consuming)
		})
	} else {
		close(consuming)
	}
	if err := p.load(ctx, session); err != nil {
		return nil, err
	}

	// Sync waits only for consumers that have started, so let them start first.
	select {
	case <-consuming:
	case <-draining.Context().Done():
	}
	p.all = mergeRecorders(p.workers)
	if w.unmeasured {
		return &outcome{}, nil
	}
	p.report(p.finished())

	if err := p.catchUp(ctx); err != nil {
		return nil, err
	}
	if err := session.Sync(ctx); err != nil {
		return nil, fmt.Errorf("final sync: %w", err)
	}
	p.synced.Store(true)
	if err := draining.Wait(); err != nil {
		return nil, err
	}

	// Take the counters before the log is read back: that is not part of the load.
	last := p.snapshot(session)
	out := p.collect(first, last)

	endPhase = p.phase(results.PhaseVerify)
	v, err := p.verify(ctx, session)
	if err != nil {
		return nil, err
	}
	endPhase("")
	out.res.Verify = v
	out.res.Groups = p.groups
	p.finishPhases(out.res)
	return out, nil
}

// open has the driver start its target and create the topics.
func (p *partRun) open(ctx context.Context, topics []string) (session Session, err error) {
	w := p.wl
	c := Config{
		Cell:          w.Cell,
		Dir:           p.dir,
		Topics:        topics,
		SegmentBytes:  w.SegmentBytes,
		Workers:       w.senders(p.part),
		Event:         p.events.add,
		GroupConsumer: p.newConsumer,
		Consumer: func() func([]byte) {
			return p.newConsumer(0)
		},
		ConsumersWait: w.backlogMessages() > 0,
		BySlot:        w.bySlot(p.part),
		Again:         p.again,
	}
	c.Cell.Producers = Connections(w.Cell) // drivers open one for each
	if w.Kill && !w.unmeasured {
		c.Restart = p.restart
	}

	what := fmt.Sprintf("start and make %d topics", len(topics))
	err = p.patiently(ctx, what, func(ctx context.Context) (err error) {
		session, err = p.driver.Open(ctx, c)
		return err
	})
	return session, err
}

// restart implements Config.Restart.
func (p *partRun) restart(ctx context.Context, start func(ctx context.Context) error) error {
	end := p.phase(PhaseRestart)
	err := p.patiently(ctx, "come back after a kill", start)
	end("")
	p.phase(results.PhaseVerify) // goes on; only the progress needs this
	return err
}

// diskOf returns the disk that a running cluster writes to. The device has no counters if the disk is on another
// machine or unknown: the counters of an unused disk would suggest that the cluster never flushes.
func diskOf(session Session) diskstats.Device {
	config := session.Config()
	dir := cmp.Or(config["storePathCommitLog"], config["storePathRootDir"])
	if session.Counters().DiskBytes == nil || dir == "" {
		return diskstats.Device{}
	}
	return diskstats.Of(dir)
}

// phase begins a phase and returns the function that ends it.
func (p *partRun) phase(name string) func(note string) {
	p.mu.Lock()
	p.now = name
	p.mu.Unlock()
	p.tell(0, 0)
	began := p.clock.now()
	return func(note string) {
		p.phases = append(p.phases, results.Phase{
			Name:   name,
			StartS: float64(began),
			EndS:   float64(p.clock.now()),
			Note:   note,
		})
	}
}

// tell reports the current phase, with a rate per second and a p99 in µs.
func (p *partRun) tell(rate, p99 float64) {
	p.mu.Lock()
	phase := p.now
	p.mu.Unlock()
	p.report(Progress{
		Part:     p.part,
		Phase:    phase,
		RatePerS: rate,
		P99US:    p99,
		Elapsed:  time.Duration(p.clock.now()),
	})
}

// finished returns the headline of the part, which is reported before the log is synced and read back.
func (p *partRun) finished() Progress {
	dur := seconds(p.win.t1.Load() - p.win.t0.Load())
	return Progress{
		OfferedPerS: float64(p.all.counts.Due) / dur,
		Part:        p.part,
		Phase:       PhaseMeasured,
		Elapsed:     time.Duration(p.clock.now()),
		RatePerS:    float64(p.all.inWindow) / dur,
		P99US:       us(p.all.resp.ValueAtPercentile(99)),
	}
}

// settle waits until the page cache has written back the dirty pages of others and the disk is quiet.
func (p *partRun) settle(ctx context.Context) (note string, err error) {
	if p.wl.Settle <= 0 {
		return "", nil
	}
	_ = vfs.OS.SyncFS(p.dir) // only makes the wait below shorter

	quietSince := time.Now()
	last := p.disk.Read()
	for began := time.Now(); ; {
		if err := pause(ctx, settleCheck); err != nil {
			return "", err
		}
		now := p.disk.Read()
		written := diff(last.WriteBytes, now.WriteBytes)
		dirty := dirtyBytes()
		diskBusy := written != nil && *written > quietPerCheck
		cacheDirty := dirty != nil && *dirty > settledDirty
		if diskBusy || cacheDirty {
			quietSince = time.Now()
		}
		last = now

		if time.Since(quietSince) >= p.wl.Settle {
			return "", nil
		}
		// A disk that others use never becomes quiet: go on with a note.
		if time.Since(began) > settlePatient+p.wl.Settle {
			return "the disk never became quiet", nil
		}
	}
}

// pause sleeps for d or until ctx ends, and returns the cause of ctx.
func pause(ctx context.Context, d time.Duration) error {
	run.Sleep(ctx, d, nil)
	return context.Cause(ctx)
}

// makeWorkers creates the workers and their senders, and divides the messages in flight among them.
func (p *partRun) makeWorkers(session Session, topics []string) error {
	w := p.wl
	n := w.senders(p.part)
	total := w.outstanding(p.part)
	pay, err := p.payload()
	if err != nil {
		return err
	}

	p.workers = make([]*worker, n)
	lanes := 0
	if p.can.BySlot && w.bySlot(p.part) {
		lanes = p.can.Lanes
	}
	for i := range p.workers {
		// Each worker draws topics from a random sequence of its own.
		seed := p.seed + uint64(i)*0x9E3779B97F4A7C15
		choose, err := newChooser(w.Cell.Keys, w.Cell.Topics, w.Cell.Queues, seed)
		if err != nil {
			return err
		}

		own := total / n
		if i < total%n {
			own++
		}
		wk := &worker{
			id:        i,
			workers:   n,
			lanes:     lanes,
			clock:     p.clock,
			in:        newInbox(p.clock),
			pub:       &published{},
			grace:     int64(w.Grace),
			ops:       make([]Op, own),
			choose:    choose,
			topics:    topics,
			payload:   pay,
			ackedSeqs: &ledger.Set{},
			sleep:     p.sleep,
			msg:       message.Message{Properties: properties(w.Tags, w.Keys)},
		}
		if Lite(w.Cell) {
			wk.msg.Properties = message.AppendProperty(wk.msg.Properties, message.PropLiteTopic, liteTemplate)
		}
		wk.init(p.runID)

		ops := make([]*Op, own)
		for j := range wk.ops {
			ops[j] = &wk.ops[j]
		}
		if wk.sender, err = session.Sender(ops); err != nil {
			return err
		}
		p.workers[i] = wk
	}
	return nil
}

// schedule sets the window and gives every worker its recorder and its limits: the load may begin.
func (p *partRun) schedule() {
	w := p.wl
	n := len(p.workers)
	base := p.clock.now() + int64(10*time.Millisecond)
	p.win = newWindow(base+int64(w.Warmup), int64(w.Duration))
	for _, wk := range p.workers {
		wk.win = p.win
		wk.base = base
		if p.part == results.PartOpen {
			wk.pacer = NewPacer(w.Cell.Arrival, p.rate, int64(p.seed))
			gap := time.Duration(float64(n) * 1e9 / p.rate)
			if gap < maxSleep {
				// Waking for each message would cost more than building it.
				wk.minSleep = maxSleep
			}
		}
		if w.MaxBytes > 0 && w.Cell.Stores() {
			wk.maxBytes = w.MaxBytes / int64(n)
			wk.warmBytes = wk.maxBytes / warmupShare
		}
		wk.rec = newRecorder(p.part == results.PartOpen, p.win, base)
	}
}

// load runs warm-up, measure and drain.
func (p *partRun) load(ctx context.Context, session Session) error {
	p.mu.Lock()
	p.now = results.PhaseWarmup
	p.mu.Unlock()

	g := run.New(ctx, "bench")
	// The sampler has no end of its own: over stops it once the workers have finished.
	sampling, over := context.WithCancel(g.Context())
	g.Go("sampler", func(context.Context) error {
		return p.sample(sampling, session)
	})

	p.sleepUntil(p.workers[0].base)
	ws := run.New(g.Context(), "bench/load")
	for _, w := range p.workers {
		f := w.runClosed
		if w.pacer != nil {
			f = w.runOpen
		}
		ws.Go(fmt.Sprintf("worker-%d", w.id), f)
	}

	err := ws.Wait()
	over()
	if e := g.Wait(); err == nil && !errors.Is(e, context.Canceled) {
		err = e
	}
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return err
}

// catchUp waits until every replica has all acknowledged messages, and records the time.
func (p *partRun) catchUp(ctx context.Context) error {
	if p.can.CaughtUp == nil || !p.wl.Cell.Mode().Replicated() {
		return nil
	}
	if err := p.can.CaughtUp(ctx); err != nil {
		return fmt.Errorf("replicas: %w", err)
	}
	p.caught = p.clock.now()
	return nil
}

// sleepUntil sleeps until the part's clock reaches at.
func (p *partRun) sleepUntil(at int64) {
	if d := at - p.clock.now(); d > 0 {
		time.Sleep(time.Duration(d))
	}
}

// sample takes a snapshot at every second of the series, and reports progress.
func (p *partRun) sample(ctx context.Context, session Session) error {
	p.snapshot(session)
	seen := p.workers[0].base        // boundaries up to here have their snapshot
	_, _, lastAcked := p.published() // not 0 after a backlog
	told := time.Now()
	lastAt := p.clock.now()

	for {
		// The window may be shortened at any time, so sleep in short steps and recompute the boundary.
		next := p.win.boundary(seen)
		untilNext := time.Duration(next - p.clock.now())
		wait := max(100*time.Microsecond, min(untilNext, sampleCheck))
		ended := pause(ctx, wait) != nil
		// The part may end right after its last boundary, which still needs a snapshot.
		now := p.clock.now()
		if now >= next {
			p.snapshot(session)
			seen = now
		}
		if ended {
			return nil //nolint:nilerr // the part ends: no more samples
		}

		if time.Since(told) >= progressEvery {
			_, _, acked := p.published()
			phase := results.PhaseMeasure
			switch {
			case now < p.win.t0.Load():
				phase = results.PhaseWarmup
			case now >= p.win.t1.Load():
				phase = results.PhaseDrain
			}
			p.mu.Lock()
			p.now = phase
			p.mu.Unlock()

			var p99 int64
			for _, w := range p.workers {
				p99 = max(p99, w.rec.p99.Load())
			}
			rate := float64(acked-lastAcked) / seconds(now-lastAt)
			p.tell(rate, float64(p99)/1e3)
			told = time.Now()
			lastAcked = acked
			lastAt = now
		}
	}
}

// published sums the published counters of all workers.
func (p *partRun) published() (due, sent, acked int64) {
	for _, w := range p.workers {
		due += w.pub.due.Load()
		sent += w.pub.sent.Load()
		acked += w.pub.acked.Load()
	}
	return due, sent, acked
}

// snapshot reads all counters and appends them to p.snaps.
func (p *partRun) snapshot(session Session) snapshot {
	s := takeSnapshot(p.clock, p.disk, p.dir, session.Counters)
	s.due, s.sent, s.acked = p.published()
	p.mu.Lock()
	p.snaps = append(p.snaps, s)
	p.mu.Unlock()
	return s
}

// near returns the snapshot taken closest to a time.
func (p *partRun) near(at int64) *snapshot {
	best := &p.snaps[0]
	for i := range p.snaps {
		if abs(p.snaps[i].at-at) < abs(best.at-at) {
			best = &p.snaps[i]
		}
	}
	return best
}

func abs(v int64) int64 {
	return max(v, -v)
}

// verify reads everything back and audits it. It returns nil for a driver that stores nothing.
func (p *partRun) verify(ctx context.Context, session Session) (*results.Verify, error) {
	workers := int64(len(p.workers))
	lanes := p.can.Lanes
	run := p.can.Run
	// Order is promised only within one lane of one worker, so each such pair gets a number of its own.
	laneOf := func(seq int64) int {
		id := int(seq % workers)
		n := seq / workers
		if w := p.workers[id]; w.lanes > 0 {
			return id*lanes + w.laneOf(n)
		}
		return id*lanes + int(n/int64(run)%int64(lanes))
	}
	books := &ledger.Books{Lane: laneOf}
	for _, w := range p.workers {
		books.Sent = max(books.Sent, w.n*int64(w.workers))
		books.Acked.Union(w.ackedSeqs)
	}

	a := ledger.NewAuditor(p.runID, books)
	began := time.Now()
	var v *results.Verify
	switch err := session.Verify(ctx, a); {
	case errors.Is(err, ErrNothingStored):
		return nil, nil
	case errors.Is(err, ErrConsumed):
		// Nothing is left to read back: only the consumers' records can be audited.
		v = &results.Verify{
			Acked:   books.Acked.Without(&ledger.Set{}),
			ByQueue: p.leastConsumed(),
			NoScan:  ErrConsumed.Error(),
		}
	case err != nil:
		return nil, fmt.Errorf("verify: %w", err)
	default:
		v = a.Outcome()
	}

	if p.can.Reorders {
		v.Reordered = 0
	}
	if p.wl.Cell.Consumers > 0 {
		p.auditGroups(v, &books.Acked)
	}
	v.TookS = time.Since(began).Seconds()
	return v, nil
}

// finishPhases turns the phases into seconds since the start of measuring.
func (p *partRun) finishPhases(r *results.Result) {
	t0 := p.win.t0.Load()
	for _, ph := range p.phases {
		ph.StartS = (ph.StartS - float64(t0)) / 1e9
		ph.EndS = (ph.EndS - float64(t0)) / 1e9
		r.Phases = append(r.Phases, ph)
	}
}

// collect builds the result from the recordings. first and last are from before the load and after the final sync.
func (p *partRun) collect(first, last snapshot) *outcome {
	w := p.wl
	all := p.all
	t0, t1 := p.win.t0.Load(), p.win.t1.Load()
	dur := seconds(t1 - t0)
	at0, at1 := p.near(t0), p.near(t1)
	if at0 == at1 {
		// The phase was shorter than the time between two snapshots.
		at0, at1 = &first, &last
	}

	out := &outcome{}
	r := &results.Result{
		Part:      p.part,
		Started:   p.clock.origin.Add(time.Duration(t0)).Round(0),
		MeasuredS: dur,
		AskedS:    w.Duration.Seconds(),
		Load: results.Load{
			Mode:        p.part,
			Producers:   w.Cell.Producers,
			Window:      w.Cell.Window,
			Outstanding: w.outstanding(p.part),
		},
		Counts: all.counts,
		Target: p.can.Target,
	}
	out.res = r
	external := w.Cell.Extra["target"] != "" || strings.HasPrefix(w.Cell.Driver, "exec:")
	r.Claimed = external && p.target.Config["flushDiskType"] == ""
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
	r.Latency.Response = results.Summarize(all.resp)
	r.Latency.Service = results.Summarize(all.wsvc)
	if all.failed.TotalCount() > 0 {
		f := results.Summarize(all.failed)
		r.Latency.Failed = &f
	}

	p.addConsumed(r, dur)
	r.Backlog = p.backlog
	r.Resources = p.resources(at0, at1, &first, &last)
	if span := seconds(at1.at - at0.at); span > 0 {
		r.Throughput.LogBytesPerS = float64(r.Resources.LogBytes) / span
	}

	var dropped int
	r.Events, dropped = p.events.list(t0)
	if dropped > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("%d events beyond the first %d were not kept", dropped, maxEvents))
	}
	r.Worst = p.worst(all)
	p.loadPhases(all)
	p.notes(r, last.target)
	out.hists, out.rows = p.series(all)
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
	steady := steadiness(all.done, t0, t1)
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
	if r.Counts.Unfinished > 0 {
		add("%d messages had no response %v after the end and count at their age", r.Counts.Unfinished, p.wl.Grace)
	}
	if c.Unprepared > 0 {
		add("%d segments were used before they had been prepared", c.Unprepared)
	}
}

// worst returns the slowest messages, slowest first, each with the longest event that overlaps it.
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
		out = append(out, results.Sample{
			TS:         seconds(s.due - t0),
			Phase:      phase,
			ResponseUS: us(s.resp),
			ServiceUS:  us(s.svc),
			QueueingUS: us(s.que),
			Worker:     s.worker,
			Seq:        s.seq,
			Cause:      p.events.cause(s.due, s.due+s.resp),
		})
	}
	return out
}

// us converts nanoseconds to microseconds.
func us(ns int64) float64 {
	return float64(ns) / 1e3
}
