package namesrv

import (
	"maps"
	"slices"

	"rmq/internal/server/health"
)

// contend lists a broker that does not register because another one has its name, until its connection closes or it registers.
// Otherwise mqadmin health would not find it.
func (m *RouteInfoManager) contend(owner any, broker health.Departed) {
	m.mu.Lock()
	defer m.unlock()
	m.contenders[owner] = broker
	m.departed = slices.DeleteFunc(m.departed, func(d departure) bool { return d.Addr == broker.Addr })
}

func (m *RouteInfoManager) dropContender(owner any) {
	m.mu.Lock()
	defer m.unlock()
	delete(m.contenders, owner)
}

func (m *RouteInfoManager) contendingBrokers() []health.Departed {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.Collect(maps.Values(m.contenders))
}
