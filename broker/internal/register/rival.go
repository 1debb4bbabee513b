package register

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"rmq/internal/health"
	"rmq/internal/run"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// A broker name belongs to one log and one master. Name servers, Apache's too, give it to the highest epoch or the last
// registration. So each node checks the registered master itself, and stays out of the routes while that is a rival.

const (
	rivalPeriod = time.Second     // between two checks by a node whose name is taken
	watchPeriod = 5 * time.Second // between two checks by a registered node
	rivalLimit  = time.Second     // for another node to respond
)

var errNameTaken = errors.New("another broker has this name")

// rival is a node to which this one leaves its name.
type rival struct {
	addr     string
	otherLog bool
	// nodes are the addresses that were registered with it. They keep the name during an election, and while a name
	// server restarts.
	nodes []string
}

// Conflict returns the condition of a node that stays out of the routes because of a rival, or nil.
func (svc *Service) Conflict() []health.Condition {
	r := svc.Registrar
	other := r.rival.Load()
	switch {
	case other == nil:
		return nil
	case other.otherLog:
		return []health.Condition{health.NameConflict.New("brokerName=%s belongs to %s, which has another log",
			r.Conf().BrokerName, other.addr)}
	}
	return []health.Condition{health.TwoMasters.New("%s is the master of brokerName=%s too, and has the routes",
		other.addr, r.Conf().BrokerName)}
}

// awaitName returns once this node has no rival at the name server of conn.
func (r *Registrar) awaitName(ctx context.Context, conn *remoting.Conn, t *nameServer) error {
	var before string // the rival of the previous round
	for {
		other, err := r.checkName(ctx, conn)
		if err != nil || other == nil {
			return err
		}

		// Log only a rival that is seen twice. A master that was replaced notices that in a moment, and becomes a slave.
		if c := r.Conf(); other.addr == before && r.logged.Due(other.addr) {
			r.Log.Error("another master has this one's name: this one is not registered, clients do not find it; "+
				"give it a brokerName of its own, "+
				"or start it empty as its slave (brokerRole=SLAVE, brokerId from 1 on), or stop the other one",
				"brokerName", c.BrokerName, "this", c.ClientAddr(), "other", other.addr, "nameServer", t.addr)
		}
		before = other.addr
		if err := r.heartbeat(conn); err != nil {
			return err
		}
		if !run.Sleep(ctx, rivalPeriod, nil) {
			return ctx.Err()
		}
	}
}

// watchName finds a rival that has registered at the same time as this node, or while it did not respond. It runs beside the
// session, so that a frozen master does not delay the registration of its successor.
func (r *Registrar) watchName(ctx context.Context, conn *remoting.Conn) {
	for run.Sleep(ctx, watchPeriod, nil) {
		// A change of the master can look like a rival for a moment. The session reports a failed connection.
		if other, _ := r.findRival(ctx, conn, nil); other != nil && run.Sleep(ctx, rivalPeriod, nil) {
			_, _ = r.checkName(ctx, conn)
		}
	}
}

// checkName updates and returns the rival, which counts at all name servers.
func (r *Registrar) checkName(ctx context.Context, conn *remoting.Conn) (*rival, error) {
	known := r.rival.Load()
	found, err := r.findRival(ctx, conn, known)
	if err == nil {
		r.rival.CompareAndSwap(known, found) // or another session has a newer result
	}
	return r.rival.Load(), err
}

// findRival checks the registered master, and the nodes of a known rival.
func (r *Registrar) findRival(ctx context.Context, conn *remoting.Conn, known *rival) (*rival, error) {
	listed, err := r.listedNodes(ctx, conn)
	if err != nil {
		return nil, err
	}
	master := listed[protocol.MasterID]
	nodes := slices.Collect(maps.Values(listed))
	suspects := []string{master}
	if known != nil {
		suspects = append(suspects, known.nodes...)
	}

	for i, addr := range suspects {
		if addr == "" || addr == r.Conf().ClientAddr() || i > 0 && addr == master {
			continue
		}
		other, err := r.claimOf(ctx, addr, addr == master)
		if errors.Is(err, context.DeadlineExceeded) && known != nil && slices.Contains(nodes, addr) {
			return known, nil // it may only be slow
		}
		// A name server still lists a master for a while after it has died.
		own := r.ownClaim()
		if other == nil || !own.yieldsTo(other) {
			continue
		}
		if i > 0 {
			nodes = known.nodes
		}
		return &rival{addr: addr, otherLog: own.otherLog(other), nodes: nodes}, nil
	}
	return nil, ctx.Err()
}

// listedNodes returns the addresses that a name server has for this node's name, by id. It may refuse to list them.
func (r *Registrar) listedNodes(ctx context.Context, conn *remoting.Conn) (map[int64]string, error) {
	c := r.Conf()
	ctx, cancel := context.WithTimeout(ctx, c.RegisterTimeout)
	defer cancel()
	resp, err := conn.Call(ctx, protocol.NewRequest(protocol.RequestGetBrokerClusterInfo))
	if err != nil {
		return nil, err
	}
	var info protocol.ClusterInfo
	_ = protocol.DecodeBody(resp.Body, &info) // a rejection names no node
	return info.BrokerAddrTable[c.BrokerName].BrokerAddrs, nil
}

// claimOf asks the node at addr to describe itself.
func (r *Registrar) claimOf(ctx context.Context, addr string, listedAsMaster bool) (*claim, error) {
	ctx, cancel := context.WithTimeout(ctx, rivalLimit)
	defer cancel()
	req := protocol.NewRequest(protocol.RequestGetBrokerRuntimeInfo)
	protocol.EncodeExt(req, &protocol.RuntimeInfoHeader{ReplicationOnly: true})
	resp, err := r.client.Call(ctx, addr, req)
	if err != nil {
		return nil, errors.Join(err, ctx.Err())
	}
	// A rejection shows that a master runs, but not that it is outside this raft group.
	if err := resp.Err(); err != nil && r.Conf().HasMembers() {
		return nil, err
	}
	var info protocol.KVTable
	_ = protocol.DecodeBody(resp.Body, &info) // as above
	c := parseClaim(addr, info.Table, listedAsMaster)
	return &c, nil
}
