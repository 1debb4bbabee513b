package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/internal/base/run"
	"rmq/internal/bench/harness/turns"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/diskstats"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
	"rmq/message"
)

const (
	sampleCheck   = 20 * time.Millisecond
	progressEvery = 250 * time.Millisecond
	warmupShare   = 4    // of the bytes that a part may write, one in so many may go into warm-up
	littleSlack   = 0.10 // how far the mean in flight (Little's law) may differ from the window without a note
	lastFree      = 0.03 // of the disk: below it a steady part ends, which has no bound of bytes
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
	doze    func(time.Duration) // sleep of the modest producer
	target  *results.Target     // filled with the effective configuration
	can     SessionAbilities
	again   bool                        // another part of the same cell is next
	trial   bool                        // see Task
	ready   func(context.Context) error // see Hooks
	tally   *ledger.Tally               // nil unless the cell is steady
	clock   *clock
	win     *window
	events  *eventLog
	disk    diskstats.Device
	workers []*worker
	sources []shape.Source   // of the workers
	guests  []*guestWorker   // the same, if another process makes the load
	phases  []results.Phase  // in ns of the clock until the end
	caught  int64            // when every replica held everything; 0 without replicas
	backlog *results.Backlog // nil without one
	filled  results.Taken    // before the load
	synced  atomic.Bool      // the final sync is done: consumers will receive nothing more

	side   *turns.Side   // nil if the part has the machine to itself
	turn   time.Duration // 0: the whole load is one turn
	onTurn chan struct{} // held between turns, and by the sampler while it reads; it guards others
	others snapshot      // what the machine has counted between the turns

	waited, waitingCPU time.Duration // see wait

	life  *life     // nil if the target ends with the part
	fault *faultRun // nil without one
	power Power     // see Hooks

	neighbour *worker           // the modest producer, which is not among the workers; nil without one
	apart     *neighbourProcess // runs it; nil if this process does
	all       *recorder         // of all workers, once the load has ended

	watched   bool              // a node has reported its events
	longestGC int64             // of the nodes in the measured phase, ns
	profiles  map[string][]byte // by node

	mu        sync.Mutex
	snaps     []snapshot
	consumers []*consumer
	groups    []results.GroupRead     // what they received; set by verify
	e2e       *hdrhistogram.Histogram // of all consumers, once the load has ended; nil without any
	now       string                  // the phase, for progress
}

