package harness

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/measure/results"
)

// takeTurns runs the warm-up and the measured phase of a closed loop in turns with other parts. It returns in its last turn.
//
// A turn ends with its last acknowledgement. Those of the warm-up arrive within the window, and so make up for the
// messages that are in flight at its end.
func (p *partRun) takeTurns(ctx context.Context, session Session) error {
	for end := int64(0); ; end += int64(p.turn) {
		g := run.New(ctx, "bench/turn")
		for _, w := range p.workers {
			g.Go(fmt.Sprintf("worker-%d", w.id), func(ctx context.Context) error { return w.runTurn(ctx, end) })
		}
		if err := g.Wait(); err != nil || p.clock.now() >= p.win.t1.Load() {
			return err
		}
		if err := p.yield(ctx, session); err != nil {
			return err
		}
	}
}

// runTurn keeps every message in flight until end, in ns after the warm-up, and waits for them while the window lasts.
func (w *worker) runTurn(ctx context.Context, end int64) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	w.keepInFlight(ctx, timer, end)
	w.awaitInFlight(ctx, timer, w.win.t1.Load())
	return w.result(ctx)
}

// yield leaves the machine to the other parts until the next turn. Replicas catch up first, or they would do so at
// the cost of another part. An async slave is timed meanwhile, as it is at the end of a load.
func (p *partRun) yield(ctx context.Context, session Session) (err error) {
	lags := p.wl.Cell.Mode().Lags()
	if lags {
		err = p.catchUp(ctx)
	}
	resume := p.clock.stop()
	p.onTurn <- struct{}{}
	defer func() {
		resume()
		<-p.onTurn
	}()

	before := p.machineSnapshot()
	if !lags {
		err = p.catchUp(ctx)
	}
	if err != nil {
		return err
	}
	p.wait(session, p.side.Await)
	after := p.machineSnapshot()
	p.others.add(&after, 1)
	p.others.add(&before, -1)
	return nil
}

// wait calls a function that waits for other sides, and counts the CPU time that the target takes meanwhile.
func (p *partRun) wait(session Session, forOthers func()) {
	if p.side == nil {
		return
	}
	began := time.Now()
	before := session.Counters().CPUNanos
	forOthers()
	if used := diff(before, session.Counters().CPUNanos); used != nil {
		p.waitingCPU += time.Duration(*used)
		p.waited += time.Since(began)
	}
}

// finishTurns waits until the other sides have been measured too: reading back would disturb them.
func (p *partRun) finishTurns(session Session, r *results.Result) {
	p.wait(session, p.side.Finish)
	// The kernel counts in ticks of 10 ms, which a short wait must not turn into cores.
	r.Resources.WaitingCores = p.waitingCPU.Seconds() / max(1, p.waited.Seconds())
}

// machineSnapshot reads the counters that all parts share.
func (p *partRun) machineSnapshot() snapshot {
	return takeSnapshot(p.clock, p.disk, p.dir, func() Counters { return Counters{} })
}

// add adds or subtracts the counters of the machine and of this process. Those of the target are its own also between
// its turns, where it does the work that it has deferred.
func (s *snapshot) add(o *snapshot, sign int64) {
	s.procCPU += sign * o.procCPU
	s.ctx += sign * o.ctx
	s.allocB += uint64(sign) * o.allocB
	s.allocs += uint64(sign) * o.allocs
	s.gcs += uint64(sign) * o.gcs
	addSigned(&s.procWait, o.procWait, sign)
	addSigned(&s.hostCPU, o.hostCPU, sign)
	addSigned(&s.steal, o.steal, sign)
	addSigned(&s.ownWrites, o.ownWrites, sign)
	addSigned(&s.ownReads, o.ownReads, sign)
	addSigned(&s.disk.WriteBytes, o.disk.WriteBytes, sign)
	addSigned(&s.disk.Writes, o.disk.Writes, sign)
	addSigned(&s.disk.ReadBytes, o.disk.ReadBytes, sign)
	addSigned(&s.disk.Flushes, o.disk.Flushes, sign)
}

func addSigned[T int64 | float64](to **T, n *T, sign int64) {
	if n != nil {
		addTo(to, T(sign)**n)
	}
}
