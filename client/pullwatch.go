package client

import (
	"context"
	"errors"
	"slices"
	"sync"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

var (
	errMoved  = errors.New("another broker leads by now")
	errSilent = errors.New("the broker does not respond")
)

// pullWatch finds brokers that hold pulls and are dead. A pull waits at a frozen or unreachable broker just as it
// does at one without new messages, so the client probes brokers that have been silent. Safe for concurrent use.
type pullWatch struct {
	wake chan struct{} // wakes watchHeld when a broker begins to hold pulls

	mu      sync.Mutex
	holders map[string]*holder // by address; there are few, so none is removed
}

// holder is a broker that holds pulls.
type holder struct {
	broker string
	addr   string
	pulls  map[*heldCall]struct{}
	heard  int64 // answers so far
	seen   int64 // value of heard at the last check
}

// heldCall is one pull that a broker may hold.
type heldCall struct {
	master bool // sent to the leader
	cancel context.CancelCauseFunc
}

func (w *pullWatch) init() {
	w.wake = make(chan struct{}, 1)
	w.holders = map[string]*holder{}
}

// hold registers a pull that addr may hold. If it was sent to the leader, its context ends with errMoved when another
// node leads. The caller calls done when the pull ends. Brokers that have no other nodes are not watched.
func (c *Client) hold(
	ctx context.Context,
	brokerName, addr string,
	id int64,
) (_ context.Context, done func(answered bool)) {
	if c.opt.LeaderProbe < 0 || !c.routes.replicated(brokerName) {
		return ctx, func(bool) {}
	}

	ctx, cancel := context.WithCancelCause(ctx)
	p := &heldCall{master: id == protocol.MasterID, cancel: cancel}
	w := &c.held
	w.mu.Lock()
	h := w.holders[addr]
	if h == nil {
		h = &holder{
			broker: brokerName,
			addr:   addr,
			pulls:  map[*heldCall]struct{}{},
		}
		w.holders[addr] = h
	}
	first := len(h.pulls) == 0
	h.pulls[p] = struct{}{}
	w.mu.Unlock()
	if first {
		run.Wake(w.wake)
	}

	// The leader may have changed since addr was looked up, and moved has then missed this pull.
	if p.master && c.routes.master(brokerName) != addr {
		cancel(errMoved)
	}
	return ctx, func(answered bool) {
		w.mu.Lock()
		delete(h.pulls, p)
		if answered {
			h.heard++
		}
		w.mu.Unlock()
		cancel(nil)
	}
}

// moved cancels the pulls that were sent to a former leader of the broker name.
func (w *pullWatch) moved(brokerName, leader string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.holders {
		if h.broker == brokerName && h.addr != leader {
			h.end(true, errMoved)
		}
	}
}

// end cancels the pulls that were sent to h as the leader, or, if master is false, the others.
// The caller holds pullWatch.mu.
func (h *holder) end(master bool, why error) {
	for p := range h.pulls {
		if p.master == master {
			p.cancel(why)
		}
	}
}

// quiet returns the holders that have answered nothing since the last call. some reports whether any pull is held.
func (w *pullWatch) quiet() (quiet []*holder, some bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.holders {
		if len(h.pulls) == 0 {
			continue
		}
		some = true
		if h.heard == h.seen {
			quiet = append(quiet, h)
		}
		h.seen = h.heard
	}
	return quiet, some
}

// watchHeld checks quiet holders every 2 × LeaderProbe while pulls are held.
func (c *Client) watchHeld(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.held.wake:
		}
		for some := true; some; {
			if !sleep(ctx, 2*c.opt.LeaderProbe) {
				return nil
			}
			var quiet []*holder
			quiet, some = c.held.quiet()
			for _, h := range quiet {
				c.askHolder(ctx, h)
			}
		}
	}
}

// askHolder checks that a broker answers and leads. If another node leads by now, pulls go there. If the broker does
// not answer, pulls that were sent to it as a slave end with an error.
func (c *Client) askHolder(ctx context.Context, h *holder) {
	received := c.link(h.addr).received()
	ask, cancel := context.WithTimeout(ctx, c.opt.LeaderProbe)
	req := &codec.RuntimeInfoHeader{RoleOnly: true}
	resp, err := c.call(ask, h.addr, codec.RequestGetBrokerRuntimeInfo, req, nil)
	info, err := decode[codec.KVTable](resp, err)
	cancel()
	if errors.Is(err, context.DeadlineExceeded) && c.link(h.addr).received() != received {
		return // the response waits on a slow link
	}
	if err != nil && ctx.Err() == nil {
		c.held.mu.Lock()
		h.end(false, errSilent)
		c.held.mu.Unlock()
	}
	if c.routes.master(h.broker) != h.addr {
		return
	}

	// The client takes this broker for the leader. Look for another one unless the broker confirms that.
	nodes := c.routes.nodes(h.broker, h.addr)
	if err == nil {
		if role := info.Table["replicationRole"]; role == "" || role == "leader" {
			return
		}
		named := c.reachable(h.broker, info.Table["replicationLeaderAddr"])
		if named != "" && !slices.Contains(nodes, named) {
			nodes = append(nodes, named)
		}
	}
	if leader, _ := c.whoLeads(ctx, h.broker, nodes, h.addr, c.opt.LeaderProbe); leader != "" {
		c.opt.Logger.Warn("a broker that holds pulls does not lead any more, another one does",
			"broker", h.broker, "from", h.addr, "to", leader, "err", err)
		c.routes.setLeader(h.broker, leader)
	}
}
