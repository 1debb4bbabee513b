package namesrv

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// The port of a request selects the addresses in its response, as with Kafka's listeners: unmodified clients cannot name
// their network, and a forwarder hides their address. Everywhere else the internal address identifies a broker.

// isExternal reports whether c came in at externalListenPort.
func isExternal(c *remoting.Conn) bool {
	return c.Listener() == listenerExternal
}

// deniesExternal is denies for the external port, which answers only queries, whoever signs the request.
func (n *NameServer) deniesExternal(c *remoting.Conn, right *acl.Right, req *codec.Command) *acl.Refusal {
	needs, _ := right.Needs(nil, req) // the rights of changes name the cluster, which cannot fail
	if right.ForNodes() || slices.ContainsFunc(needs, acl.Need.Changes) {
		return &acl.Refusal{
			Remark: fmt.Sprintf("externalListenPort takes no registrations and no changes: "+
				"send %s to the listenPort of this name server", codec.RequestCode(req.Code)),
			Why: "externalListenPort takes no registrations and no changes",
		}
	}
	return n.users.guard.Check(&c.State().(*session).user, right, req, false)
}

// setExternal records the external address of a broker that has registered; "" is none. isNew is false if the broker
// was registered already. The caller holds mu.
func (m *RouteInfoManager) setExternal(key brokerKey, external string, isNew bool) {
	if !m.servesExternal || !isNew && m.external[key] == external {
		return
	}
	m.external[key] = external
	if external == "" {
		m.note(slog.LevelWarn, "broker has no external address: clients of externalListenPort get its internal one",
			"broker", key.name, "addr", key.addr, "fix", "set externalAddress at that broker")
		return
	}
	for other := range m.live {
		if other != key && m.external[other] == external {
			m.note(slog.LevelWarn, "two brokers have the same external address",
				"external", external, "broker", key.name, "addr", key.addr, "other", other.addr,
				"fix", "give each an externalAddress of its own")
		}
	}
}

// pruneExternal removes the external addresses of brokers that are gone. They outlast their brokers until the next scan,
// because a response that was built just before a broker left is still to be translated.
func (m *RouteInfoManager) pruneExternal() {
	m.mu.Lock()
	defer m.unlock()
	maps.DeleteFunc(m.external, func(key brokerKey, _ string) bool {
		return m.live[key] == nil
	})
}

// withoutExternal returns the number of live brokers that have no external address.
func (m *RouteInfoManager) withoutExternal() (n int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for key := range m.live {
		if m.external[key] == "" {
			n++
		}
	}
	return n
}

// translate gives b the external addresses of its nodes. With keep, the former ones become its InternalAddrs.
func (m *RouteInfoManager) translate(b *protocol.BrokerData, keep bool) {
	if keep {
		b.InternalAddrs = b.BrokerAddrs
	}
	b.BrokerAddrs = m.externalAddrs(b.BrokerName, b.BrokerAddrs)
}

// externalAddrs returns a translated copy of the addresses of a broker name or a way.
func (m *RouteInfoManager) externalAddrs(name string, addrs map[int64]string) map[int64]string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.brokers[name] == nil {
		name = brokerOfWay(name)
	}
	translated := make(map[int64]string, len(addrs))
	for id, addr := range addrs {
		translated[id] = m.externalAddr(name, addr)
	}
	return translated
}

// externalAddr translates one address. The caller holds mu.
//
// A node without an external address keeps its internal one. Leaving it out would change the queue of a key, and
// consumers on the two networks would divide different lists of queues.
func (m *RouteInfoManager) externalAddr(name, addr string) string {
	return cmp.Or(m.external[brokerKey{name, addr}], addr)
}
