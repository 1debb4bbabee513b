package register

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// A broker name belongs to one log and one master. Name servers, Apache's too, give it to the highest epoch or the last
// registration. So each node checks the registered master itself, and stays out of the routes while that is a rival.

const (
	rivalPeriod = time.Second     // between two checks by a node whose name is taken
	watchPeriod = 5 * time.Second // between two checks by a registered node
	rivalLimit  = time.Second     // for another node to respond
	// A rival that no longer responds keeps its name for returnTime, and gets it back for as long again. One whose log is not known,
	// as Apache's is not, keeps it for restartTime, or hangTime if it may only be slow.
	restartTime = 5 * time.Second
	hangTime    = time.Minute
	returnTime  = 10 * time.Minute
)

var errNameTaken = errors.New("another broker has this name")

// rival is a node to which this one leaves its name.
type rival struct {
	claim
	otherLog bool
	// nodes are the addresses that were registered with it. They keep the name during an election, and while a name
	// server restarts.
	nodes []string
	seen  time.Time // when it last responded, or was in the routes
	away  bool      // it has not responded to the last check
}

// Conflict returns the condition of a node that stays out of the routes because of a rival, or nil.
func (svc *Service) Conflict() []health.Condition {
	r := svc.Registrar
	other := r.rival.Load()
	switch {
	case other == nil:
		return nil
	case other.away:
		return []health.Condition{health.NameConflict.New("brokerName=%s is kept for %s, which does not respond: "+
			"if it is gone for good, run 'mqadmin health --forget %[2]s'", r.Conf().BrokerName, other.addr)}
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
	// Without the jitter, two nodes that have started together would both yield, and both return.
	for run.Sleep(ctx, watchPeriod-rand.N(watchPeriod/4), nil) {
		listed, _ := r.listedNodes(ctx, conn) // the session reports a failed connection
		found := r.returned(ctx)
		if found == nil {
			found, _ = r.firstRival(ctx, listed, []string{listed[protocol.MasterID]})
		}
		// A change of the master can look like a rival for a moment.
		if found != nil && run.Sleep(ctx, rivalPeriod, nil) {
			_, _ = r.checkName(ctx, conn)
		}
		if id, _ := r.Identity(); listed != nil && listed[id] == "" {
			r.Reregister() // a rival has taken this node's place there, and left again
		}
	}
}

// checkName updates and returns the rival, which counts at all name servers.
func (r *Registrar) checkName(ctx context.Context, conn *remoting.Conn) (*rival, error) {
	known := r.rival.Load()
	listed, err := r.listedNodes(ctx, conn)
	if err != nil {
		return nil, err
	}
	found := r.returned(ctx)
	if found == nil {
		found = r.findRival(ctx, listed, known)
	}
	if ctx.Err() == nil && r.rival.CompareAndSwap(known, found) { // or another session has a newer result
		r.saveRival()
	}
	// The log waits for a master that may only be slow. A registration would take its place.
	if waitsFor := r.ownClaim().status.Rival; waitsFor != "" && r.rival.Load() == nil {
		return &rival{claim: claim{addr: waitsFor}}, ctx.Err()
	}
	return r.rival.Load(), ctx.Err()
}

// findRival checks the registered nodes, and those of a known rival. It remembers a holder of the name that does not respond.
func (r *Registrar) findRival(ctx context.Context, listed map[int64]string, known *rival) *rival {
	var suspects []string
	for _, id := range slices.Sorted(maps.Keys(listed)) {
		suspects = append(suspects, listed[id])
	}
	holder := &rival{claim: claim{addr: listed[protocol.MasterID]}, nodes: suspects, seen: time.Now()}
	if known != nil {
		holder = known
		suspects = slices.Concat([]string{known.addr}, suspects, known.nodes)
	}

	found, failed := r.firstRival(ctx, listed, suspects)
	hangs := errors.Is(failed[holder.addr], context.DeadlineExceeded)
	if found != nil || known == nil {
		if found == nil && hangs {
			r.absent.Store(holder)
		}
		return found
	}

	own := r.ownClaim()
	keeps := restartTime
	switch {
	case !own.yieldsTo(&known.claim) || !slices.ContainsFunc(known.nodes, func(addr string) bool { return failed[addr] != nil }):
		return nil
	case known.status.Origin != "":
		keeps = returnTime
	case hangs:
		keeps = hangTime
	}
	away := *known
	away.away = true
	if time.Since(known.seen) < keeps {
		return &away
	}
	away.seen = time.Now()
	r.absent.Store(&away)
	return nil
}

// firstRival asks the suspects in turn. failed has the errors of those that have not responded, unless the name is
// with this node's log.
func (r *Registrar) firstRival(ctx context.Context, listed map[int64]string, suspects []string) (_ *rival, failed map[string]error) {
	failed = map[string]error{}
	var nodes []string
	for _, addr := range suspects {
		if addr != "" && addr != r.Conf().ClientAddr() && !slices.Contains(nodes, addr) {
			nodes = append(nodes, addr)
		}
	}
	for _, addr := range nodes {
		other, err := r.claimOf(ctx, addr, addr == listed[protocol.MasterID])
		switch own := r.ownClaim(); {
		case err != nil:
			failed[addr] = err // a name server still lists a node for a while after it has died
		case other.yields:
		case own.yieldsTo(other) && !r.leaderYields(ctx, other):
			return newRival(&own, other, nodes), failed
		case other.master && addr == listed[protocol.MasterID]:
			return nil, nil
		}
	}
	return nil, failed
}

// leaderYields reports whether the leader of a replica has given up the name. The replica alone would keep it from both logs.
func (r *Registrar) leaderYields(ctx context.Context, replica *claim) bool {
	if replica.master || replica.status.LeaderAddr == "" {
		return false
	}
	leader, err := r.claimOf(ctx, replica.status.LeaderAddr, false)
	return err == nil && leader.master && leader.yields && !replica.otherLog(leader)
}

func newRival(own, other *claim, nodes []string) *rival {
	return &rival{claim: *other, otherLog: own.otherLog(other), nodes: nodes, seen: time.Now()}
}

// returned finds the log in whose absence this node has taken the name. Its nodes yield to this one, which came second.
func (r *Registrar) returned(ctx context.Context) *rival {
	absent := r.absent.Load()
	if absent == nil || time.Since(absent.seen) > returnTime {
		return nil
	}
	for _, addr := range absent.nodes {
		if addr == r.Conf().ClientAddr() {
			continue
		}
		other, err := r.claimOf(ctx, addr, false)
		own := r.ownClaim()
		if err == nil && other.master && own.yieldsTo(other) && cmp.Or(absent.status.Origin, other.status.Origin) == other.status.Origin {
			return newRival(&own, other, absent.nodes)
		}
	}
	return nil
}

// listedNodes returns the addresses that a name server has for this node's name, by id; nil if it refuses to list them.
func (r *Registrar) listedNodes(ctx context.Context, conn *remoting.Conn) (map[int64]string, error) {
	c := r.Conf()
	ctx, cancel := context.WithTimeout(ctx, c.RegisterTimeout)
	defer cancel()
	resp, err := conn.Call(ctx, codec.NewRequest(codec.RequestGetBrokerClusterInfo))
	if err != nil {
		return nil, err
	}
	var info protocol.ClusterInfo
	if readable := resp.Err() == nil && codec.DecodeBody(resp.Body, &info) == nil; !readable {
		return nil, nil
	}
	return maps.Collect(maps.All(info.BrokerAddrTable[c.BrokerName].BrokerAddrs)), nil
}

// claimOf asks the node at addr to describe itself.
func (r *Registrar) claimOf(ctx context.Context, addr string, listedAsMaster bool) (*claim, error) {
	ctx, cancel := context.WithTimeout(ctx, rivalLimit)
	defer cancel()
	req := codec.RequestWith(codec.RequestGetBrokerRuntimeInfo, &codec.RuntimeInfoHeader{ReplicationOnly: true})
	resp, err := r.client.Call(ctx, addr, req)
	if err != nil {
		return nil, errors.Join(err, ctx.Err())
	}
	// A rejection shows that a listed master runs, but not that it is outside this raft group. A node that stops rejects too.
	if err := resp.Err(); err != nil && (r.Conf().HasMembers() || !listedAsMaster || protocol.ResponseCode(resp.Code) != protocol.ResponseNoPermission) {
		return nil, err
	}
	var info codec.KVTable
	_ = codec.DecodeBody(resp.Body, &info) // as above
	c := parseClaim(addr, info.Table, listedAsMaster)
	return &c, nil
}
