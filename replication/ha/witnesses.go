package ha

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"rmq/internal/host"
	"rmq/internal/run"
	"rmq/internal/witness"
	"rmq/replication"
	"rmq/replication/ha/internal/failover"
)

// pollPeriod is the time between two polls of the witnesses, and the timeout of a request to one.
const pollPeriod = time.Second

// poll asks the witnesses for their run ids while the rules apply.
func (p *pair) poll(ctx context.Context) error {
	for p.awaitActive(ctx, p.wakePoll) {
		p.pollOnce(ctx)
		period := pollPeriod
		if p.view.Load().Phase == failover.Waiting {
			period /= 5 // the node looks for the address of another
		}
		run.Sleep(ctx, period, p.wakePoll)
	}
	return nil
}

func (p *pair) pollOnce(ctx context.Context) {
	var all []witness.Info
	if w := p.s.o.Witnesses; w != nil {
		soon, cancel := context.WithTimeout(ctx, pollPeriod)
		defer cancel()
		all = w.Poll(soon)
	}
	master := p.runningMaster()
	count := len(p.witnesses())
	p.polled.Store(&all)
	if p.view.Load().Phase == failover.Waiting && (master != p.runningMaster() || count != len(all)) {
		p.s.changed() // the reason for the wait is another one
	}
}

// runningMaster returns the client address of another node that a witness has as the master, or "".
func (p *pair) runningMaster() string {
	for _, w := range p.witnesses() {
		if w.Master != "" && w.Master != p.s.o.Client {
			return w.Master
		}
	}
	return ""
}

// awaitActive waits until the rules apply, and returns false if ctx has ended.
func (p *pair) awaitActive(ctx context.Context, wake <-chan struct{}) bool {
	for !p.active() && ctx.Err() == nil {
		select {
		case <-wake:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

func (p *pair) witnesses() []witness.Info {
	if all := p.polled.Load(); all != nil {
		return *all
	}
	return nil
}

// witnessOf returns the witness of t, if it has responded to the last poll.
func (p *pair) witnessOf(t witness.Ticket) (witness.Info, bool) {
	for _, w := range p.witnesses() {
		if w.Run == t.Run {
			return w, true
		}
	}
	return witness.Info{Addr: t.Witness}, false
}

// knownNodes returns the replication addresses that the name servers have for this broker name.
func (p *pair) knownNodes() (addrs []string) {
	for _, w := range p.witnesses() {
		addrs = append(addrs, w.Nodes...)
	}
	return addrs
}

// after returns the address to dial after last has failed. Any node may be the master.
func (p *pair) after(last string) string {
	s := p.s
	s.mu.Lock()
	addrs := append(p.knownNodes(), s.master, s.rec.Leader, s.o.Master)
	s.mu.Unlock()
	addrs = slices.DeleteFunc(addrs, func(a string) bool { return a == "" || a == s.o.Advertise })
	if len(addrs) == 0 {
		return ""
	}
	slices.Sort(addrs)
	return addrs[max(0, slices.IndexFunc(addrs, func(a string) bool { return a > last }))]
}

// The ranks of a witness, as a master sees them.
const (
	unreachable = iota
	slaveHost
	ownHost // the loss of the slave's host needs no operator
	thirdHost
)

func (p *pair) rank(w witness.Info, slave pairBeat) int {
	switch {
	case !slices.Contains(slave.Runs, w.Run):
		return unreachable
	case w.Host != "" && w.Host == p.s.o.Host:
		return ownHost
	case w.Host != "" && w.Host == slave.Host:
		return slaveHost
	}
	return thirdHost
}

// newTicket returns a ticket at the best witness that both nodes reach, and the rank of that.
func (p *pair) newTicket(slave pairBeat) (t witness.Ticket, rank int) {
	t.Number = rand.Text()
	for _, w := range p.witnesses() {
		if r := p.rank(w, slave); r > rank {
			rank = r
			t.Witness = w.Addr
			t.Run = w.Run
		}
	}
	return t, rank
}

// probe claims t at once if the partner's process is gone. A killed process closes its listener last, so it tries a few times.
func (p *pair) probe(addr string, t witness.Ticket) {
	p.s.group.TryGo("probe", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, p.s.o.FailoverTimeout)
		defer cancel()
		for wait := time.Millisecond; ctx.Err() == nil && p.view.Load().Ticket == t; wait *= 2 {
			conn, err := p.s.o.Dial(ctx, addr)
			if host.IsRefused(err) {
				p.do(func(m *pairMachine) {
					if v := m.View(); v.Ticket == t && (v.Session == nil || v.Session.closed.Load()) {
						p.watch.stuck = slaveTicks
						p.startClaim(t)
					}
				})
				break
			}
			if err == nil {
				_ = conn.Close() // nothing was sent
			}
			run.Sleep(ctx, wait, nil)
		}
		return nil
	})
}

// startClaim claims t in the background, unless a claim is under way. The caller holds mu.
func (p *pair) startClaim(t witness.Ticket) {
	if p.watch.claiming || p.stalled.Load() || t.Run == "" || p.s.o.Witnesses == nil {
		return
	}
	p.watch.claiming = true
	p.s.group.TryGo("claim", func(ctx context.Context) error {
		err := p.claim(ctx, t)
		if err != nil && ctx.Err() == nil && p.s.logged.Due("claim "+t.Number) {
			p.s.o.Logger.Warn("no contact with the partner, and this node cannot continue alone: trying again",
				"witness", t.Witness, "err", err)
		}
		p.do(func(m *pairMachine) {
			p.watch.claiming = false
			p.resignIfCutOff(m)
		})
		return nil
	})
}

func (p *pair) claim(ctx context.Context, t witness.Ticket) error {
	// A node with a dead disk or a corrupt log must not win.
	err := p.Sync()
	if err == nil && p.s.Role() != replication.Leader {
		_, err = p.s.WholeEnd(ctx)
	}
	needed := false
	p.do(func(m *pairMachine) {
		// The partner may only have been as slow as this sync.
		needed = m.View().Ticket == t && p.watch.stuck >= masterTicks
		p.watch.renew = p.watch.renew || needed // a grant whose response is lost spends the ticket too
	})
	if err != nil || !needed {
		return err
	}

	w, _ := p.witnessOf(t)
	soon, cancel := context.WithTimeout(ctx, max(pollPeriod, p.s.o.FailoverTimeout))
	defer cancel()
	granted, err := p.s.o.Witnesses.Claim(soon, w.Addr, t, p.s.incarnation)
	if err != nil {
		return err
	}
	return p.step(func(m *pairMachine) error {
		switch v := m.View(); {
		case v.Ticket != t:
		case granted:
			p.s.o.Logger.Warn("the partner is gone or stuck: this node continues alone, with one copy", "witness", w.Addr)
			p.watch.wary = true
		default:
			p.s.o.Logger.Warn("the ticket was granted to the partner, or the witness has restarted", "witness", w.Addr)
		}
		return m.Claimed(t, granted)
	})
}
