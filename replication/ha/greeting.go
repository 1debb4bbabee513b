package ha

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"rmq/replication/ha/internal/failover"
	"rmq/replication/ha/internal/role"
)

// A greeting is a fetch of no bytes, which changes nothing at the other node. A master greets the other nodes of its name,
// because an emptied or restored directory does not record that it was replaced.

// sighting is the response to a greeting. Releases up to 0.6 send only their id, their epochs and the end of their log.
type sighting struct {
	side
	addr string
}

func (g *sighting) leads() bool {
	return g.Pair != nil && (g.Pair.Phase == failover.Alone || g.Pair.Phase == failover.Master)
}

func (g *sighting) master() *role.Master {
	return &role.Master{Epoch: g.Epochs.Last(), Listen: g.addr, Client: g.Client}
}

// greet returns the description of the node at addr.
func (s *Service) greet(ctx context.Context, addr string) (sighting, error) {
	g := sighting{addr: addr}
	err := s.askPeer(ctx, addr, 0, 0, func(c *peerConn, h Header, w Welcome) error {
		g.side = side{w.Hello, h.Group}
		g.End = max(g.End, h.End)
		if g.Pair == nil || g.Pair.Partner != "" && !g.leads() {
			g.dropIdleElections()
		}
		_, _, _ = c.read() // a close with unread bytes would be logged there
		return nil
	})
	return g, err
}

// greetAll greets the nodes at addrs at once, and returns those that respond and could share this log.
func (s *Service) greetAll(ctx context.Context, addrs []string) (all []sighting) {
	me := side{Hello: s.identity()}
	var wait sync.WaitGroup
	var mu sync.Mutex
	for _, addr := range addrs {
		wait.Go(func() {
			if g, err := s.greet(ctx, addr); err == nil && mismatch(me, g.side).Refuse == "" {
				mu.Lock()
				defer mu.Unlock()
				all = append(all, g)
			}
		})
	}
	wait.Wait()
	// The newest first, and of those the one that leads.
	slices.SortFunc(all, func(a, b sighting) int {
		switch {
		case a.Epochs.Last() != b.Epochs.Last() || a.leads() == b.leads():
			return cmp.Compare(b.Epochs.Last(), a.Epochs.Last())
		case a.leads():
			return -1
		}
		return 1
	})
	return all
}

// ownSide describes the log of a starting master for [decide].
func (s *Service) ownSide() side {
	me := side{Hello: s.identity()}
	me.Min = s.Min()
	me.End = s.Written()
	s.mu.Lock()
	defer s.mu.Unlock()
	me.Group = s.rec.Group
	return me
}

// greetAtStart returns a node that outranks this master, or nil. Of one that is only ahead, it saves that this log has lost
// its end. Neither the name servers nor the nodes delay a start by more than HoldOff.
func (s *Service) greetAtStart(ctx context.Context) (*role.Master, error) {
	if s.o.Witnesses == nil {
		return nil, nil
	}
	soon, cancel := context.WithTimeout(ctx, s.o.HoldOff)
	defer cancel()
	s.pollOnce(soon)
	soon, cancel = context.WithTimeout(ctx, s.o.HoldOff)
	defer cancel()
	others := s.greetAll(soon, s.listedOthers())

	me := s.ownSide()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range others {
		emptied := me.Group == 0 && me.empty()
		switch got := decide(me, g.side); {
		case !emptied && g.Group != me.Group, g.empty() && !g.leads():
			// Another log: the registration reports it if that has a master too.
		case got.Demote, g.leads() && g.Epochs.Last() == me.Epochs.Last():
			// The store was opened for a master.
			s.rec.Epochs = s.rec.Epochs.upTo(me.End)
			s.epochs.Store(new(s.rec.Epochs))
			s.SetConfirm(s.Visible())
			return g.master(), nil
		case s.provesLossLocked(got):
			return nil, s.saveLostLocked(g.ID)
		}
	}
	return nil, nil
}

// greetAlone finds a node that has replaced this master, which has no partner to learn that from. Only a change of the master
// counts: a restart raises the epoch of a copied directory too.
func (s *Service) greetAlone(ctx context.Context) {
	strangers := slices.DeleteFunc(s.listedOthers(), func(addr string) bool {
		return slices.ContainsFunc(s.slaveStreams(), func(c *peerConn) bool { return c.pair.peer.Listen == addr })
	})
	ctx, cancel := context.WithTimeout(ctx, pollPeriod)
	defer cancel()
	for _, g := range s.greetAll(ctx, strangers) {
		replaced := g.Epochs.Last()/restarts > s.epochs.Load().Last()/restarts
		if g.leads() && replaced && g.Group == s.transfer.group.Load() {
			if err := s.step(role.Superseded{By: *g.master()}); err != nil {
				s.o.Logger.Error("epoch file cannot be saved", "err", err)
			}
			return
		}
	}
}

// describeOpen adds the extent of the log and the role to the response to a greeting.
func (s *Service) describeOpen(h *Hello) {
	h.Client = s.o.Client
	h.Min = s.Min()
	h.End = max(h.Min, s.Written())
	s.mu.Lock()
	defer s.mu.Unlock()
	h.Pair = &failover.Hello{State: s.diskLocked(), Phase: s.state().Phase}
}

// dropIdleElections removes the epochs in which a node that does not lead has written nothing. An election that led to
// nothing must not depose the master.
func (h *Hello) dropIdleElections() {
	for len(h.Epochs) > 0 && h.Epochs.newest().By == h.ID && h.Epochs.newest().Start >= h.End {
		h.Epochs = h.Epochs[:len(h.Epochs)-1]
	}
}