// do runs the part through all its phases but teardown.
func (p *partRun) do(ctx context.Context) (_ *Outcome, err error) {
	p.clock = newClock()
	p.onTurn = make(chan struct{}, 1)
	p.events = &eventLog{clock: p.clock}
	if p.wl.Cell.Stores() {
		p.disk = diskstats.Of(p.dir)
	}
	w := p.wl
	topics := p.topicNames()
	if Steady(w.Cell) {
		p.tally = ledger.NewTally(w.senders(p.part), Groups(w.Cell))
	}

	endPhase := p.phase(results.PhasePrepare)
	session, err := p.open(ctx, topics)
	if err != nil {
		return nil, err
	}
	defer func() {
		if p.life != nil {
			p.life.failed = err != nil
		} else if closeErr := session.Close(); p.fault == nil { // after a fault, connections to dead nodes end with errors
			err = errors.Join(err, closeErr)
		}
	}()
	p.target.Config = session.Config()
	p.can = AbilitiesOf(session)
	if p.can.Next == nil || !w.Cell.Stores() {
		p.life = nil
	} else if p.life != nil {
		p.life.session = session
	}
	if w.Cell.InProcess && p.can.Target == nil {
		p.can.Target = &results.Target{Name: w.Cell.Driver, Config: p.target.Config}
		p.target.Config = nil // the run would keep it as that of rmq
	}
	if w.Cell.Extra["target"] != "" {
		p.disk = diskOf(session)
	}
	var files diskstats.Files
	if dir := p.can.StoreDir; dir != "" && dir != p.dir {
		files = diskstats.FilesIn(dir) // of earlier loads
	}
	endPhase("")

	if err := p.settle(ctx); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil && w.Cell.Networked() {
			err = &TargetError{Err: err}
		}
	}()

	defer p.closeSources()
	if err := p.makeWorkers(ctx, session, topics); err != nil {
		return nil, err
	}
	if err := p.makeNeighbour(ctx, topics); err != nil {
		return nil, err
	}
	defer p.apart.close()
	if err := p.arm(ctx); err != nil {
		return nil, err
	}
	if err := p.firstMessages(ctx); err != nil {
		return nil, err
	}
	if err := p.warmQueues(ctx, session); err != nil {
		return nil, err
	}
	if err := p.fill(ctx, session); err != nil {
		return nil, err
	}

	p.wait(session, p.side.Await)
	if p.can.Events != nil {
		p.can.Events(ctx) // skips the events so far, and compares the clocks while the nodes are idle
	}
	if p.ready != nil {
		if err := p.ready(ctx); err != nil {
			return nil, err
		}
	}
	p.filled = p.taken()
	p.schedule()
	first := p.snapshot(session)
	draining := run.New(ctx, "bench/drain")
	defer func() {
		draining.Cancel()
		_ = draining.Wait() // the success path checks this error below
	}()
	profiling := run.New(ctx, "bench/profile")
	profiling.Go("nodes", p.profile)
	defer func() {
		profiling.Cancel()
		_ = profiling.Wait() // likewise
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
		last := p.snapshot(session)
		return &Outcome{compiling: compileSeconds(&first, &last) / seconds(last.at-first.at)}, nil
	}
	p.report(p.finished())
	if p.fault != nil {
		profiling.Cancel()
		_ = profiling.Wait() // the fault may have ended a node's profile
		return p.fault.outcome(ctx, first)
	}

	if err := p.catchUp(ctx); err != nil {
		return nil, err
	}
	if p.from != phaseCurve || p.life == nil { // a curve is one rising load, with one sync
		if err := session.Sync(ctx); err != nil {
			return nil, fmt.Errorf("final sync: %w", err)
		}
	}
	p.synced.Store(true)
	if err := draining.Wait(); err != nil {
		return nil, err
	}

	// Take the counters before the log is read back: that is not part of the load.
	last := p.snapshot(session)
	p.fetchEvents(ctx)
	if err := profiling.Wait(); err != nil {
		return nil, err
	}
	out := p.collect(first, last)
	p.finishTurns(session, out.Result)
	out.reusable = p.can.Next != nil
	if p.life != nil {
		p.life.add(p, last.target.LogBytes)
		p.finishPhases(out.Result)
	}
	if p.trial || p.life != nil {
		return out, nil
	}

	endPhase = p.phase(results.PhaseVerify)
	v, err := p.verify(ctx, session)
	if err != nil {
		return nil, err
	}
	endPhase("")
	out.Result.Verify = v
	out.Result.Groups = p.groups
	p.completeBill(out.Result, session, files)
	p.finishPhases(out.Result)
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
		WarmUp:        w.unmeasured,
		Scratch:       w.scratch,
	}
	c.Cell.Producers = Connections(w.Cell) // drivers open one for each
	if w.Kill {
		c.Restart = p.restart
	}
	if l := p.life; l != nil {
		l.events.Store(p.events)
		c.Event = func(kind, detail string, took time.Duration) { l.events.Load().add(kind, detail, took) }
		if l.session != nil {
			return l.session, AbilitiesOf(l.session).Next(c)
		}
	}

	what := fmt.Sprintf("start and make %d topics", len(topics))
	err = p.patiently(ctx, what, func(ctx context.Context) (err error) {
		session, err = p.driver.Open(ctx, c)
		return err
	})
	if err != nil {
		err = &TargetError{Err: err, atStart: true}
	}
	return session, err
}

// restart implements Config.Restart.
func (p *partRun) restart(ctx context.Context, start func(ctx context.Context) error) error {
	end := p.phase(results.PhaseRestart)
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
	})
}

// finished returns the headline of the part, which is reported before the log is synced and read back.
func (p *partRun) finished() Progress {
	dur := seconds(p.win.t1.Load() - p.win.t0.Load())
	var delivered *float64
	if n, ok := p.deliveredInWindow(); ok {
		delivered = new(float64(n) / dur)
	}
	var neighbour *float64
	if p.neighbour != nil {
		neighbour = new(us(p.neighbour.rec.resp.ValueAtPercentile(99)))
	}
	return Progress{
		NeighbourP99US: neighbour,
		DeliveredPerS:  delivered,
		OfferedPerS:    float64(p.all.counts.Due) / dur,
		Part:           p.part,
		Phase:          PhaseMeasured,
		RatePerS:       float64(p.all.inWindow) / dur,
		P99US:          us(p.all.resp.ValueAtPercentile(99)),
	}
}

