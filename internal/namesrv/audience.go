package namesrv

import (
	"net/netip"
	"slices"
	"strings"

	"rmq/internal/server/reach"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Admit returns an error if no users are required, and a client at this address is not served.
func (n *NameServer) Admit(from netip.Addr) error {
	if n.users.Required() {
		return nil
	}
	return n.admitHost(from)
}

// admitHost returns an error unless an address is served without a user or the node secret. Brokers must be able to register on a
// LAN with public numbers, so the name server's own subnets count as private.
func (n *NameServer) admitHost(from netip.Addr) error {
	p := n.settings.Load().Get().Reach()
	p.Subnets = true
	if n.audience != nil {
		more := n.audience()
		p.NoPrivate = p.NoPrivate && more.NoPrivate
		p.Networks = append(p.Networks, more.Networks...)
		p.Hosts = more.Hosts
	}
	return p.Check(from)
}

// ofClients lists the queries by which clients and tools find brokers.
var ofClients = []codec.RequestCode{
	codec.RequestGetRouteInfoByTopic,
	codec.RequestGetBrokerClusterInfo,
	codec.RequestGetBrokerMemberGroup,
	codec.RequestGetAllTopicListFromNameServer,
	codec.RequestGetTopicsByCluster,
	codec.RequestGetSystemTopicListFromNS,
	codec.RequestGetUnitTopicList,
	codec.RequestGetHasUnitSubTopicList,
	codec.RequestGetHasUnitSubUnunitTopicList,
	codec.RequestGetKVConfig,
	codec.RequestGetKVListByNamespace,
	codec.RequestGetHealth,
}

// deniesAddress rejects a request that only the address of its sender could admit.
func (n *NameServer) deniesAddress(c *remoting.Conn, cfg *Config, right *acl.Right, req *codec.Command) *acl.Refusal {
	from := c.RemoteAddr().Addr().Unmap()
	code := codec.RequestCode(req.Code)
	if from.IsLoopback() || code == codec.RequestGetNonce || cfg.Authentication && !right.ForNodes() {
		return nil
	}
	err := n.admitHost(from)
	guarded := right.ForNodes() && n.guarded != nil && n.guarded()
	switch {
	case err == nil && !guarded, cfg.FromNode(req):
		return nil
	case guarded:
		admins, _ := acl.ParseNetworks(cfg.AnonymousAdminFrom) // they were reviewed
		if own := (reach.Policy{NoPrivate: true, Networks: admins}); own.Admits(from) {
			return nil
		}
		const why = "users are required, so a broker of another host must prove that it belongs here: " +
			"give all nodes the same innerClientAuthenticationCredentials"
		return &acl.Refusal{Remark: "access denied: " + why, Why: why}
	case slices.Contains(ofClients, code) && n.routes.serves(from, req.GetString("topic")):
		return nil
	}
	return &acl.Refusal{Remark: err.Error(), Why: err.Error()}
}

// audienceOf returns the addresses that a registering broker serves. Apache and earlier releases serve all, and are found from
// outside if their address shows that they are meant to be.
func audienceOf(req *codec.Command, h *codec.RegisterBrokerHeader) *reach.Policy {
	var told acl.NodeConfig
	if served := req.GetString(reach.Key); served != "" {
		told.AnonymousClientsFrom = strings.Split(served, ";")
	} else if at, err := netip.ParseAddrPort(h.BrokerAddr); h.ExternalAddress != "" || err == nil && !reach.IsPrivate(at.Addr()) {
		told.AnonymousClientsFrom = []string{reach.Everyone}
	}
	return told.Reach()
}

// serves reports whether a broker serves an address: one of a topic if that has a route, else any.
func (m *RouteInfoManager) serves(from netip.Addr, topic string) bool {
	route, _ := m.Route(topic)
	m.mu.RLock()
	defer m.mu.RUnlock()
	for key, b := range m.live {
		hasTopic := slices.ContainsFunc(route.BrokerDatas, func(d protocol.BrokerData) bool { return d.BrokerName == key.name })
		if (hasTopic || len(route.BrokerDatas) == 0) && b.audience != nil && b.audience.Admits(from) {
			return true
		}
	}
	return false
}
