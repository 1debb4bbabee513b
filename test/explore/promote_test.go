//go:build explore

package explore

import (
	"strconv"
	"time"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// promoteWait is the time that a node has for a promotion, within that of a call.
const promoteWait = 3 * time.Second

// promote has another node lead, as mqadmin does.
func (w *world) promote() error {
	m := w.other()
	if w.set.topology.failsOver() {
		peer := m.ID
		if w.set.topology == failover {
			peer = m.Status().ID
		}
		w.transfer(w.leader(), peer)
		return nil
	}

	first, err := w.askToLead(m, "prepare", "true")
	if err != nil {
		return nil //nolint:nilerr // the story has it
	}
	undo := w.books.beforePromotion(m)
	deadline := first.Clock + promoteWait.Milliseconds()
	r, err := w.askToLead(m, "acceptLoss", "true", "replaces", strconv.FormatInt(first.Epoch, 10), "deadline", strconv.FormatInt(deadline, 10))
	if err != nil || r.Master != "" {
		undo() // no event comes between the two requests, so the outcome is known
		for _, master := range w.nodes {
			if err == nil && master.ClientAddr() == r.Master {
				w.transfer(master, r.Peer)
			}
		}
		return nil
	}

	w.books.promotions++
	m.warned = false
	for began := time.Now(); r.Saving && m.Status().Epoch != r.Epoch; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			return broken("no promotion", "%s has reported epoch %d, and does not lead in it", m.ID, r.Epoch)
		}
	}
	return nil
}

func (w *world) askToLead(m *machine, fields ...string) (r protocol.PromoteResponse, err error) {
	resp, err := w.clients.Call(m, request(codec.RequestPromoteReplica, fields...))
	if err == nil {
		err = resp.Err()
	}
	if err == nil {
		err = codec.DecodeExt(resp, &r)
	}
	w.log.note("%s is asked to lead: %+v %v", m.ID, r, err)
	return r, err
}

func (w *world) transfer(leader *machine, peer string) {
	if leader != nil {
		resp, err := w.clients.Call(leader, request(codec.RequestTransferLeader, "peer", peer))
		w.log.note("the lead is given to %s: %v %v", peer, resp, err)
	}
}

// address is a server to call.
type address string

func (a address) ClientAddr() string { return string(a) }

// listsSuccessor reports whether m, which is about to start, can learn from the name server that another node has replaced it.
func (w *world) listsSuccessor(m *machine) bool {
	if w.cluster.NameServer == nil || m == w.cutOff {
		return false
	}
	var info protocol.ClusterInfo
	resp, err := w.clients.Call(address(w.cluster.Spec.NameServer), request(codec.RequestGetBrokerClusterInfo))
	if err != nil || codec.DecodeBody(resp.Body, &info) != nil {
		return false
	}
	for _, b := range info.BrokerAddrTable {
		for other := range w.promoted {
			if other != m && other.Running() && other.ClientAddr() == b.BrokerAddrs[protocol.MasterID] {
				return true
			}
		}
	}
	return false
}

// noSlaveToWipe leaves the last sound copy alone. An emptied master would begin another log if its slave is down.
func noSlaveToWipe(w *world) string {
	if t := w.set.topology; t != async && t != dual {
		return "there is no pair without failover"
	}
	master, slave := w.nodes[0], w.nodes[1]
	follows := slave.Running() && slave.Status().Role == replication.Follower
	if w.leader() != master || !follows || len(w.promoted) > 0 || w.bad != nil || master.forgot {
		return "the configured slave may have the only copy"
	}
	return ""
}

// wipeSlave kills the slave, and gives it an empty disk.
func (w *world) wipeSlave() error {
	m := w.nodes[1]
	m.kill()
	m.Disk = vfstest.NewHeap()
	m.earlier = vfstest.NewHeap()
	m.wiped = true
	return nil
}
