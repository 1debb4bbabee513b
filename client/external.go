package client

import (
	"time"

	"rmq/internal/base/run"
)

// reachable returns the address at which this client reaches a node that a broker has named, or "" if it has none.
//
// Brokers name each other by their internal addresses, which a client of a name server's external port cannot dial. Its
// route has both addresses of each node. A node that is missing there has registered since, so the routes are fetched again.
func (c *Client) reachable(brokerName, named string) string {
	if named == "" {
		return ""
	}
	addr := c.routes.translate(brokerName, named)
	if addr == "" && c.routes.mayAsk("address in "+brokerName, time.Second) {
		run.Wake(c.routes.stale)
	}
	return addr
}

// translate returns the address in the route for an internal one, or "" if the route has external addresses and lacks
// that node.
func (t *routeTable) translate(brokerName, internal string) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	inside := t.inside[brokerName]
	if inside == nil {
		return internal
	}
	for id, addr := range inside {
		if addr == internal {
			return t.brokers[brokerName][id]
		}
	}
	return ""
}

// clusterInfoHeader is the header of GET_BROKER_CLUSTER_INFO.
type clusterInfoHeader struct {
	InternalAddrs bool `ext:"internalAddrs"`
}
