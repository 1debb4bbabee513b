// Package shardmap is a map by name that readers use without a lock.
package shardmap

import (
	"iter"
	"sync"
	"unsafe"
)

// Map is a table of *T that is read at every message and changed seldom. Readers take no lock and
// allocate nothing: each shard is an immutable map behind an atomic pointer. A change copies one
// shard, so a table that grows gets more shards.
type Map[T any] struct{ p pointers }

// New returns an empty map.
func New[T any]() *Map[T] {
	m := &Map[T]{}
	m.p.init()
	return m
}

// Get finds the value of a key.
func (m *Map[T]) Get(key string) (*T, bool) {
	v, ok := m.p.get(key)
	return (*T)(v), ok
}

// GetBytes is Get for a key in bytes. It does not allocate.
func (m *Map[T]) GetBytes(key []byte) (*T, bool) {
	v, ok := m.p.getBytes(key)
	return (*T)(v), ok
}

// Len returns the number of keys.
func (m *Map[T]) Len() int { return m.p.len() }

// Changes counts the changes so far.
func (m *Map[T]) Changes() int64 { return m.p.stores.Load() }

// Update calls f with the value of a key, and stores what it returns, or removes the key where keep is
// false. Updates of a key come one at a time; f must not block, nor change the table.
func (m *Map[T]) Update(key string, f func(old *T, ok bool) (v *T, keep bool)) {
	m.p.update(key, func(old unsafe.Pointer, ok bool) (unsafe.Pointer, bool) {
		v, keep := f((*T)(old), ok)
		return unsafe.Pointer(v), keep
	})
}

// PutAll stores many values, and copies each shard once.
func (m *Map[T]) PutAll(all iter.Seq2[string, *T]) {
	m.p.putAll(func(yield func(string, unsafe.Pointer) bool) {
		all(func(key string, v *T) bool { return yield(key, unsafe.Pointer(v)) })
	})
}

// GetOrMake returns the value of a key. If there is none, it stores the result of f.
func (m *Map[T]) GetOrMake(key string, f func() *T) *T {
	return (*T)(m.p.getOrMake(key, func() unsafe.Pointer { return unsafe.Pointer(f()) }))
}

// Remove removes a key and reports whether it was there.
func (m *Map[T]) Remove(key string) bool { return m.p.remove(key) }

// Each calls f with every key that exists throughout the call, until f returns false.
func (m *Map[T]) Each(f func(key string, v *T) bool) {
	m.p.each(func(key string, v unsafe.Pointer) bool { return f(key, (*T)(v)) })
}

// TopicIndex indexes the entries of a table by topic. It is rebuilt when the table has changed. Tools request one topic
// after the other, and must not cause a scan of the whole table for each.
type TopicIndex[V any] struct {
	mu      sync.Mutex
	changes int64 // of the table when of was made
	of      map[string][]V
}

// Get returns the values that all adds for the topic. changes is the table's count of changes, read before the call.
func (x *TopicIndex[V]) Get(topic string, changes int64, all func(add func(topic string, v V))) []V {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of == nil || x.changes != changes {
		x.of = map[string][]V{}
		x.changes = changes
		all(func(topic string, v V) {
			x.of[topic] = append(x.of[topic], v)
		})
	}
	return x.of[topic]
}
