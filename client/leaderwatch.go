package client

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// leaderWatch finds brokers that owe answers to sends and are silent, such as a frozen process or a lost machine.
// Their connections stay open, so without it the client would notice only when its sends time out.
// Safe for concurrent use.
type leaderWatch struct {
	pulses sync.Map    // address → *pulse
	awake  atomic.Bool // watchLeaders is polling, so sends need not wake it
	wake   chan struct{}
}

// pulse counts the sends to one address and their answers.
type pulse struct {
	broker string
	addr   string
	out    atomic.Int64 // sends begun
	back   atomic.Int64 // sends ended

	// Only watchLeaders uses these.
	seen      int64     // value of back at the last check
	since     time.Time // when a check first found that value while answers were owed; zero: none is owed
	suspected bool      // during this silence
}

// owe counts a send to addr. The caller counts the answer with paid. The result is nil if leaders are not watched.
func (c *Client) owe(brokerName, addr string) *pulse {
	if c.opt.LeaderProbe < 0 {
		return nil
	}
	v, ok := c.leaders.pulses.Load(addr)
	if !ok {
		v, _ = c.leaders.pulses.LoadOrStore(addr, &pulse{broker: brokerName, addr: addr})
	}
	p := v.(*pulse)
	p.out.Add(1)
	if !c.leaders.awake.Load() && c.leaders.awake.CompareAndSwap(false, true) {
		run.Wake(c.leaders.wake)
	}
	return p
}

// paid counts the end of a send. p may be nil.
func (p *pulse) paid() {
	if p != nil {
		p.back.Add(1)
	}
}

// watchLeaders polls the pulses while answers are owed.
func (c *Client) watchLeaders(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.leaders.wake:
		}
		for c.lookAtPulses(ctx, time.Now()) || c.stillOwed() {
			pause := max(c.opt.LeaderProbe/4, time.Millisecond)
			if !sleep(ctx, pause) {
				return nil
			}
		}
	}
}

// stillOwed marks the watch as asleep, so that the next send wakes it. It returns true, and the watch stays awake,
// if a send began in the meantime without waking it.
func (c *Client) stillOwed() (owed bool) {
	c.leaders.awake.Store(false)
	c.leaders.pulses.Range(func(_, v any) bool {
		p := v.(*pulse)
		owed = p.back.Load() < p.out.Load()
		return !owed
	})
	return owed && c.leaders.awake.CompareAndSwap(false, true)
}

// lookAtPulses calls leaveSilent for each broker that has been silent for a LeaderProbe. It reports whether any
// broker owes answers.
func (c *Client) lookAtPulses(ctx context.Context, now time.Time) (owed bool) {
	c.leaders.pulses.Range(func(_, v any) bool {
		p := v.(*pulse)
		back := p.back.Load()
		switch {
		case back >= p.out.Load():
			p.since = time.Time{}
			return true
		case p.since.IsZero() || back != p.seen:
			p.seen = back
			p.since = now
			p.suspected = false
		case now.Sub(p.since) >= c.opt.LeaderProbe:
			if !p.suspected && now.Sub(p.since) >= c.patience() {
				p.suspected = true
				c.suspect(c.link(p.addr))
			}
			c.leaveSilent(ctx, p)
		}
		owed = true
		return true
	})
	return owed
}

// leaveSilent looks for a new leader among the other nodes of a silent broker. If there is one, new sends go there.
// Sends that the silent broker has not answered end with an unknown outcome and are tried again.
func (c *Client) leaveSilent(ctx context.Context, p *pulse) {
	others := c.routes.nodes(p.broker, p.addr)
	leader, _ := c.whoLeads(ctx, p.broker, others, p.addr, c.opt.LeaderProbe)
	if leader == "" {
		return
	}

	c.opt.Logger.Warn("a broker does not respond, another one leads",
		"broker", p.broker, "from", p.addr, "to", leader)
	c.routes.setLeader(p.broker, leader)
	if conn := c.warmConn(p.addr); conn != nil {
		_ = conn.Close() // its sends fail as on a broken connection
	}
}

// whoLeads returns the node that reports itself as leader in the newest epoch, "" if none does in time. It queries
// the given nodes, then those that they name as leader. It never follows such a name to the address but.
//
// elect is true if a leader may come without an operator: a node belongs to a group that elects one, or did not
// answer in time. Slaves do not count, and neither do nodes that are down or shutting down.
func (c *Client) whoLeads(
	ctx context.Context,
	brokerName string,
	nodes []string,
	but string,
	within time.Duration,
) (leader string, elect bool) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	asked := map[string]bool{but: true}
	newest := int64(-1)
	for len(nodes) > 0 {
		tables := make([]map[string]string, len(nodes))
		silent := make([]bool, len(nodes))
		g := run.New(ctx, "who leads")
		for i, addr := range nodes {
			asked[addr] = true
			g.Go(addr, func(ctx context.Context) error {
				h := &codec.RuntimeInfoHeader{ReplicationOnly: true}
				resp, err := c.call(ctx, addr, codec.RequestGetBrokerRuntimeInfo, h, nil)
				info, err := decode[codec.KVTable](resp, err)
				if err == nil {
					tables[i] = info.Table
				}
				silent[i] = err != nil &&
					!host.IsRefused(err) &&
					!hasCode(err, protocol.ResponseServiceNotAvailable)
				return nil // a node that does not answer is not the leader
			})
		}
		_ = g.Wait() // none fails

		var named []string
		for i, t := range tables {
			mode := t["replicationMode"]
			elects := t != nil && mode != "async" && mode != "sync"
			elect = elect || silent[i] || elects

			epoch, err := strconv.ParseInt(t["replicationEpoch"], 10, 64)
			if err == nil && t["replicationRole"] == "leader" && epoch > newest {
				leader = nodes[i]
				newest = epoch
			}

			// A node may name a former leader, so the next round queries the named node itself.
			other := c.reachable(brokerName, t["replicationLeaderAddr"])
			if other != "" && !asked[other] && !slices.Contains(named, other) {
				named = append(named, other)
			}
		}
		nodes = named
	}
	return leader, elect
}

// nodes returns the addresses of the brokers of a name. It leaves out the address but.
func (t *routeTable) nodes(brokerName, but string) (addrs []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, a := range t.brokers[brokerName] {
		if a != but {
			addrs = append(addrs, a)
		}
	}
	return addrs
}
