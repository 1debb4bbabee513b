// Package shardmap is a map by name that readers use without a lock.
package shardmap

import (
	"hash/maphash"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
)

// Map is a table that is read at every message and changed seldom. Readers take no lock and
// allocate nothing: each shard is an immutable map behind an atomic pointer. A change copies one
// shard, so a table that grows gets more shards.
type Map[V any] struct {
	seed    maphash.Seed
	shards  atomic.Pointer[[]shard[V]] // their number is a power of two
	growing sync.RWMutex               // changes hold it for reading, before the lock of a shard
	size    atomic.Int64
	Stores  atomic.Int64 // changes so far
}

// shard is the part of a Map that one change copies.
type shard[V any] struct {
	m  atomic.Pointer[table[V]]
	mu sync.Mutex // changes of m
}

const (
	firstShards = 256
	shardKeys   = 128 // the table grows when shards have more keys on average
	shardGrowth = 8   // factor
)

// New returns an empty map.
func New[V any]() *Map[V] {
	t := &Map[V]{seed: maphash.MakeSeed()}
	t.shards.Store(new(make([]shard[V], firstShards)))
	return t
}

// shardOf returns the shard for the hash of a key.
func (t *Map[V]) shardOf(hash uint64) *shard[V] {
	shards := *t.shards.Load()
	return &shards[hash&uint64(len(shards)-1)]
}

// Get finds the value of a key.
func (t *Map[V]) Get(key string) (v V, ok bool) {
	hash := maphash.String(t.seed, key)
	return find(t.shardOf(hash).m.Load(), hash, key)
}

// GetBytes is get for a key in bytes. It does not allocate.
func (t *Map[V]) GetBytes(key []byte) (v V, ok bool) {
	hash := maphash.Bytes(t.seed, key)
	return find(t.shardOf(hash).m.Load(), hash, key)
}

// grow gives the table more shards if they are too full. Readers use the old ones meanwhile.
func (t *Map[V]) grow() {
	full := func(shards int) bool {
		return t.Len() > shards*shardKeys
	}
	if !full(len(*t.shards.Load())) {
		return
	}

	t.growing.Lock()
	defer t.growing.Unlock()
	n := len(*t.shards.Load())
	if !full(n) { // another change has grown it meanwhile
		return
	}
	for full(n) {
		n *= shardGrowth
	}

	parts := make([][]entry[V], n)
	t.Each(func(key string, v V) bool {
		hash := maphash.String(t.seed, key)
		i := hash & uint64(n-1)
		parts[i] = append(parts[i], entry[V]{hash, key, v})
		return true
	})
	next := make([]shard[V], n)
	for i, part := range parts {
		next[i].m.Store(newTable(part))
	}
	t.shards.Store(&next)
}

// Len returns the number of keys.
func (t *Map[V]) Len() int {
	return int(t.size.Load())
}

// Update calls f with the value of a key, and stores what it returns, or removes the key where keep is
// false. Updates of a key come one at a time; f must not block, nor change the table.
func (t *Map[V]) Update(key string, f func(old V, ok bool) (v V, keep bool)) {
	// grow is deferred first, so that it runs after the locks are released.
	defer t.grow()
	t.growing.RLock()
	defer t.growing.RUnlock()
	hash := maphash.String(t.seed, key)
	s := t.shardOf(hash)
	s.mu.Lock()
	defer s.mu.Unlock()

	now := s.m.Load()
	old, had := find(now, hash, key)
	v, keep := f(old, had)
	if !had && !keep {
		return
	}

	next := slices.AppendSeq(make([]entry[V], 0, now.len()+1), now.all)
	if keep {
		next = append(next, entry[V]{hash, key, v})
	} else {
		next = slices.DeleteFunc(next, func(e entry[V]) bool { return e.key == key })
	}
	t.replace(s, next)
}

// replace gives a shard new content. The caller excludes other changes of it.
func (t *Map[V]) replace(s *shard[V], entries []entry[V]) {
	next := newTable(entries)
	old := s.m.Swap(next)
	t.size.Add(int64(next.len() - old.len()))
	t.Stores.Add(1)
}

// PutAll stores many values, and copies each shard once.
func (t *Map[V]) PutAll(all iter.Seq2[string, V]) {
	defer t.grow()
	t.growing.Lock() // instead of the locks of all shards
	defer t.growing.Unlock()

	parts := map[*shard[V]][]entry[V]{}
	for key, v := range all {
		hash := maphash.String(t.seed, key)
		s := t.shardOf(hash)
		if parts[s] == nil {
			parts[s] = slices.Collect(s.m.Load().all)
		}
		parts[s] = append(parts[s], entry[V]{hash, key, v})
	}
	for s, part := range parts {
		t.replace(s, part)
	}
}

// GetOrMake returns the value of a key. If there is none, it stores the result of f.
func (t *Map[V]) GetOrMake(key string, f func() V) V {
	if v, ok := t.Get(key); ok {
		return v
	}
	var out V
	t.Update(key, func(old V, ok bool) (V, bool) {
		out = old
		if !ok {
			out = f()
		}
		return out, true
	})
	return out
}

// Remove removes a key and reports whether it was there.
func (t *Map[V]) Remove(key string) (had bool) {
	t.Update(key, func(v V, ok bool) (V, bool) {
		had = ok
		return v, false
	})
	return had
}

// Each calls f with every key that exists throughout the call, until f returns false.
func (t *Map[V]) Each(f func(key string, v V) bool) {
	shards := *t.shards.Load()
	for i := range shards {
		for e := range shards[i].m.Load().all {
			if !f(e.key, e.v) {
				return
			}
		}
	}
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
