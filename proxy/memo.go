package proxy

import (
	"sync"
	"time"
)

// memo keeps the answers of other servers for a while. The zero value is ready. Safe for concurrent use.
type memo[V any] struct {
	mu sync.Mutex
	of map[string]memoEntry[V]
}

type memoEntry[V any] struct {
	value V
	read  time.Time
}

// get returns the value of a key, not older than age. fetch gets the outdated value, or the zero value, and may return
// it if the other server does not answer.
func (m *memo[V]) get(key string, age time.Duration, fetch func(old V) V) V {
	m.mu.Lock()
	e := m.of[key]
	m.mu.Unlock()
	if time.Since(e.read) < age {
		return e.value
	}

	value := fetch(e.value)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.of == nil || len(m.of) >= maxRoutes {
		m.of = map[string]memoEntry[V]{}
	}
	m.of[key] = memoEntry[V]{value, time.Now()}
	return value
}
