package ha

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"

	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
)

// A greeting is a fetch of no bytes, which changes nothing at the other node.

// sighting is the response to a greeting. Releases up to 0.6 send only their id, their epochs and the end of their log.
type sighting struct {
	side
	addr       string
	mayReplace bool // see Options.MayReplace
}

func (g *sighting) leads() bool {
	return g.Pair != nil && (g.Pair.Phase == failover.Alone || g.Pair.Phase == failover.Master)
}

func (g *sighting) master() *role.Master {
	return &role.Master{Epoch: g.Epochs.Last(), Listen: g.addr, Client: g.Client}
}

// greet returns the description of the node at addr.
func (l *lookout) greet(ctx context.Context, addr string) (sighting, error) {
	g := sighting{addr: addr}
	err := l.s.askPeer(ctx, addr, 0, 0, func(c *peerConn, h Header, w Welcome) error {
		g.side = side{w.Hello, h.Group}
		g.End = max(g.End, h.End)
		g.mayReplace = c.mayReplace()
		if g.Pair == nil || g.Pair.Partner != "" && !g.leads() {
			g.dropIdleElections()
		}
		_, _, _ = c.read() // a close with unread bytes would be logged there
		return nil
	})
	return g, err
}

// greetAll greets the nodes at addrs at once, and returns those of this broker name that respond, and the addresses that accept
// the connection and are silent until ctx ends, as a node is while it saves its epoch file.
func (l *lookout) greetAll(ctx context.Context, addrs []string) (all []sighting, silent []string) {
	var wait sync.WaitGroup
	var mu sync.Mutex
	for _, addr := range slices.Compact(slices.Sorted(slices.Values(addrs))) {
		wait.Go(func() {
			g, err := l.greet(ctx, addr)
			mu.Lock()
			defer mu.Unlock()
			if errors.Is(err, net.ErrClosed) {
				silent = append(silent, addr)
			} else if err == nil && g.Incarnation != l.s.incarnation {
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
	return all, silent
}

// respond adds the extent of the log and the role to the response h to a greeting of peer.
func (l *lookout) respond(c *peerConn, peer *side, h *Hello) {
	s := l.s
	h.Client = s.o.Client
	h.Min = s.Min()
	h.End = max(h.Min, s.Written())
	s.judgeDisk()
	h.Stalled = s.fitness().Has(role.Stalled)
	h.Stays = !c.mayReplace()

	s.mu.Lock()
	defer s.mu.Unlock()
	h.Pair = &failover.Hello{State: s.diskLocked(), Phase: s.state().Phase}
	if peer.Group == s.rec.Group && peer.Listen != "" {
		l.caller.Store(&peer.Listen)
	}
}

// dropIdleElections removes the epochs in which a node that does not lead has written nothing. An election that led to
// nothing must not depose the master.
func (h *Hello) dropIdleElections() {
	for len(h.Epochs) > 0 && h.Epochs.newest().By == h.ID && h.Epochs.newest().Start >= h.End {
		h.Epochs = h.Epochs[:len(h.Epochs)-1]
	}
}
