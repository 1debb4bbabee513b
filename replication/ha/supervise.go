package ha

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"rmq/engine"
	"rmq/internal/run"
	"rmq/replication"
	"rmq/replication/ha/internal/failover"
)

// Timeouts are counted in ticks, so that a node does not blame its partner for a time in which it did not run itself.
const (
	masterTicks = 10 // Options.FailoverTimeout
	slaveTicks  = 15 // so the master wins if only the link between them is cut
	waryTicks   = 30 // without lag, before a master that has claimed pairs again
	stallTicks  = 30 // of a stalled disk, before a master gives way
)

// watch decides when the machine is called. The machine alone decides what is safe.
type watch struct {
	stuck    int // ticks without progress of the partner
	stalled  int // ticks in which only this master's disk was stalled
	claiming bool
	renew    bool // the ticket may be of no use to the slave
	wary     bool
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

func (p *pair) tick() time.Duration {
	return p.s.o.FailoverTimeout / masterTicks
}

// supervise runs the timers of automatic failover.
func (p *pair) supervise(ctx context.Context) error {
	for ctx.Err() == nil {
		p.do(p.switchPolicy)
		if !p.active() {
			select {
			case <-p.wake:
			case <-ctx.Done():
			}
			continue
		}
		run.Sleep(ctx, p.tick(), nil)
		refusal := p.s.Refusal()
		_, hangs := errors.AsType[*engine.StandstillError](refusal)
		p.stalled.Store(hangs || errors.Is(refusal, engine.ErrPoisoned))
		if err := p.step(p.review); err != nil && !errors.Is(err, engine.ErrClosed) && p.s.logged.Due("pair") {
			p.s.o.Logger.Error("cannot pair with the slave", "err", err)
		}
	}
	return nil
}

// switchPolicy applies a change of the setting at a master that is alone. Its slaves learn of it in a new handshake.
func (p *pair) switchPolicy(m *pairMachine) {
	s := p.s
	if m.View().Phase != failover.Alone || s.Role() != replication.Leader || s.failsOver.Load() == p.active() {
		return
	}
	s.failsOver.Store(p.active())
	s.transfer.expectSlave()
	p.Lead(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.close()
	}
}

func (p *pair) review(m *pairMachine) error {
	switch v := m.View(); v.Phase {
	case failover.Alone:
		p.watch.stuck = 0
		return p.seekPartner(m)
	case failover.Master:
		p.reviewMaster(m, v.Session)
	case failover.Slave:
		p.reviewSlave(m, v.Session)
	case failover.Waiting, failover.Elect:
		if p.watch.stuck++; p.watch.stuck >= slaveTicks {
			p.startClaim(v.Ticket)
		}
	}
	return nil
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

func (p *pair) reviewSlave(m *pairMachine, c *peerConn) {
	if c.pair.peer.Pair == nil {
		return // its master has automatic failover off
	}
	p.watch.stuck = c.listen()
	switch beat := c.pair.lastBeat(); {
	case p.watch.stuck >= slaveTicks:
		m.Leave(c)
		p.startClaim(m.View().Ticket)
	case beat.Paired && (!beat.Willing || !p.beatFor(c).Willing):
		m.Release()
	}
}

func (p *pair) reviewMaster(m *pairMachine, c *peerConn) {
	w := &p.watch
	g := &c.pair.progress
	position, attached := p.s.transfer.positionOf(c)
	owes := attached && position == g.position && position < c.sent.Load()
	g.position = position
	keepsUp := p.keepsUp(c)
	if w.stuck++; g.silent == 0 && !owes {
		w.stuck = 0
	}
	beat := c.pair.lastBeat()
	if w.stalled++; !p.stalled.Load() || beat.Stalled || !beat.Holds {
		w.stalled = 0
	}

	v := m.View()
	switch {
	case w.stalled >= stallTicks:
		p.s.o.Logger.Error("the disk of this master is stalled: it resigns, so that its slave takes over")
		w.stalled = 0
		c.close() // first: resigning waits for appends, which may wait for the disk
		m.Leave(c)
	case w.stuck >= masterTicks:
		p.startClaim(v.Ticket)
		p.resignIfCutOff(m)
	// A new ticket would wait behind the slave's lag, and this node would have none meanwhile.
	case keepsUp && beat.Polled && v.Offered.Number == "" && p.wanted.Load():
		present, _ := p.witnessOf(v.Ticket)
		if t, rank := p.newTicket(beat); w.renew || rank > p.rank(present, beat) {
			w.renew = false
			p.s.o.Logger.Info("the pair gets a new ticket", "witness", t.Witness)
			m.Renew(t)
		}
	}
}

// resignIfCutOff ends the leadership of a master that has neither a partner nor a grant, so that its clients look elsewhere.
func (p *pair) resignIfCutOff(m *pairMachine) {
	v := m.View()
	if v.Phase != failover.Master || p.watch.claiming || p.watch.stuck < masterTicks {
		return
	}
	if c := v.Session; c.closed.Load() || c.pair.progress.silent >= masterTicks {
		p.s.o.Logger.Warn("this master resigns: it has neither its partner nor a grant", "partner", c.pair.peer.ID)
		m.Leave(c)
	}
}

// seekPartner pairs with a slave that keeps up.
func (p *pair) seekPartner(m *pairMachine) error {
	s := p.s
	if !p.wanted.Load() || s.Role() != replication.Leader || p.polled.Load() == nil {
		return nil
	}
	for _, c := range s.slaveStreams() {
		beat := c.pair.lastBeat()
		if !p.keepsUp(c) || !beat.Willing || !beat.Polled || beat.Stalled || c.pair.peer.Pair == nil {
			continue
		}
		t, _ := p.newTicket(beat)
		p.meeting = &c.pair.peer
		slave := failover.Candidate[*peerConn]{Conn: c, Node: c.pair.peer.Pair.Node, Confirmed: c.stamp.Load() != 0}
		if err := m.Pair(slave, t); err != nil {
			p.watch.wary = true
			c.pair.progress.steady = 0
			return err
		}
		if m.View().Session == c {
			p.watch = watch{claiming: p.watch.claiming}
			c.pair.progress = progress{}
			s.o.Logger.Info("paired: messages have two copies", "partner", c.pair.peer.ID, "witness", t.Witness)
			break
		}
	}
	return nil
}

// keepsUp counts a tick, and reports whether appends could wait for the slave of c.
func (p *pair) keepsUp(c *peerConn) bool {
	g := &c.pair.progress
	end := p.s.Written()
	if g.target == 0 {
		g.target = end
	}
	position, attached := p.s.transfer.positionOf(c)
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
	return g.steady > waryTicks || g.steady > 0 && (!p.watch.wary || p.s.transfer.strict)
}

// slaveStreams returns the newest connection of each slave.
func (s *Service) slaveStreams() []*peerConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.streams))
}
