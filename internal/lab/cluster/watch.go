package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"rmq/internal/lab/repeat"
	"rmq/internal/server/witness"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
	"rmq/replication/modes"
)

const noLeader = "none says that it leads"

// Watch waits for states of the brokers round one log. N is a node of this package, or of package sim.
type Watch[N any] struct {
	Mode       modes.Mode
	Name       string           // brokerName
	NameServer string           // "": none runs
	Client     *remoting.Client // only for InSync
	SlowLinks  bool             // CaughtUp waits for as long as replicas get further
	Pause      time.Duration    // between two polls
	Nodes      []*N

	Addr   func(*N) string                                      // for clients
	Up     func(*N) bool                                        // it is expected to respond
	Status func(context.Context, *N) (replication.Status, bool) // false: no response
	Failed func() error                                         // ends a wait at once; may be nil
}

// Lead returns the node that reports itself as leader in the newest epoch; nil if none does.
func (w Watch[N]) Lead(ctx context.Context, ignored ...*N) (best *N, of replication.Status) {
	for _, n := range w.Nodes {
		if !w.Up(n) || slices.Contains(ignored, n) {
			continue
		}
		if s, ok := w.Status(ctx, n); ok && s.Role == replication.Leader && (best == nil || s.Epoch > of.Epoch) {
			best = n
			of = s
		}
	}
	return best, of
}

// Leader is [Watch.Lead], but waits until a node leads.
func (w Watch[N]) Leader(ctx context.Context, ignored ...*N) (leader *N, s replication.Status, err error) {
	err = w.Await(ctx, "a leader", func() (bool, string) {
		leader, s = w.Lead(ctx, ignored...)
		return leader != nil, noLeader
	})
	return leader, s, err
}

// InSync reports whether the state of [Cluster.AwaitInSync] is reached.
func (w Watch[N]) InSync(ctx context.Context) (ok bool, why string) {
	leader, s := w.Lead(ctx)
	if leader == nil {
		return false, noLeader
	}
	if w.NameServer != "" {
		var info protocol.ClusterInfo
		req := codec.NewRequest(codec.RequestGetBrokerClusterInfo)
		if err := Ask(ctx, w.Client, w.NameServer, req, &info); err != nil {
			return false, err.Error()
		}
		if said := info.BrokerAddrTable[w.Name].BrokerAddrs[0]; said != w.Addr(leader) {
			return false, fmt.Sprintf("%s leads and the NameServer says %q", w.Addr(leader), said)
		}
	}

	// A node that is down cannot be in sync, so do not wait for it.
	var want, have int
	for _, n := range w.Nodes {
		if n != leader && w.Up(n) {
			want++
		}
	}
	for _, p := range s.Peers {
		if p.InSync && p.Quiet >= 0 {
			have++
		}
	}
	if want > 0 && have >= want {
		return w.paired(ctx)
	}
	return have >= want, fmt.Sprintf("%s leads, %d of %d replicas in sync: %+v", w.Addr(leader), have, want, s.Peers)
}

// paired reports whether either node of a pair with automatic failover could replace the other. It is true in other modes.
func (w Watch[N]) paired(ctx context.Context) (ok bool, why string) {
	if !w.Mode.HasSlaves() || !w.Mode.FailsOver() {
		return true, ""
	}
	for _, n := range w.Nodes {
		table, err := RuntimeInfo(ctx, w.Client, w.Addr(n))
		if err != nil {
			return false, err.Error()
		}
		if s := witness.StateOf(table); s.Partner == "" || s.Witness == "" {
			return false, fmt.Sprintf("%s lacks a partner or a witness: %+v", w.Addr(n), s)
		}
	}
	return true, ""
}

// CaughtUp implements [Cluster.CaughtUp].
func (w Watch[N]) CaughtUp(ctx context.Context) error {
	if len(w.Nodes) == 1 {
		return nil
	}
	_, began, err := w.Leader(ctx)
	if err != nil {
		return err
	}
	var held int64
	for before := int64(-1); ; before = held {
		err := w.Await(ctx, "replicas to catch up", func() (bool, string) {
			_, s := w.Lead(ctx)
			behind := false
			for _, p := range s.Peers {
				if p.Quiet >= 0 && p.Written < began.Written && !w.ended(p) {
					behind = true
					held = max(held, p.Written)
				}
			}
			return !behind && len(s.Peers) > 0, fmt.Sprintf("they hold %+v, the leader had %d", s.Peers, began.Written)
		})
		if err == nil || held == before || !w.SlowLinks {
			return err
		}
	}
}

// ended reports whether the process of a peer has ended. A new leader does not report that.
func (w Watch[N]) ended(p replication.Peer) bool {
	return slices.ContainsFunc(w.Nodes, func(n *N) bool {
		return w.Addr(n) == p.Client && !w.Up(n)
	})
}

// Await polls ask until it reports ok, for at most a minute.
func (w Watch[N]) Await(ctx context.Context, what string, ask func() (ok bool, why string)) error {
	return repeat.Until(ctx, openTimeout, w.Pause, func() error {
		ok, why := ask()
		if ok {
			return nil
		}
		if w.Failed != nil {
			if err := w.Failed(); err != nil {
				return repeat.Final(fmt.Errorf("waiting for %s: %w", what, err))
			}
		}
		return fmt.Errorf("waiting for %s: %s", what, why)
	})
}