// pause sleeps for d or until ctx ends, and returns the cause of ctx.
func pause(ctx context.Context, d time.Duration) error {
	run.Sleep(ctx, d, nil)
	return context.Cause(ctx)
}

// makeWorkers creates the workers and their senders, and divides the messages in flight among them.
func (p *partRun) makeWorkers(ctx context.Context, session Session, topics []string) error {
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
			workers:   p.stride(),
			first:     p.life.sent(),
			lanes:     lanes,
			clock:     p.clock,
			in:        newInbox(p.clock),
			pub:       &published{},
			grace:     int64(w.Grace),
			ops:       make([]Op, own),
			topics:    topics,
			payload:   pay,
			ackedSeqs: &ledger.Set{},
			sleep:     p.sleep,
			msg:       message.Message{Properties: properties(w.Tags, w.Keys)},
		}
		wk.in.bursts = p.bursts()
		if p.tally != nil {
			wk.tally = p.tally
			wk.ackedSeqs = nil
			wk.lanes = 0
			wk.outruns = p.outruns
		}
		if Lite(w.Cell) {
			wk.msg.Properties = message.AppendProperty(wk.msg.Properties, message.PropLiteTopic, liteTemplate)
		}
		wk.init(p.runID)
		if err := p.openSources(wk, choose, seed); err != nil {
			return err
		}

		if guest, ok := session.(guestSession); ok {
			err = p.startGuest(ctx, guest, wk)
		} else {
			wk.sender, err = session.Sender(wk.slots())
		}
		if err != nil {
			return err
		}
		p.workers[i] = wk
	}
	return nil
}

// bursts reports whether most messages do without a reading of the clock; see burstWindow.
func (p *partRun) bursts() bool {
	c := p.wl.Cell
	return p.part == results.PartClosed && c.Window >= burstWindow && c.Fault() == "" && !c.SearchesRate()
}

// schedule sets the window and gives every worker its recorder and its limits: the load may begin.
func (p *partRun) schedule() {
	w := p.wl
	n := len(p.workers)
	base := p.clock.now() + int64(10*time.Millisecond)
	length := w.Duration
	if p.fault != nil {
		length += faultTimeout + w.afterFault() // the fault ends the load, even if it comes late
	}
	p.win = newWindow(base+int64(w.Warmup), int64(length))
	p.win.uneven = p.part == results.PartOpen && w.outline().Uneven()
	if p.tally != nil || p.win.uneven {
		p.win.step = max(1, (int64(w.Duration)/second+steadyRows-1)/steadyRows) * second
	}
	for _, wk := range p.workers {
		wk.win = p.win
		wk.base = base
		if p.part == results.PartOpen {
			wk.pace()
			gap := time.Duration(float64(n) * 1e9 / p.rate)
			if gap < maxSleep {
				// Waking for each message would cost more than building it.
				wk.minSleep = maxSleep
			}
		}
		if w.MaxBytes > 0 && w.Cell.Stores() && p.tally == nil {
			wk.maxBytes = w.MaxBytes / int64(n)
			wk.warmBytes = wk.maxBytes / warmupShare
		}
		wk.rec = newRecorder(p.part == results.PartOpen, p.win, base)
	}
	if p.win.uneven {
		p.followShape()
	}
	if p.neighbour != nil {
		p.neighbour.begin(p.win, base)
	}
	for _, g := range p.guests {
		g.begin()
	}
}

