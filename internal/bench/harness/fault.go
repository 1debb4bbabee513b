package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/nextack"
	"rmq/internal/measure/results"
)

const (
	faultTimeout = 3 * time.Minute // the default of Workload.Timeout
	probeEvery   = 10 * time.Millisecond
	lastChance   = 10 * time.Second // for the other nodes to serve, after one could not be recovered
)

// phaseFault lasts from a fault until the system has come back, or has not.
const phaseFault = "fault"

// Victim is a system that is ready for the fault of its cell.
type Victim struct {
	// Aim returns the processes that the fault hits: all for a power cut, otherwise those of the leader.
	Aim func(ctx context.Context) ([]Process, error)
	// Lose ends them as the loss of their machine would, without a reset or a further byte. nil: it cannot.
	Lose func() error
	// Inject begins a fault that is no signal, see [factor.Fault].Injected, and returns when it began. nil: it cannot.
	Inject func(ctx context.Context) (time.Time, error)
	// Recover acts as an operator does once they have ended: it starts them again, promotes a slave, or does nothing.
	// It must not use the store of a lost machine.
	Recover func(ctx context.Context) error
	// Probe sends through the system's own client. nil: Recover returns with the first acknowledgement.
	Probe Probe
	// Clients are further kinds of clients, by name, whose outages are timed side by side.
	Clients map[string]Probe
	// Term returns the newest term of a system that elects, else nil. It may be nil.
	Term func(ctx context.Context) *int64
	// Read hands the queues of the nodes that serve now to the auditor, without the probes. It may be called again.
	Read func(ctx context.Context, a *Auditor) error
	// Rest is the time for which missing messages may still turn up: some groups serve before they have applied their log.
	Rest time.Duration
}

// Probe sends one message, and calls done with the outcome. Calls come one at a time.
type Probe func(ctx context.Context, done func(error))

// Process is a process of a server.
type Process interface {
	Signal(s syscall.Signal) error
	Kill()         // returns when it has ended
	Freeze() error // returns when it has stopped
}

// validateFault rejects the factors that a fault would falsify.
func (w *Workload) validateFault(complain func(format string, args ...any)) {
	c := w.Cell
	switch kind := c.Fault(); {
	case kind == "":
	case !c.Stores():
		complain("--fault=%s with --driver=%s: it stores nothing that could be lost, use wire", kind, c.Driver)
	case w.Kill:
		complain("--fault=%s with --kill: a load ends with one of them, leave --kill out", kind)
	case Steady(c) || c.Extra[results.FactorTier] != "":
		complain("--fault=%s with --retain or --tier: the audit needs the whole log on the nodes, measure them apart", kind)
	case c.Extra[FactorBacklog] != "":
		complain("--fault=%s with --backlog: it could strike before the consumers have caught up, measure them apart", kind)
	case c.Masters() > 1:
		complain("--fault=%s with --masters=%d: the others would hide the outage, use --masters=1", kind, c.Masters())
	case kind == results.FaultFreeze && runtime.GOOS == "windows":
		complain("--fault=freeze needs SIGSTOP, which Windows lacks: use kill")
	}
}

// faultTime returns for how long the fault lasts; 0 if it takes a moment, or stays.
func (w *Workload) faultTime() time.Duration {
	return cmp.Or(w.Cell.Duration(factor.FaultTime), factor.FaultNamed(w.Cell.Fault()).Lasts)
}

// afterFault returns for how long the load may go on after the outage of a fault.
func (w *Workload) afterFault() time.Duration {
	return w.faultTime() + w.Cell.Duration(factor.After)
}

// faultRun is the fault of a part.
//
//	warm-up ── measure ── counters ── strike ── outage ── probes acknowledged ── audit
//	└─────────────── load ─────────────────┴┄┄┄┄┄┄┄┄┄┄ with factor.After ┄┄┄┄┄┄┄┘
type faultRun struct {
	*partRun
	Victim
	kind    factor.Fault
	result  results.Fault
	probers []*prober // the system's own client first; none without Probe
	timeout time.Duration
	after   time.Duration // the planned length of the measured phase
	struck  int64         // on the part's clock
}

