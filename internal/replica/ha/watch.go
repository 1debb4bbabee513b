package ha

import (
	"context"
	"errors"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
)

// Timeouts are counted in ticks, so that a node does not blame its partner for a time in which it did not run itself.
const (
	masterTicks = 10 // Options.FailoverTimeout
	slaveTicks  = 15 // so the master wins if only the link between them is cut
	waryTicks   = 30 // without lag, before a master that has claimed pairs again
	unfitTicks  = 30 // of a stalled or full disk, before a master gives way
)

// watch counts ticks for the machine's observations. It decides nothing.
type watch struct {
	stuck int // ticks without progress of the partner
	unfit int // ticks in which only this master's disk was stalled or full
	wary  bool
}

// progress is what the ticks have seen of a connection.
type progress struct {
	reads  int64
	silent int // ticks in which the reader has waited in vain

	position int64 // that the slave has confirmed
	target   int64 // an earlier end of the log
	lag      int   // ticks since the slave has last reached its target
	steady   int   // ticks since lag was a whole timeout
}

// verdicts returns Overdue and Silent of a [role.Observation].
func (w *watch) verdicts(st *role.State) (overdue, silent bool) {
	if st.Phase != failover.Master {
		return w.stuck >= slaveTicks, false
	}
	c := st.Session.(*peerConn)
	return w.stuck >= masterTicks, c.closed.Load() || c.pair.progress.silent >= masterTicks
}

func (s *Service) tickPeriod() time.Duration {
	return s.o.FailoverTimeout / masterTicks
}

// supervise sends the machine its ticks while the rules apply.
func (s *Service) supervise(ctx context.Context) error {
	for ctx.Err() == nil {
		if !s.state().Rules {
			run.Sleep(ctx, time.Hour, s.wakeWatch)
			continue
		}
		s.judgeDisk()
		run.Sleep(ctx, s.tickPeriod(), nil)
		s.roles.mu.Lock()
		err := s.stepLocked(&occasion{}, s.tick())
		s.roles.mu.Unlock()
		if err != nil && s.running.Err() == nil && s.logged.Due("pair") {
			s.o.Logger.Error("epoch file cannot be saved", "err", err)
		}
	}
	return nil
}

// judgeDisk updates the fitness. A disk that cannot write what was appended is stalled, because no slave can get that.
func (s *Service) judgeDisk() {
	refusal := s.Refusal()
	_, hangs := errors.AsType[*engine.StandstillError](refusal)
	_, nearlyFull := errors.AsType[*engine.DiskLevelError](refusal)
	full := engine.IsFull(refusal)
	s.setUnfit(role.Stalled, hangs || errors.Is(refusal, engine.ErrPoisoned) || full && s.Written() < s.Appended())
	s.setUnfit(role.Full, full || nearlyFull)
}

// tick counts one tick. The caller holds roles.mu.
func (s *Service) tick() (t role.Tick) {
	w := &s.roles.watch
	st := s.state()
	if st.Phase != failover.Master {
		w.unfit = 0
	}
	switch c, _ := st.Session.(*peerConn); st.Phase {
	case failover.Alone:
		w.stuck = 0
		for _, c := range s.slaveStreams() {
			if l := s.countSlave(c); s.witnesses.polled.Load() != nil {
				t.Links = append(t.Links, l)
			}
		}
	case failover.Master:
		g := &c.pair.progress
		position, attached := s.transfer.positionOf(c)
		owes := attached && position == g.position && position < c.sent.Load()
		g.position = position
		l := s.countSlave(c)
		if w.stuck++; g.silent == 0 && !owes {
			w.stuck = 0
		}
		const disk = role.Full | role.Stalled
		if w.unfit++; !s.fitness().Has(disk) || l.Fitness.Has(disk) || !l.Holds {
			w.unfit = 0
		}
		if w.unfit >= unfitTicks {
			w.unfit = 0
			t.Lasting = s.fitness()
		}
		t.Links = []role.Link{l}
	case failover.Slave:
		if c.pair.beats.Load() {
			w.stuck = c.listen()
		}
		t.Links = []role.Link{s.link(c)}
	default:
		w.stuck++
	}
	return t
}

// link describes c to the machine.
func (s *Service) link(c *peerConn) role.Link {
	beat := c.pair.lastBeat()
	l := role.Link{
		Conn:      c,
		Beats:     c.pair.beats.Load(),
		Heard:     c.pair.beat.Load() != nil,
		Willing:   beat.Willing,
		Paired:    beat.Paired,
		Holds:     beat.Holds,
		Polled:    beat.Polled,
		Fitness:   beat.fitness(),
		Confirmed: c.stamp.Load() != 0,
	}
	if p := c.pair.peer.Pair; p != nil {
		l.Node = p.Node
	}
	return l
}

// countSlave is link for a slave, after one more tick.
func (s *Service) countSlave(c *peerConn) role.Link {
	l := s.link(c)
	if l.KeepsUp = s.keepsUp(c); l.KeepsUp {
		l.Ticket, l.Better = s.newTicket(c.pair.lastBeat())
	}
	return l
}

// listen counts a tick of silence on c. A reader that is busy with a frame hears none.
func (c *peerConn) listen() (silent int) {
	g := &c.pair.progress
	reads := c.pair.reads.Load()
	if c.closed.Load() || reads == g.reads && reads%2 == 1 {
		g.silent++
	} else {
		g.silent = 0
	}
	g.reads = reads
	return g.silent
}

// keepsUp counts a tick, and reports whether appends could wait for the slave of c.
func (s *Service) keepsUp(c *peerConn) bool {
	g := &c.pair.progress
	end := s.Written()
	if g.target == 0 {
		g.target = end
	}
	position, attached := s.transfer.positionOf(c)
	if g.steady++; g.lag >= masterTicks {
		g.steady = 0
	}
	g.lag++
	if c.listen() > 0 || !attached || position < g.target {
		return false
	}
	g.lag = 0
	g.target = end
	// A strict master takes no appends without a partner, so it gains nothing by waiting.
	return g.steady > waryTicks || g.steady > 0 && (!s.roles.watch.wary || s.transfer.strict)
}