// load runs warm-up, measure and drain.
func (p *partRun) load(ctx context.Context, session Session) error {
	p.mu.Lock()
	p.now = results.PhaseWarmup
	p.mu.Unlock()

	g := run.New(ctx, "bench")
	g.Go("sampler", func(ctx context.Context) error {
		return p.sample(ctx, session)
	})
	g.Go("events", func(ctx context.Context) error {
		p.watch(ctx)
		return nil
	})
	// The sampler has no end of its own.
	stopSampling := sync.OnceValue(func() error {
		g.Cancel()
		return g.Wait()
	})

	if !p.win.uneven { // a trace has no warm-up in which its worker could start
		p.sleepUntil(p.workers[0].base)
	}
	var err error
	if p.fault != nil {
		err = p.fault.underLoad(ctx, session, stopSampling)
	} else {
		err = p.runWorkers(g.Context(), session)
	}
	if e := stopSampling(); err == nil && !errors.Is(e, context.Canceled) {
		err = e
	}
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return err
}

// runWorkers returns when all workers have finished.
func (p *partRun) runWorkers(ctx context.Context, session Session) error {
	if p.turn > 0 {
		if err := p.takeTurns(ctx, session); err != nil {
			return err
		}
	}
	ws := run.New(ctx, "bench/load")
	for _, w := range p.everyWorker() {
		f := w.runClosed
		switch {
		case w == p.neighbour && p.apart != nil:
			f = func(ctx context.Context) error { return p.apart.run(ctx, w) }
		case p.guests != nil:
			f = p.guests[w.id].run
		case w.paced:
			f = w.runOpen
		}
		ws.Go(fmt.Sprintf("worker-%d", w.id), f)
	}
	return ws.Wait()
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
	lastAt := p.clock.now()

	for {
		next := p.win.boundary(seen)
		untilNext := time.Duration(next - p.clock.now())
		run.Sleep(ctx, max(100*time.Microsecond, min(untilNext, progressEvery)), p.win.moved)
		ended := ctx.Err() != nil
		p.onTurn <- struct{}{} // do not poll a stopped clock
		<-p.onTurn
		// The part may end right after its last boundary, which still needs a snapshot.
		now := p.clock.now()
		if now >= next {
			s := p.snapshot(session)
			if p.tally != nil && s.freeFrac != nil && *s.freeFrac < lastFree {
				p.win.endWarmup(now - 1)
				p.win.stop(now, "the disk is nearly full: retention did not keep up")
			}
			seen = now
		}
		if ended {
			return nil //nolint:nilerr // the part ends: no more samples
		}

		if now-lastAt >= int64(progressEvery) {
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
			if p.neighbour != nil {
				p99 = p.neighbour.rec.p99.Load() // that of the bulk job is only the depth of its window
			}
			rate := float64(acked-lastAcked) / seconds(now-lastAt)
			p.tell(rate, float64(p99)/1e3)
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
	p.onTurn <- struct{}{}
	s := takeSnapshot(p.clock, p.disk, p.dir, session.Counters)
	s.add(&p.others, -1)
	<-p.onTurn
	s.due, s.sent, s.acked = p.published()
	for _, w := range p.workers {
		s.stored += w.pub.stored.Load()
	}
	s.consumed = p.leastConsumed()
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

// books collects the records of the workers. Call it once, when no more acknowledgements count.
func (p *partRun) books() *ledger.Books {
	workers := int64(p.stride())
	lanes := p.can.Lanes
	run := p.can.Run
	// Order is promised only within one lane of one worker, so each such pair gets a number of its own.
	laneOf := func(seq int64) int {
		seq -= p.workers[0].first
		id := int(seq % workers)
		n := seq / workers
		if p.fromNeighbour(seq) {
			if p.can.NeighbourReorders {
				return id*lanes + int(n) // alone in its lane, a message has no order to keep
			}
			return id * lanes
		}
		if w := p.workers[id]; w.lanes > 0 {
			return id*lanes + w.laneOf(n)
		}
		return id*lanes + int(n/int64(run)%int64(lanes))
	}
	books := &ledger.Books{Lane: laneOf}
	if p.byProducer() {
		books.Lane = nil
	}
	for _, w := range p.everyWorker() {
		books.Sent = max(books.Sent, w.first+w.n*int64(w.workers))
		books.Acked.Union(w.ackedSeqs)
		books.Anonymous.Union(&w.anonymous)
	}
	return books
}

// verify reads everything back and audits it. It returns nil for a driver that stores nothing.
func (p *partRun) verify(ctx context.Context, session Session) (*results.Verify, error) {
	if p.tally != nil {
		return p.verifyPassed(), nil
	}
	books := p.books()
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
		v = ledger.Outcome(a)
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
