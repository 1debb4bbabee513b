package shardmap

import (
	"hash/maphash"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"
)

// pointers implements [Map]. It is not generic, because the compiler builds all methods of a generic type again in each package
// that can reach the type.
type pointers struct {
	seed    maphash.Seed
	shards  atomic.Pointer[[]shard] // their number is a power of two
	growing sync.RWMutex            // changes hold it for reading, before the lock of a shard
	size    atomic.Int64
	stores  atomic.Int64 // changes so far
}

// shard is the part of a Map that one change copies.
type shard struct {
	m  atomic.Pointer[table]
	mu sync.Mutex // changes of m
}

const (
	firstShards = 256
	shardKeys   = 128 // the table grows when shards have more keys on average
	shardGrowth = 8   // factor
)

func (t *pointers) init() {
	t.seed = maphash.MakeSeed()
	t.shards.Store(new(make([]shard, firstShards)))
}

// shardOf returns the shard for the hash of a key.
func (t *pointers) shardOf(hash uint64) *shard {
	shards := *t.shards.Load()
	return &shards[hash&uint64(len(shards)-1)]
}

func (t *pointers) get(key string) (v unsafe.Pointer, ok bool) {
	hash := maphash.String(t.seed, key)
	return find(t.shardOf(hash).m.Load(), hash, key)
}

func (t *pointers) getBytes(key []byte) (v unsafe.Pointer, ok bool) {
	hash := maphash.Bytes(t.seed, key)
	return find(t.shardOf(hash).m.Load(), hash, key)
}

// grow gives the table more shards if they are too full. Readers use the old ones meanwhile.
func (t *pointers) grow() {
	full := func(shards int) bool {
		return t.len() > shards*shardKeys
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

	parts := make([][]entry, n)
	t.each(func(key string, v unsafe.Pointer) bool {
		hash := maphash.String(t.seed, key)
		i := hash & uint64(n-1)
		parts[i] = append(parts[i], entry{hash, key, v})
		return true
	})
	next := make([]shard, n)
	for i, part := range parts {
		next[i].m.Store(newTable(part))
	}
	t.shards.Store(&next)
}

func (t *pointers) len() int {
	return int(t.size.Load())
}

func (t *pointers) update(key string, f func(old unsafe.Pointer, ok bool) (v unsafe.Pointer, keep bool)) {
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

	next := slices.AppendSeq(make([]entry, 0, now.len()+1), now.all)
	if keep {
		next = append(next, entry{hash, key, v})
	} else {
		next = slices.DeleteFunc(next, func(e entry) bool { return e.key == key })
	}
	t.replace(s, next)
}

// replace gives a shard new content. The caller excludes other changes of it.
func (t *pointers) replace(s *shard, entries []entry) {
	next := newTable(entries)
	old := s.m.Swap(next)
	t.size.Add(int64(next.len() - old.len()))
	t.stores.Add(1)
}

func (t *pointers) putAll(all iter.Seq2[string, unsafe.Pointer]) {
	defer t.grow()
	t.growing.Lock() // instead of the locks of all shards
	defer t.growing.Unlock()

	parts := map[*shard][]entry{}
	for key, v := range all {
		hash := maphash.String(t.seed, key)
		s := t.shardOf(hash)
		if parts[s] == nil {
			parts[s] = slices.Collect(s.m.Load().all)
		}
		parts[s] = append(parts[s], entry{hash, key, v})
	}
	for s, part := range parts {
		t.replace(s, part)
	}
}

func (t *pointers) getOrMake(key string, f func() unsafe.Pointer) unsafe.Pointer {
	v, ok := t.get(key)
	if ok {
		return v
	}
	t.update(key, func(old unsafe.Pointer, ok bool) (unsafe.Pointer, bool) {
		v = old
		if !ok {
			v = f()
		}
		return v, true
	})
	return v
}

func (t *pointers) remove(key string) (had bool) {
	t.update(key, func(v unsafe.Pointer, ok bool) (unsafe.Pointer, bool) {
		had = ok
		return v, false
	})
	return had
}

func (t *pointers) each(f func(key string, v unsafe.Pointer) bool) {
	shards := *t.shards.Load()
	for i := range shards {
		for e := range shards[i].m.Load().all {
			if !f(e.key, e.v) {
				return
			}
		}
	}
}
