package namesrv

import (
	"cmp"
	"slices"

	"rmq/internal/health"
)

// A broker that dies leaves the routes, and without replicas no other node would miss it. So the name server lists it
// as departed until it returns, is replaced, or an operator has it forgotten.

// maxDeparted bounds that list. The oldest entries go first.
const maxDeparted = 256

// depart lists a broker that is about to be removed. The caller holds mu.
func (m *RouteInfoManager) depart(key brokerKey) {
	b := m.brokers[key.name]
	if b == nil {
		return
	}
	for id, addr := range b.BrokerAddrs {
		if addr == key.addr {
			m.departed = append(m.departed, health.Departed{
				Cluster:  b.Cluster,
				Broker:   key.name,
				ID:       id,
				Addr:     addr,
				External: m.external[key],
				Since:    m.now(),
			})
		}
	}
	m.departed = m.departed[max(len(m.departed)-maxDeparted, 0):]
}

// arrive removes the entry that a newly registered broker replaces: the one with its address, or else one with its name,
// preferably with its id. A master that has been replaced returns with another id. The caller holds mu.
func (m *RouteInfoManager) arrive(r *Registration) {
	for _, matches := range []func(health.Departed) bool{
		func(d health.Departed) bool { return d.Addr == r.Addr },
		func(d health.Departed) bool { return d.Broker == r.Name && d.ID == r.ID },
		func(d health.Departed) bool { return d.Broker == r.Name && d.ID == 0 && m.hasMaster(r.Name) },
	} {
		if i := slices.IndexFunc(m.departed, matches); i >= 0 {
			m.departed = slices.Delete(m.departed, i, i+1)
			return
		}
	}
}

func (m *RouteInfoManager) hasMaster(name string) bool {
	return m.brokers[name].BrokerAddrs[0] != ""
}

// forget removes the entries with a broker name or an address, and reports whether there were any.
func (m *RouteInfoManager) forget(which string) bool {
	m.mu.Lock()
	defer m.unlock()
	before := len(m.departed)
	m.departed = slices.DeleteFunc(m.departed, func(d health.Departed) bool {
		return which == d.Broker || which == d.Addr || which == cmp.Or(d.External, d.Addr)
	})
	return len(m.departed) < before
}

// departedBrokers returns the list, with external addresses only if the caller needs them.
func (m *RouteInfoManager) departedBrokers(external bool) []health.Departed {
	m.mu.RLock()
	defer m.mu.RUnlock()
	all := slices.Clone(m.departed)
	if !external {
		for i := range all {
			all[i].External = ""
		}
	}
	return all
}
