package namesrv

import (
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	"rmq/internal/base/host"
	"rmq/internal/server/witness"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

var bootID = sync.OnceValue(host.BootID)

// pollWitness answers POLL_WITNESS.
func (n *NameServer) pollWitness(_ *remoting.Conn, req *codec.Command, h *witness.PollHeader) *codec.Command {
	info := &witness.Info{Run: n.witness.Run(), Host: bootID(), Master: n.routes.runningMaster(h.Cluster, h.Broker)}
	info.Replicas = n.routes.replicationAddrs(h.Cluster, h.Broker)
	return succeed(req, nil, info)
}

// claimTicket answers CLAIM_TICKET.
func (n *NameServer) claimTicket(c *remoting.Conn, req *codec.Command, h *witness.ClaimHeader) *codec.Command {
	granted := n.witness.Claim(witness.Ticket{Number: h.Ticket, Run: h.Run}, h.Node)
	if !strings.HasPrefix(h.Ticket, witness.FoundingPrefix) {
		n.log.Info("failover ticket claimed", "broker", h.Broker, "peer", c.RemoteAddr(), "granted", granted)
	}
	return succeed(req, &witness.ClaimResponse{Granted: granted}, nil)
}

// replicationAddrs returns the replication addresses of all nodes of a broker name, sorted.
func (m *RouteInfoManager) replicationAddrs(cluster, name string) (addrs []string) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	b := m.brokers[name]
	if b == nil || b.Cluster != cluster {
		return nil
	}
	for _, addr := range b.BrokerAddrs {
		live := m.live[brokerKey{name, addr}]
		if live == nil {
			continue
		}
		if _, _, err := net.SplitHostPort(live.haAddr); err == nil {
			addrs = append(addrs, live.haAddr)
		}
	}
	slices.Sort(addrs)
	return addrs
}

// runningMaster returns the address of the master of a broker name, or "" if there is none or it is silent.
func (m *RouteInfoManager) runningMaster(cluster, name string) string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	b := m.brokers[name]
	if b == nil || b.Cluster != cluster {
		return ""
	}
	addr := b.BrokerAddrs[protocol.MasterID]
	if live := m.live[brokerKey{name, addr}]; live == nil || m.now().Sub(live.seen) > waySilence {
		return ""
	}
	return addr
}

// freeID returns the first id, from the proposed one on, that no other node of b has.
// Nodes that wait for each other have no master to assign ids, and must not displace each other.
func freeID(b *protocol.BrokerData, addr string, proposed int64) int64 {
	id := proposed
	for b != nil && b.BrokerAddrs[id] != "" && b.BrokerAddrs[id] != addr {
		id++
	}
	return id
}

// moveUp gives nodes the ids that have become free, as when one of two waiting nodes becomes the master. The caller holds mu,
// and has not shared b yet.
func (m *RouteInfoManager) moveUp(b *protocol.BrokerData) {
	for _, id := range slices.Sorted(maps.Keys(b.BrokerAddrs)) {
		addr := b.BrokerAddrs[id]
		if live := m.live[brokerKey{b.BrokerName, addr}]; live != nil && live.wants > 0 {
			delete(b.BrokerAddrs, id)
			b.BrokerAddrs[freeID(b, addr, live.wants)] = addr
		}
	}
}
