package monitor

import (
	"cmp"
	"net"
	"slices"
	"strings"
	"time"

	"rmq/broker/internal/core/reject"
	"rmq/broker/internal/core/rpc"
	"rmq/internal/server/health"
	"rmq/remoting/protocol"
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

// expectsSlave reports whether a master in this mode should have a slave, even if none has connected yet.
func expectsSlave(m replication.Mode) bool {
	return m.Properties().HasSlaves() && m.Properties().Waits()
}

// waits reports whether a node with automatic failover has no master, and must not take over.
func waits(st replication.Status) bool {
	return st.Mode == replication.SyncFailover && st.Role == replication.Follower && st.Leader == ""
}

// replicaConditions returns the faults of a node's own part in replication, and on a leader those of its replicas.
func replicaConditions(st replication.Status) (all []health.Condition) {
	inSync := func(p replication.Peer) bool {
		return p.InSync
	}
	syncMaster := st.Role == replication.Leader && st.Mode.Properties().WaitsForSlave()

	switch {
	case st.Role == replication.ReadOnly:
		all = append(all, health.ReadOnly.Explained(noMessages+st.Why))
	case syncMaster && !slices.ContainsFunc(st.Peers, inSync):
		all = append(all, health.NoSlaveInSync.New("no slave is in sync, so sends fail with SLAVE_NOT_AVAILABLE"))
	case st.Refilling:
		all = append(all, health.Refilling.New("this member is copying the log and has no vote yet"))
	case waits(st):
		all = append(all, health.MasterMissing.Explained(noMessages+st.Why))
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
			c = health.ReplicaBehind.New("replica %s is not in sync, and lags by %s", name, humanBytes(p.LagBytes))
		default:
			continue
		}
		all = append(all, c.About(p.ID))
	}
	return all
}

// forgetSlaves answers FORGET_BROKER: this master stops expecting the disconnected slaves that the request names.
func (svc *Service) forgetSlaves(_ *rpc.Exchange, h *health.ForgetHeader) error {
	if h.Broker == "" {
		return reject.Invalid("the field broker is empty: give the name or address of a slave")
	}
	found := svc.Register.ForgetRival(h.Broker)
	for _, p := range svc.Store.Status().Peers {
		named := h.Broker == svc.Conf().BrokerName || isNamed(&p, h.Broker)
		if named && svc.Can.Slaves != nil && svc.Can.Slaves.ForgetSlave(p.ID) {
			svc.Log.Info("departed slave forgotten", "slave", p.ID, "addr", cmp.Or(p.Client, p.Addr))
			found = true
		}
	}
	if !found {
		return reject.New(protocol.ResponseQueryNotFound, "no such slave has left this broker")
	}
	return nil
}

// isNamed reports whether name is the id or the address of p. Of an Apache slave, a master has only the host.
func isNamed(p *replication.Peer, name string) bool {
	if host, _, err := net.SplitHostPort(name); err == nil && p.Stock {
		return strings.HasPrefix(p.Addr, net.JoinHostPort(host, ""))
	}
	return name == p.ID || name == cmp.Or(p.Client, p.Addr)
}

// impairment returns the fault with which this member slows its raft group down.
func (svc *Service) impairment() []health.Condition {
	i := svc.Impairment()
	kind := health.LinkSlow
	switch {
	case i.Part == "":
		return nil
	case i.Cut:
		kind = health.LinkCut
	case i.Part == "disk":
		kind = health.DiskSlow
	}
	return []health.Condition{kind.Explained(i.Why)}
}
