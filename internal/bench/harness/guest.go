package harness

import (
	"context"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/ledger"
	"rmq/internal/lab/ring"
	"rmq/internal/measure/results"
)

// guestSession is a session whose log is in another process, which also makes the load; see package ring. Its workers
// send nothing: they plan the messages and record their times.
type guestSession interface {
	// Thread starts a thread that waits for the beginning of the load. The ring lasts until Close.
	Thread(ctx context.Context, l ring.Load) (*ring.Ring, error)
	// RecordBytes estimates the size of a message in the log.
	RecordBytes() int64
	// Kill returns when the process is gone.
	Kill()
	// Err returns an error if the process has ended otherwise.
	Err() error
	// Failure returns why a message has failed.
	Failure() error
}

// collectEvery is the time between two visits to a ring. Each takes a core for a moment.
const collectEvery = 5 * time.Millisecond

// guestWorker is a worker at the ring of a guest. worker.n counts the messages that it has recorded.
type guestWorker struct {
	*worker
	session guestSession
	ring    *ring.Ring
	queues  int  // of a topic
	kill    bool // the load has no end but a kill
}

// startGuest starts the thread of a worker, and plans its first messages.
func (p *partRun) startGuest(ctx context.Context, s guestSession, w *worker) (err error) {
	g := &guestWorker{worker: w, session: s, queues: p.wl.Cell.Queues, kill: p.wl.killed}
	if p.part == results.PartOpen {
		w.source = w.schedule // the ring is planned before the load begins
	}
	bodies := ledger.BodiesOf(w.payload)
	if w.sized != nil {
		bodies = w.sized.Bodies()
	}
	g.ring, err = s.Thread(ctx, ring.Load{
		Thread: w.id, Threads: w.workers, Window: len(w.ops), Paced: g.schedule != nil,
		Tags: p.wl.Tags, Keys: p.wl.Keys, Bodies: bodies,
	})
	if err != nil {
		return err
	}
	g.plan()
	p.guests = append(p.guests, g)
	return nil
}

// plan fills the free slots.
func (g *guestWorker) plan() {
	end := g.n + g.ring.Len()
	for n := g.ring.Planned.Load(); n < end; n++ {
		m := g.read(g.source)
		*g.ring.At(n) = ring.Slot{Due: int64(m.At), Sent: int64(max(m.SizeBytes, g.leastSize)), Queue: int32(m.Topic*g.queues + m.Queue)}
	}
	g.ring.Planned.Store(end)
}

func (g *guestWorker) seqOf(n int64) int64 { return n*int64(g.workers) + int64(g.id) }

// begin passes the times of the load to the guest.
func (g *guestWorker) begin() {
	g.setEnd()
	g.ring.Base.Store(g.clock.mono + g.base)
}

func (g *guestWorker) setEnd() {
	end := g.clock.mono + g.win.t1.Load()
	if g.kill {
		end += g.grace
	}
	g.ring.End.Store(end)
}

// run records messages until all have a response, the grace period has ended, or it is time for the kill.
func (g *guestWorker) run(ctx context.Context) error {
	for range run.Ticks(ctx, collectEvery) {
		now := g.clock.now()
		t1 := g.win.t1.Load()
		if err := g.session.Err(); err != nil {
			return err
		}
		done := g.ring.Done.Load() != 0
		sent := g.collect()
		if now >= t1+g.grace || now >= t1 && (done && g.n == sent || g.kill && g.n > 0) {
			break
		}
		if g.paced && now >= t1 && g.maxBytes > 0 && g.bytes > g.maxBytes+g.maxBytes/4 {
			break // the backlog of a load that is too high would fill the disk; it counts as unfinished
		}
		if g.maxBytes > 0 && g.bytes >= g.maxBytes {
			g.win.endWarmup(now) // both limits may pass between two visits
		}
		g.limitBytes(now)
		g.setEnd()
		g.plan()
	}
	if g.kill {
		g.session.Kill()
	}
	g.ring.End.Store(0)
	g.recordRest()
	return g.result(ctx)
}

// collect records the messages before the first that has no response, and returns how many were sent.
func (g *guestWorker) collect() (sent int64) {
	sent = g.ring.Sent.Load()
	for ; g.n < sent && g.ring.At(g.n).Acked.Load() != 0; g.n++ {
		g.record(g.n)
	}
	until := min(g.clock.now(), g.win.t1.Load())
	for g.paced && g.nextDue < until {
		g.passDue()
	}
	g.bytes = sent * g.session.RecordBytes()
	g.pub.due.Store(g.seen)
	g.pub.sent.Store(sent)
	g.pub.acked.Store(g.n)
	return sent
}

// record records a message that was sent.
func (g *guestWorker) record(n int64) {
	s := g.ring.At(n)
	acked := s.Acked.Load()
	o := Op{seq: g.seqOf(n), sent: s.Sent - g.clock.mono, acked: abs(acked) - g.clock.mono}
	o.due = o.sent
	if g.paced {
		o.due = g.base + s.Due
		o.held = o.sent-o.due > int64(s.Late) // by the log, not by a sleep
	}
	if g.scheduled(o.due) {
		if s.Late == ring.Delayed {
			g.rec.counts.Delayed++
		} else {
			g.rec.put(g.rec.pacing, int64(s.Late))
		}
		if acked == 0 {
			g.unfinished(n, o.due, o.sent)
		}
	}
	if acked == 0 {
		return
	}
	if acked < 0 {
		o.Err = g.session.Failure()
	}
	g.rec.tick(o.acked)
	g.rec.add(&o, g.id)
	g.book(&o)
}

// scheduled reports whether a due time is in the measured phase of an open loop.
func (g *guestWorker) scheduled(due int64) bool {
	return g.paced && due >= g.win.t0.Load() && due < g.win.t1.Load()
}

// unfinished records a message without a response at its age.
func (g *guestWorker) unfinished(n, due, sent int64) {
	now := g.clock.now()
	g.rec.tick(now)
	g.rec.censor(due, sent, now, g.seqOf(n), g.id)
}

// recordRest records the messages from the first without a response on, and those that were due and never sent.
func (g *guestWorker) recordRest() {
	for sent := g.collect(); g.n < sent; g.n++ {
		g.record(g.n)
	}
	for n := g.n; n < g.seen; n++ {
		at := g.ring.At(n).Due
		if n >= g.ring.Planned.Load() {
			at = int64(g.read(g.source).At)
		}
		if due := g.base + at; g.scheduled(due) {
			g.unfinished(n, due, 0)
		}
	}
	g.n += maxVector // for the audit: the guest may send one more vector before it reads the end
	c := &g.rec.counts
	c.Due = c.Acked + c.FailedTotal() + c.Unfinished
	g.rec.finish(g.clock.now())
}
