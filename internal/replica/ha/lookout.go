package ha

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
)

// lookout finds other masters of this log. A directory does not record that it was replaced, emptied, restored or copied, so a
// master without a partner asks the name servers and the nodes in its epoch file.
type lookout struct {
	s      *Service
	rival  atomic.Pointer[rival]
	caller atomic.Pointer[string] // the replication address of the last node of this log that has greeted this one

	mu      sync.Mutex // held over a survey; it comes before roles.mu
	began   time.Time  // of the first survey
	granted bool       // a witness has let this process continue the directory's epoch
}

// rival is the reason why a master is read-only.
type rival struct {
	why    string
	client string // its address, if there is one
	// seen is set if it has responded as a master, or has shared this log. Only a response then ends it: it may just be restarting.
	seen bool
}

// addressPair has the addresses at which a directory has led.
type addressPair struct {
	Listen string `json:"listen"`
	Client string `json:"client"`
}

// era is the part of an epoch that only a change of the master raises. A restart raises the epoch of a copied directory too.
func era(epoch int64) int64 {
	return epoch / restarts
}

// others returns the replication addresses of the nodes that the name servers list or the directory remembers.
func (l *lookout) others() []string {
	s := l.s
	all := s.listedOthers()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.rec.Peers {
		all = append(all, p.Addr)
	}
	all = append(all, s.rec.unannounced()...)
	// Without a witness, only a copy and its original can find each other.
	if s.state().Rules && len(s.witnesses.list()) == 0 {
		for _, p := range s.rec.Places {
			all = append(all, p.Listen)
		}
		if caller := l.caller.Load(); caller != nil {
			all = append(all, *caller)
		}
	}
	return slices.DeleteFunc(all, func(addr string) bool { return addr == "" || s.isOwn(addr) })
}

// survey looks for another master, and reports to the machine. Each round of questions takes up to wait.
func (l *lookout) survey(ctx context.Context, wait time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.s
	st := s.state()
	starting := st.Phase == failover.Starting
	if !starting && st.Phase != failover.Alone {
		return nil
	}
	if l.began.IsZero() {
		l.began = time.Now()
	}
	var listed []rival
	var known bool
	if starting {
		listed, known = l.listedMasters(ctx, wait)
	}
	streams := s.slaveStreams()
	soon, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	all, _ := l.greetAll(soon, slices.DeleteFunc(l.others(), func(addr string) bool {
		return slices.ContainsFunc(streams, func(c *peerConn) bool { return c.pair.peer.Listen == addr })
	}))

	found := l.rival.Load()
	responds := func(client string) bool {
		return slices.ContainsFunc(all, func(g sighting) bool { return g.Client == client })
	}
	if found != nil && (found.client == "" || responds(found.client) || !found.seen && known) {
		found = nil
	}
	if i := slices.IndexFunc(listed, func(r rival) bool { return !responds(r.client) }); found == nil && i >= 0 {
		found = &listed[i]
	}
	for i := range all {
		newer, r, err := l.judge(&all[i], starting)
		switch {
		case err != nil:
			return err
		case newer != nil:
			return s.step(role.Superseded{By: *newer})
		case r != nil:
			found = r
		}
	}
	if found == nil && starting && st.Rules {
		found = l.continues(ctx, wait)
	}

	if was := l.rival.Swap(found); found != nil && (was == nil || *was != *found) {
		s.o.Logger.Warn("this broker takes no messages", "why", found.why)
		s.changed()
	}
	return s.step(role.Surveyed{})
}

// listedMasters returns the other masters that name servers list, and whether any has responded.
func (l *lookout) listedMasters(ctx context.Context, wait time.Duration) (all []rival, responded bool) {
	s := l.s
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var polled sync.WaitGroup
	polled.Go(func() { s.witnesses.pollOnce(ctx) })
	var addrs []string
	if s.o.Masters != nil {
		addrs, responded = s.o.Masters(ctx)
	}
	polled.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()
	rec := &s.rec
	for _, addr := range addrs {
		// A name server lists a lost host for minutes: the one at which this directory was, or the master that it has replaced.
		// Earlier releases have not recorded where they led.
		stale := len(rec.Places) == 0 && len(rec.Epochs) > 0 ||
			slices.ContainsFunc(rec.Places, func(p addressPair) bool { return p.Client == addr })
		peer := slices.IndexFunc(rec.Peers, func(p knownPeer) bool { return p.Client == addr })
		if peer >= 0 {
			stale = slices.Contains(rec.unannounced(), rec.Peers[peer].Addr)
		}
		if addr != s.o.Client && !stale {
			all = append(all, rival{client: addr, seen: peer >= 0, why: fmt.Sprintf("%s was listed as the master, and may have "+
				"replaced this one: restore the link to it; if it is gone for good, run 'mqadmin promote -b %s --accept-loss'",
				addr, s.o.Client)})
		}
	}
	return all, responded
}

