package namesrv

import (
	"cmp"
	"slices"

	"rmq/internal/server/health"
)

// A broker that dies leaves the routes, and without replicas no other node would miss it. So the name server lists it
// as departed until it returns, is replaced, or an operator has it forgotten. The nodes of a retired broker are not missed
// after a clean stop. They stay in the list, so that a script which has them forgotten succeeds.

// departure is an entry of that list.
type departure struct {
	health.Departed
	stopped bool // it has unregistered
	retired bool // and has reported that its broker is retired
}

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
			m.departed = append(m.departed, departure{Departed: health.Departed{
				Cluster:  b.Cluster,
				Broker:   key.name,
				ID:       id,
				Addr:     addr,
				External: m.external[key],
				Since:    m.now(),
			}})
		}
	}
	m.departed = m.departed[max(len(m.departed)-maxDeparted, 0):]
}

// noteStop records that a departed broker has stopped cleanly. The caller holds mu.
func (m *RouteInfoManager) noteStop(key brokerKey, retired bool) {
	for i := range m.departed {
		if d := &m.departed[i]; d.Broker == key.name && d.Addr == key.addr {
			d.stopped = true
			d.retired = retired
		}
	}
}

// expectAgain ends the retirement of a broker name whose master runs. The caller holds mu.
func (m *RouteInfoManager) expectAgain(name string) {
	for i := range m.departed {
		if m.departed[i].Broker == name {
			m.departed[i].retired = false
		}
	}
}

// arrive removes the entry that a newly registered broker replaces: the one with its address, or else one with its name,
// preferably with its id. A master that has been replaced returns with another id. The caller holds mu.
func (m *RouteInfoManager) arrive(r *Registration) {
	for _, matches := range []func(departure) bool{
		func(d departure) bool { return d.Addr == r.Addr },
		func(d departure) bool { return d.Broker == r.Name && d.ID == r.ID },
		func(d departure) bool { return d.Broker == r.Name && d.ID == 0 && m.hasMaster(r.Name) },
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
	m.departed = slices.DeleteFunc(m.departed, func(d departure) bool {
		return which == d.Broker || which == d.Addr || which == cmp.Or(d.External, d.Addr)
	})
	return len(m.departed) < before
}

// departedBrokers returns those that are missed, with external addresses only if the caller needs them.
func (m *RouteInfoManager) departedBrokers(external bool) []health.Departed {
	m.mu.RLock()
	defer m.mu.RUnlock()
	retired := map[string]bool{}
	for _, d := range m.departed {
		retired[d.Broker] = retired[d.Broker] || d.retired
	}
	var all []health.Departed
	for _, d := range m.departed {
		if !external {
			d.External = ""
		}
		if !d.stopped || !retired[d.Broker] {
			all = append(all, d.Departed)
		}
	}
	return all
}