// arm prepares the fault of the cell, if it has one.
func (p *partRun) arm(ctx context.Context) (err error) {
	kind := p.wl.Cell.Fault()
	if kind == "" {
		return nil
	}
	unsupported := &UnsupportedError{fmt.Sprintf("--driver=%s has no --fault=%s: use none", p.driver.Name(), kind)}
	if p.can.Fault == nil || kind == results.FaultPowerCut && p.power == nil {
		return unsupported
	}

	// After whole seconds the fault would always come just after a periodic flush. It comes well before the planned end,
	// because a trace or a ramp has no messages after that.
	spread := min(time.Second, p.wl.Duration/5)
	early := spread/4 + time.Duration(rand.New(rand.NewPCG(p.seed, 0)).Int64N(int64(spread)+1))
	f := &faultRun{
		partRun: p,
		kind:    factor.FaultNamed(kind),
		result:  results.Fault{Kind: kind},
		timeout: cmp.Or(p.wl.Timeout, faultTimeout),
		after:   p.wl.Duration - early,
	}
	if p.part == results.PartOpen && p.wl.outline().Uneven() {
		// Messages set the moment, not the clock: in a pause there is nothing to lose.
		due, err := p.timeOfShare(f.after.Seconds() / p.wl.Duration.Seconds())
		if err != nil {
			return err
		}
		f.after = max(due, probeEvery)
	}
	p.fault = f
	for _, w := range p.everyWorker() {
		w.times = &timeline{}
	}
	if f.Victim, err = p.can.Fault(ctx); err != nil {
		return err
	}
	if kind == results.FaultMachine && f.Lose == nil || f.kind.Injected && f.Inject == nil {
		return unsupported
	}
	if f.Probe != nil {
		f.probers = []*prober{{send: f.Probe}}
		for _, name := range slices.Sorted(maps.Keys(f.Clients)) {
			f.probers = append(f.probers, &prober{name: name, send: f.Clients[name]})
		}
	}

	// The client of an application has its routes before the fault.
	ctx, cancel := context.WithTimeout(ctx, faultTimeout)
	defer cancel()
	f.probeAll(ctx, f.clock.now(), 0)
	for _, p := range f.probers {
		if p.err != nil {
			return fmt.Errorf("nothing was acknowledged before the fault: %w", p.err)
		}
	}
	return f.syncDrive()
}

// syncDrive makes configuration, topics, roles and first files as durable as on a server that has run for long.
func (f *faultRun) syncDrive() error {
	if f.power == nil {
		return nil
	}
	return vfs.OS.SyncFS(f.power.Path())
}

// underLoad runs the workers, strikes while they have messages in flight, and waits for the system to come back. It calls
// stopSampling first, because dead nodes have no counters.
func (f *faultRun) underLoad(ctx context.Context, session Session, stopSampling func() error) (err error) {
	load := run.New(ctx, "bench/fault")
	load.Go("workers", func(ctx context.Context) error { return f.runWorkers(ctx, session) })
	defer func() {
		load.Cancel()
		if e := load.Wait(); e != nil && !errors.Is(e, context.Canceled) {
			err = e
		}
	}()
	if err := f.awaitMoment(load.Context()); err != nil {
		return err
	}
	term := f.baseline(ctx)
	_ = stopSampling() // the caller gets its error too
	f.fetchEvents(ctx)
	processes, err := f.Aim(ctx)
	if err != nil {
		return fmt.Errorf("find the leader: %w", err)
	}

	// The measurement ends here, and the load only after the signal: a slave catches up within a millisecond.
	end := min(f.clock.now(), f.win.t1.Load())
	f.win.closed.Store(end)
	f.snapshot(session)
	defer f.phase(phaseFault)("")
	f.struck = f.clock.now()
	endLoad := sync.OnceFunc(func() {
		f.win.t1.Store(end)
		f.win.signal()
		load.Cancel()
	})
	defer endLoad()
	err = f.strike(ctx, processes)
	more := f.wl.Cell.Duration(factor.After)
	if more == 0 && !f.kind.Sick {
		endLoad()
	}
	err = errors.Join(err, f.outage(ctx, processes))
	if term != nil {
		if now := f.Term(ctx); now != nil {
			f.result.Elections = new(*now - *term)
		}
	}
	if f.result.Why == "" && !f.kind.Sick {
		run.Sleep(ctx, more, nil)
	}
	return err
}