// judge returns g as a master to follow, or as a rival, or neither. Of a slave that is ahead of a starting master it saves that
// this log has lost its end.
func (l *lookout) judge(g *sighting, starting bool) (*role.Master, *rival, error) {
	s := l.s
	me := s.ownSide()
	got := decide(me, g.side)
	emptied := me.Group == 0 && me.empty() && got.Refuse == ""
	if !emptied && g.Group != me.Group || g.empty() && !g.leads() {
		return nil, nil, nil // another log: the registration reports it if that has a master too
	}
	own := me.Epochs.Last()
	other := g.Epochs.Last()
	twin := g.leads() && era(own) == era(other)
	newer := g.leads() && era(other) > era(own)
	if starting {
		// A copy that has nothing of its own can follow.
		newer = got.Refuse == "" && (got.Demote || g.leads() && own == other)
		twin = twin && (!newer || !emptied && forkPoint(me.Epochs, me.End, g.Epochs, g.End) < me.End)
	} else {
		twin = twin && (g.End > me.End || g.End == me.End && g.Client < s.o.Client)
	}
	leadsToo := func(advice string) *rival {
		return &rival{client: g.Client, seen: true, why: g.Client + " is the master too" + advice}
	}

	switch {
	case twin:
		return nil, leadsToo(", with a copy of this directory: keep the one that has the messages, and start the other empty " +
			"as its slave; to keep this one, stop that broker and then restart this one"), nil
	case g.leads() && got.Refuse != "" && era(other) > era(own):
		return nil, leadsToo(", and has replaced this one: restart with brokerRole=SLAVE and a free brokerId"), nil
	case g.leads() && g.Stays && !newer:
		return nil, leadsToo(", and does not let this host replace it: name this host in anonymousAdminFrom there, " +
			"or stop that broker and then restart this one"), nil
	case newer && !g.mayReplace && starting && g.leads():
		return nil, leadsToo(", and may not replace this one: to follow it, restart with brokerRole=SLAVE and a brokerId above 0; " +
			"else stop it, and then restart this one"), nil
	case !g.mayReplace:
	case newer && starting:
		// The store was opened for a master.
		s.mu.Lock()
		defer s.mu.Unlock()
		s.rec.Epochs = s.rec.Epochs.upTo(me.End)
		s.epochs.Store(new(s.rec.Epochs))
		return g.master(), nil, nil
	case newer:
		return g.master(), nil, nil
	}
	if newer || g.leads() {
		return nil, nil, nil
	}
	return nil, nil, s.checkEnd(g.side)
}

// continues asks the witnesses whether this directory, and no copy of it, continues its last epoch. Without a witness, a directory
// that has moved leaves its original the time to start.
func (l *lookout) continues(ctx context.Context, wait time.Duration) *rival {
	s := l.s
	s.mu.Lock()
	last := s.rec.Epochs.newest()
	places := s.rec.Places
	s.mu.Unlock()
	if l.granted || last.Run == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	// The address claims, not the process: that may die before it has saved its epoch.
	granted, rejected := s.witnesses.claimAll(ctx, fmt.Sprint(last.Epoch, last.Run), s.o.Advertise)
	l.granted = granted > 0 && !rejected
	moved := len(places) > 0 && places[len(places)-1].Listen != s.o.Advertise
	switch {
	case rejected:
		return &rival{why: fmt.Sprintf("a copy of this directory has led since, at another address: start this node empty as its slave; "+
			"if that copy is gone for good, run 'mqadmin promote -b %s --accept-loss'", s.o.Client)}
	case moved && !l.granted && time.Since(l.began) < foundWait:
		return &rival{why: "its directory has led at another address, and no name server responds: it waits a moment for that node"}
	}
	return nil
}
