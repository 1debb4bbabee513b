package proxy

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
)

// nodes has the addresses at which the nodes of each broker serve clients of RocketMQ 5. A client that gets all of them
// goes to the next one when a node dies. Each node passes requests on to the leader. Safe for concurrent use.
type nodes struct {
	mu    sync.Mutex
	seen  map[string]map[string]time.Time // by broker and remoting address: when a route last had it
	ports memo[int]                       // by remoting address; 0: none
}

const (
	// nodeGrace is the time for which a node that has left the routes stays in the list. Clients treat a queue with
	// other endpoints as another queue and begin anew there, which a restart of one node should not cause.
	nodeGrace = 15 * time.Second
	// nodeAge is the time between two queries for the port of a node.
	nodeAge = 5 * time.Second
)

// list notes the remoting addresses that a route has for a broker at now, and returns them in order with those that
// have just left it. A new address replaces those: a node has come back elsewhere.
func (n *nodes) list(broker string, addrs []string, now time.Time) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.seen == nil {
		n.seen = map[string]map[string]time.Time{}
	}

	seen := n.seen[broker]
	isNew := func(addr string) bool {
		return seen[addr].IsZero()
	}
	if seen == nil || slices.ContainsFunc(addrs, isNew) {
		seen = map[string]time.Time{}
		n.seen[broker] = seen
	}
	for _, addr := range addrs {
		seen[addr] = now
	}
	maps.DeleteFunc(seen, func(_ string, last time.Time) bool {
		return now.Sub(last) > nodeGrace
	})
	return slices.Sorted(maps.Keys(seen))
}

// addresses returns the gRPC addresses of a broker that has several nodes. It leaves out nodes with host names, since
// a client accepts only one host name.
func (s *Server) addresses(ctx context.Context, c *client, b *brokerQueues) (all []netip.AddrPort) {
	listed := s.nodes.list(b.BrokerName, b.nodes, time.Now())
	if len(listed) < 2 {
		return nil
	}
	for _, addr := range listed {
		at, err := netip.ParseAddrPort(addr)
		if err != nil {
			continue
		}
		// A node that has left the routes keeps its port without a query, which could only delay the call.
		age := nodeAge
		if !slices.Contains(b.nodes, addr) {
			age += nodeGrace
		}
		port, _ := s.nodes.ports.get(ctx, s.group, addr, age, func(ctx context.Context, old int) (int, error) {
			return s.portOf(ctx, c, addr, old)
		})
		if port != 0 {
			all = append(all, netip.AddrPortFrom(at.Addr(), uint16(port)))
		}
	}
	return all
}

// portOf asks a node for its gRPC port. It returns old if the node does not answer.
func (s *Server) portOf(ctx context.Context, c *client, addr string, old int) (int, error) {
	var table codec.KVTable
	header := codec.RuntimeInfoHeader{ReplicationOnly: true}
	if err := s.query(ctx, c, addr, codec.RequestGetBrokerRuntimeInfo, header, &table); err != nil {
		return old, silence(err)
	}
	port, _ := strconv.Atoi(table.Table["grpcServerPort"]) // 0 for a node of an earlier version
	return port, nil
}

// endpoints returns the endpoints of each broker of a route, for a client that has called via.
//
// Only a client that has called a node by the node's own address can be expected to reach the others. Any other may be
// behind a NAT, a load balancer or a tunnel, and keeps the address that it has called.
func (s *Server) endpoints(ctx context.Context, c *client, r *route, via *v2.Endpoints) []*v2.Endpoints {
	if len(via.GetAddresses()) == 0 {
		via = s.ownEndpoints()
	}
	all := slices.Repeat([]*v2.Endpoints{via}, len(r.brokers))
	called := addressesOf(via)
	own := addressesOf(s.ownEndpoints())
	direct := overlap(called, own)
	if len(called) == 0 {
		return all
	}
	if c.oneAddress {
		// Of the addresses that it has called, this one is known to be alive.
		if direct {
			return slices.Repeat([]*v2.Endpoints{endpointsOf(own)}, len(r.brokers))
		}
		return all
	}

	lists := make([][]netip.AddrPort, len(r.brokers))
	var entrance []netip.AddrPort // the list with the node that was called
	for i := range r.brokers {
		lists[i] = s.addresses(ctx, c, &r.brokers[i])
		if overlap(called, lists[i]) {
			entrance = lists[i]
			direct = true
		}
	}
	for i, list := range lists {
		if len(list) < 2 {
			list = entrance // a broker on its own must not depend on the one node that was called
		}
		if direct && len(list) > 1 {
			all[i] = endpointsOf(list)
		}
	}
	return all
}

func overlap(a, b []netip.AddrPort) bool {
	return slices.ContainsFunc(a, func(at netip.AddrPort) bool {
		return slices.Contains(b, at)
	})
}

// addressesOf returns the addresses of endpoints, without those that have host names.
func addressesOf(e *v2.Endpoints) (all []netip.AddrPort) {
	for _, a := range e.GetAddresses() {
		if ip, err := netip.ParseAddr(a.GetHost()); err == nil {
			all = append(all, netip.AddrPortFrom(ip.Unmap(), uint16(a.GetPort())))
		}
	}
	return all
}

// endpointsOf is the inverse of addressesOf.
func endpointsOf(all []netip.AddrPort) *v2.Endpoints {
	e := &v2.Endpoints{Scheme: v2.AddressScheme_IPv4}
	for _, at := range all {
		if at.Addr().Is6() {
			e.Scheme = v2.AddressScheme_IPv6
		}
		e.Addresses = append(e.Addresses, &v2.Address{Host: at.Addr().String(), Port: int32(at.Port())})
	}
	return e
}

// ownEndpoints returns the address under which this node is known in the cluster.
func (s *Server) ownEndpoints() *v2.Endpoints {
	host := s.broker.Config().BrokerIP1
	port := s.Addr().(*net.TCPAddr).AddrPort().Port()
	if ip, err := netip.ParseAddr(host); err == nil {
		return endpointsOf([]netip.AddrPort{netip.AddrPortFrom(ip, port)})
	}
	return &v2.Endpoints{
		Scheme:    v2.AddressScheme_DOMAIN_NAME,
		Addresses: []*v2.Address{{Host: host, Port: int32(port)}},
	}
}
