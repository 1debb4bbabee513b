package broker

import (
	"context"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/lead"
	"rmq/replication"
)

const (
	// clientQuiet is longer than the 3 s for which Apache's consumers pause after an error.
	clientQuiet = 5 * time.Second
	// leaderGrace is the time for which a drain continues without a leader.
	leaderGrace = time.Second
	drainPoll   = 20 * time.Millisecond
)

// leaving is the state that Drain and Shutdown share.
type leaving struct {
	withdrawn sync.Once

	mu     sync.Mutex
	routed time.Time // when routes last gave producers this node's address
}

// Drain prepares a [Broker.Shutdown] that clients do not notice. The node hands the lead over if its mode has failover,
// leaves the routes, and serves and forwards until its clients have moved, for drainTimeoutMillis at most.
//
// It does not wait if no other node leads, nor for rmq's own clients, which move at once. The end of ctx ends the wait.
// Only Shutdown may follow.
func (b *Broker) Drain(ctx context.Context) {
	if !b.env.Serving.Load() || b.lead.Leads() && !b.lead.Mode().FailsOver() {
		return
	}
	began := time.Now()
	limit := b.env.Conf().DrainTimeout
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	b.noteRouted(began)
	b.env.Draining.Store(true)
	b.lead.BeginStop()
	b.reconfig.Admit() // it declines the lead

	// These two have their own limits, and Shutdown does not repeat them.
	b.handover(context.WithoutCancel(ctx))
	if b.logLeads() {
		return
	}
	b.withdraw(context.WithoutCancel(ctx))

	b.leaving.mu.Lock()
	expiry := b.leaving.routed.Add(lead.RouteLife)
	b.leaving.mu.Unlock()
	if count := b.staying(expiry); count > 0 {
		b.env.Log.Info("draining: waiting for clients to move", "connections", count, "atMost", limit)
		why := b.awaitClients(ctx, expiry)
		b.env.Log.Info("drain ended", "why", why, "took", time.Since(began))
	}

	b.handBack(ctx)

	// Consumers that have not moved in time have committed their offsets here.
	last, end := context.WithTimeout(context.WithoutCancel(ctx), leaderGrace)
	defer end()
	b.clients.ReturnLastOffsets(last)
}

// handBack waits for a successor if this node of a pair has taken over during its drain. It is alone then, so no other node
// could lead after its stop.
func (b *Broker) handBack(ctx context.Context) {
	if !b.lead.InPair() || !b.lead.Mode().FailsOver() || !b.logLeads() {
		return
	}
	b.env.Log.Info("draining: this node has taken over, and waits for another to hand the lead to")
	for b.logLeads() && b.store.Poison.Load() == nil && run.Sleep(ctx, drainPoll, nil) {
		if slices.ContainsFunc(b.lead.Peers(), func(p replication.Peer) bool { return p.InSync }) {
			b.handover(context.WithoutCancel(ctx))
			return
		}
	}
}

// awaitClients blocks while waiting helps clients, and returns why it no longer does.
func (b *Broker) awaitClients(ctx context.Context, expiry time.Time) (why string) {
	led := time.Now()
	for b.staying(expiry) > 0 {
		if b.reachesLeader(ctx) {
			led = time.Now()
		}
		switch {
		case b.store.Poison.Load() != nil:
			return "the store has failed"
		case time.Since(led) > leaderGrace || b.lead.Leads() && b.logLeads():
			return "no other node leads"
		case !run.Sleep(ctx, drainPoll, nil):
			return "it was interrupted, or its time is up"
		}
	}
	return "the clients have moved"
}

// reachesLeader reports whether another node leads and has its port open. A slave still names a master that has stopped.
func (b *Broker) reachesLeader(ctx context.Context) bool {
	if !b.lead.Follows() {
		return false
	}
	_, err := b.env.Leader.Conn(ctx, b.lead.Role().LeaderAddr)
	return err == nil
}

// staying counts the connections of clients that still depend on this node. Apache's clients keep a connection after they
// have moved, and an idle one may send at any moment. So that counts until expiry, when no cached route has this node.
func (b *Broker) staying(expiry time.Time) int {
	if time.Now().Before(expiry) {
		return b.mux.Clients(clientQuiet, 2*lead.RouteLife)
	}
	return b.mux.Clients(clientQuiet, 0)
}

// noteRouted records the time if routes send producers to this node.
func (b *Broker) noteRouted(now time.Time) {
	if b.lead.Leads() || b.lead.InRoutes.Load() {
		b.leaving.mu.Lock()
		defer b.leaving.mu.Unlock()
		b.leaving.routed = now
	}
}

// withdraw takes this node out of the routes.
func (b *Broker) withdraw(ctx context.Context) {
	b.leaving.withdrawn.Do(func() { b.register.Withdraw(ctx) })
}
