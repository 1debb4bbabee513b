package proxy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"rmq/internal/base/run"
)

// memo caches the responses of other servers, and refreshes them in the background. The zero value is ready. Safe for
// concurrent use.
type memo[V any] struct {
	mu sync.Mutex
	of map[string]*memoEntry[V]
}

type memoEntry[V any] struct {
	value   V
	err     error     // of the last fetch, unless that is errSilent; value is then only for the next fetch
	read    time.Time // when that fetch began
	silent  bool      // it got no response
	refresh *refresh  // nil unless one is under way
}

// refresh is a fetch in the background.
type refresh struct {
	began time.Time
	done  chan struct{}
}

// fetchFunc gets the outdated value, or the zero value, and returns the one to keep.
type fetchFunc[V any] func(ctx context.Context, old V) (V, error)

// errSilent is returned by a fetchFunc whose server has not responded. Its value is served all the same.
var errSilent = errors.New("no response")

const (
	maxMemoEntries = 20_000
	// refreshWait is the time after which no call waits for a refresh any more.
	refreshWait = 300 * time.Millisecond
	// silentTime is the time for which no call waits for a server that has not responded.
	silentTime = time.Minute
)

// fresh returns the value of a key if it is younger than age. It saves a hot path the closure for get.
func (m *memo[V]) fresh(key string, age time.Duration) (value V, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e := m.of[key]; e != nil && e.err == nil && time.Since(e.read) < age {
		return e.value, true
	}
	return value, false
}

// get returns the value of a key. Only a caller that finds none fetches it. A value older than age is refreshed on tasks.
//
// A value that is in use never gets twice as old. One that has may be hours old, and send a message group to the wrong
// queue. So its callers wait briefly for the refresh, unless the server is known to be silent.
func (m *memo[V]) get(ctx context.Context, tasks *run.Group, key string, age time.Duration, fetch fetchFunc[V]) (V, error) {
	called := time.Now()
	// A refresh that began before the call may be too old for it. The next one is not.
	for waited := false; ; waited = true {
		e, known := m.look(tasks, key, called.Add(-age), fetch)
		old := called.Sub(e.read)
		switch {
		case !known, e.err != nil && (!waited || old > 0):
			return m.fetch(ctx, key, e.value, fetch)
		case e.refresh == nil, old <= 2*age, e.silent && old < silentTime, !e.refresh.await(ctx):
			return e.value, e.err
		}
	}
}

// look returns a copy of an entry. It starts the refresh of a value that was read before since.
func (m *memo[V]) look(tasks *run.Group, key string, since time.Time, fetch fetchFunc[V]) (_ memoEntry[V], known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.of[key]
	if e == nil {
		return memoEntry[V]{}, false
	}
	if e.err != nil || e.refresh != nil || !e.read.Before(since) {
		return *e, true
	}

	r := &refresh{began: time.Now(), done: make(chan struct{})}
	old := e.value
	started := tasks.TryGo("refresh", func(ctx context.Context) error {
		defer m.endRefresh(e)
		_, _ = m.fetch(ctx, key, old, fetch) // the entry has the outcome
		return nil
	})
	if started {
		e.refresh = r
	}
	return *e, true
}

// endRefresh must be deferred. After a panic the next call fetches the value itself, and is the one to log and pay for it.
func (m *memo[V]) endRefresh(e *memoEntry[V]) {
	p := recover()
	m.mu.Lock()
	defer m.mu.Unlock()
	if p != nil {
		e.err = fmt.Errorf("a fault of the broker: %v", p)
	}
	close(e.refresh.done)
	e.refresh = nil
}

// await reports whether the refresh has ended in time.
func (r *refresh) await(ctx context.Context) bool {
	ctx, cancel := context.WithDeadline(ctx, r.began.Add(refreshWait))
	defer cancel()
	select {
	case <-r.done:
		return true
	case <-ctx.Done():
		return false
	}
}

// fetch calls f, and keeps its result unless a newer one has overtaken it.
func (m *memo[V]) fetch(ctx context.Context, key string, old V, f fetchFunc[V]) (V, error) {
	began := time.Now()
	value, err := f(ctx, old)
	silent := errors.Is(err, errSilent)
	if silent {
		err = nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	// Names that do not exist must not displace the others.
	if err != nil && m.of[key] == nil {
		return value, err
	}
	if e := m.entry(key); !e.read.After(began) {
		*e = memoEntry[V]{value: value, err: err, read: began, silent: silent, refresh: e.refresh}
	}
	return value, err
}

// entry returns the entry of a key. In a full cache a new one replaces a random one. m.mu is held.
func (m *memo[V]) entry(key string) *memoEntry[V] {
	if e := m.of[key]; e != nil {
		return e
	}
	if m.of == nil {
		m.of = map[string]*memoEntry[V]{}
	}
	for other := range m.of {
		if len(m.of) < maxMemoEntries {
			break
		}
		delete(m.of, other)
	}
	e := &memoEntry[V]{}
	m.of[key] = e
	return e
}
