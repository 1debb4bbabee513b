package lead

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"rmq/internal/broker/core/stats"
	"rmq/internal/replica/status"
	"rmq/internal/server/health"
	"rmq/internal/server/reach"
	"rmq/replication"
)

const (
	// quietLimit is the silence after which a node counts as cut off. Apache's send something every 5 seconds.
	quietLimit = 15 * time.Second
	// quietOutOfSync replaces it for a replica that its leader no longer counts as in sync.
	quietOutOfSync = 6 * time.Second
	// maxLagBytes applies even if the settings count such a replica as in sync.
	maxLagBytes = 256 << 20
)

// NoMessages begins the reasons for which sends are rejected.
const NoMessages = "no messages are taken: "

// Status returns the status of the log as it is, for programs.
func (l *Lead) Status() replication.Status { return l.log.Status() }

// Info returns the status as runtime information.
func (l *Lead) Info() map[string]string { return status.Info(l.log) }

// Written returns the end of this node's log, which readers may not see yet.
func (l *Lead) Written() int64 { return l.log.Status().Written }

// Confirmed returns the end of what readers may see.
func (l *Lead) Confirmed() int64 { return l.log.Status().Confirm }

// Peers returns the replicas of a leader.
func (l *Lead) Peers() []replication.Peer { return l.log.Status().Peers }

// NodeAddrs returns the client addresses of the leader and of the members. With slaves it has theirs too.
func (l *Lead) NodeAddrs(slaves bool) (addrs []string) {
	st := l.log.Status()
	if st.Role != replication.Leader && st.Client != "" {
		addrs = append(addrs, st.Client)
	}
	for _, p := range st.Peers {
		if p.Client != "" && (slaves || st.Mode.Properties().HasMembers()) {
			addrs = append(addrs, p.Client)
		}
	}
	return addrs
}

// AdmitHost returns an error unless an address is served without a user or the node secret. This node's leader is, and so are
// the members of its raft group.
func (l *Lead) AdmitHost(from netip.Addr) error {
	if !from.IsValid() {
		return nil
	}
	var nodes []string
	if l.env.Serving.Load() && !reach.IsPrivate(from) {
		nodes = l.NodeAddrs(false) // a slave was admitted when it attached, and may not be now
	}
	return l.env.Conf().Audience(nodes...).Check(from)
}

// Replicas counts the other nodes of a log.
type Replicas struct{ Expected, Connected, InSync int }

// Replicas counts those of a leader, or the master of a slave.
func (l *Lead) Replicas() Replicas {
	st := l.log.Status()
	mode := st.Mode.Properties()
	if st.Role == replication.Follower && !mode.Consensus() {
		if st.Quiet >= 0 && st.Quiet <= quietLimit && !waits(st) {
			return Replicas{Expected: 1, Connected: 1, InSync: 1}
		}
		return Replicas{Expected: 1}
	}

	n := Replicas{Expected: len(st.Peers)}
	for _, p := range st.Peers {
		if p.InSync {
			n.InSync++
		}
		if p.Quiet >= 0 {
			n.Connected++
		}
	}
	// A synchronous master needs a slave even before the first one has connected. An alert on fewer replicas than
	// expected must fire then.
	if st.Role == replication.Leader && mode.HasSlaves() && mode.Waits() {
		n.Expected = max(n.Expected, 1)
	}
	return n
}

// waits reports whether a node with automatic failover has no master, and must not take over.
func waits(st replication.Status) bool {
	return st.Mode == replication.SyncFailover && st.Role == replication.Follower && st.Leader == ""
}

// Conditions returns the faults of a node's own part in replication, and on a leader those of its replicas.
func (l *Lead) Conditions() (all []health.Condition) {
	st := l.log.Status()
	inSync := func(p replication.Peer) bool {
		return p.InSync
	}
	syncMaster := st.Role == replication.Leader && st.Mode.Properties().WaitsForSlave()

	switch {
	case st.Role == replication.ReadOnly:
		all = append(all, health.ReadOnly.Explained(NoMessages+st.Why))
	case syncMaster && !slices.ContainsFunc(st.Peers, inSync):
		all = append(all, health.NoSlaveInSync.New("no slave is in sync, so sends fail with SLAVE_NOT_AVAILABLE"))
	case st.Refilling:
		all = append(all, health.Refilling.New("this member is copying the log and has no vote yet"))
	case waits(st):
		all = append(all, health.MasterMissing.Explained(NoMessages+st.Why))
	case st.Role == replication.Follower && st.Quiet < 0:
		all = append(all, health.MasterMissing.New("this slave has not found its master yet"))
	case st.Role == replication.Follower && st.Quiet > quietLimit:
		c := health.MasterMissing.New("this slave has heard nothing of its master for %v", st.Quiet.Round(time.Second))
		all = append(all, c.Do("start that again, or promote a slave; if the master runs, check the link and its MTU"))
	}

	for _, p := range st.Peers {
		name := p.ID + " at " + cmp.Or(p.Client, p.Addr)
		var c health.Condition
		switch {
		case p.Quiet < 0:
			c = health.ReplicaMissing.New("replica %s is not connected", name)
			if !st.Mode.Properties().HasMembers() {
				c = c.OrForget(cmp.Or(p.Client, p.Addr))
			}
		case p.Quiet > quietLimit, p.Quiet > quietOutOfSync && !p.InSync:
			c = health.ReplicaMissing.New("replica %s has not responded for %v", name, p.Quiet.Round(time.Second))
		case !p.InSync, p.LagBytes > maxLagBytes:
			c = health.ReplicaBehind.New("replica %s is not in sync, and lags by %s", name, stats.HumanBytes(p.LagBytes))
		default:
			continue
		}
		all = append(all, c.About(p.ID))
	}
	return all
}