// baseline measures the usual latency before the fault of a sick leader, and returns the term that it will begin in.
func (f *faultRun) baseline(ctx context.Context) (term *int64) {
	if !f.kind.Sick {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	f.probeAll(ctx, f.clock.now(), nextack.Baseline)
	if f.Term == nil {
		return nil
	}
	return f.Term(ctx)
}

// strike begins the fault.
func (f *faultRun) strike(ctx context.Context, processes []Process) (err error) {
	if f.result.Kind == results.FaultMachine {
		return f.Lose()
	}
	if f.kind.Injected {
		began, err := f.Inject(ctx)
		f.struck = f.clock.now() - int64(time.Since(began))
		return err
	}
	for _, p := range processes {
		if f.result.Kind == results.FaultFreeze {
			err = errors.Join(err, p.Freeze())
		} else {
			err = errors.Join(err, p.Signal(syscall.SIGKILL))
		}
	}
	return err
}

// awaitMoment returns when it is time to strike.
func (f *faultRun) awaitMoment(ctx context.Context) error {
	await := func(done func() bool) {
		for !done() && f.clock.now() < f.win.t1.Load() && ctx.Err() == nil {
			run.Sleep(ctx, probeEvery, nil)
		}
	}
	// A group may elect for some time before it takes anything, and a fault without messages would prove nothing.
	// A load that begins with a pause must not have the sync in its burst.
	await(func() bool { return f.clock.now() >= f.win.t0.Load() && (f.stored() > 0 || f.win.uneven) })
	if f.wl.Warmup > 0 {
		if err := f.syncDrive(); err != nil {
			return err
		}
	}

	// Right after a slow sync there would be nothing to lose.
	moment := max(f.win.t0.Load()+int64(f.after), f.clock.now()+int64(f.after/2))
	await(func() bool { return f.stored() > 0 })
	// A system whose load --max-bytes has ended would be idle at the fault.
	w := f.workers[0]
	await(func() bool { return f.clock.now() >= moment || w.maxBytes > 0 && w.pub.bytes.Load() > w.maxBytes/8*7 })
	return context.Cause(ctx)
}

// outage completes the fault of processes that have had their signal, and times the return of the system. If there is
// none, that is a result and no error.
func (f *faultRun) outage(ctx context.Context, processes []Process) (err error) {
	from := f.struck
	if f.result.Kind == results.FaultFreeze {
		thaw := run.New(ctx, "bench/thaw")
		for _, p := range processes {
			thaw.Go("thaw", func(ctx context.Context) error {
				run.Sleep(ctx, f.wl.faultTime(), nil)
				return p.Signal(host.SIGCONT)
			})
		}
		f.comeBack(ctx, from, func(context.Context) error { return nil })
		return errors.Join(thaw.Wait(), context.Cause(ctx))
	}

	if f.power != nil {
		err = f.power.Cut()
	}
	for _, p := range processes {
		p.Kill()
	}
	if f.power != nil {
		if err := errors.Join(err, f.power.Restore()); err != nil {
			return err
		}
		from = f.clock.now()
	}
	if f.result.Kind == results.FaultMachine && f.wl.Cell.NeedsOperator() {
		f.salvage(ctx)
	} else {
		f.comeBack(ctx, from, f.Recover)
	}
	return context.Cause(ctx)
}

// salvage makes the remaining messages readable. It times no outage, which lasts until somebody brings a new machine or
// promotes a slave.
func (f *faultRun) salvage(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	if err := f.Recover(ctx); err != nil {
		f.result.Why = "no other node took over: " + oneLine(err)
	}
}

// comeBack records the outage that began at from, or why it did not end. operator runs meanwhile.
func (f *faultRun) comeBack(ctx context.Context, from int64, operator func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, f.timeout+f.wl.faultTime())
	defer cancel()
	var outage int64
	var err error
	if f.Probe == nil {
		err = operator(ctx)
		outage = f.clock.now() - from
	} else {
		var failed error
		g := run.New(ctx, "bench/recover")
		g.Go("operator", func(ctx context.Context) error {
			if err := operator(ctx); err != nil && ctx.Err() == nil {
				failed = err
				run.Sleep(ctx, lastChance, nil)
				cancel()
			}
			return nil
		})
		outage, err = f.timeClients(ctx, from)
		g.Cancel()
		_ = g.Wait() // it returns nil
		if err != nil {
			err = cmp.Or(failed, err)
		}
	}

	switch {
	case err == nil:
		f.result.OutageS = new(seconds(outage))
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		f.result.Why = fmt.Sprintf("it did not come back within %v: %s", f.timeout, oneLine(err))
	default:
		f.result.Why = "it did not come back: " + oneLine(err)
	}
}
