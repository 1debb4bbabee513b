package namesrv

import (
	"net"
	"slices"
	"sync"

	"rmq/internal/host"
	"rmq/internal/witness"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

var bootID = sync.OnceValue(host.BootID)

// pollWitness answers POLL_WITNESS.
func (n *NameServer) pollWitness(_ *remoting.Conn, req *protocol.Command, h *witness.PollHeader) *protocol.Command {
	return succeed(req, nil, &witness.Info{
		Run:   n.witness.Run(),
		Host:  bootID(),
		Nodes: n.routes.replicationAddrs(h.Cluster, h.Broker),
	})
}

// claimTicket answers CLAIM_TICKET.
func (n *NameServer) claimTicket(c *remoting.Conn, req *protocol.Command, h *witness.ClaimHeader) *protocol.Command {
	granted := n.witness.Claim(witness.Ticket{Number: h.Ticket, Run: h.Run}, h.Node)
	n.log.Info("failover ticket claimed", "broker", h.Broker, "peer", c.RemoteAddr(), "granted", granted)
	return succeed(req, &witness.ClaimResponse{Granted: granted}, nil)
}

// replicationAddrs returns the replication addresses of all nodes of a broker name, sorted. They have the host of brokerIP1,
// by which the nodes identify each other.
func (m *RouteInfoManager) replicationAddrs(cluster, name string) (addrs []string) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	b := m.brokers[name]
	if b == nil || b.Cluster != cluster {
		return nil
	}
	for _, addr := range b.BrokerAddrs {
		live := m.live[brokerKey{name, addr}]
		ip, _, err := net.SplitHostPort(addr)
		if live == nil || err != nil {
			continue
		}
		if _, port, err := net.SplitHostPort(live.haAddr); err == nil {
			addrs = append(addrs, net.JoinHostPort(ip, port))
		}
	}
	slices.Sort(addrs)
	return addrs
}

// freeID returns the first id from that of r on which no other node of b has. Nodes that wait for each other have no master
// to assign ids, and must not displace each other.
func freeID(r *Registration, b *protocol.BrokerData) int64 {
	id := r.ID
	for b != nil && b.BrokerAddrs[id] != "" && b.BrokerAddrs[id] != r.Addr {
		id++
	}
	return id
}
