package shardmap

import (
	"math/bits"
	"unsafe"
)

// table is the content of a shard, with open addressing. A Go map would hash the key again, and follow three more pointers,
// each of which misses the processor's cache on a broker with thousands of topics. nil is an empty table.
type table struct {
	slots []entry // at least one is unused
	used  int
}

type entry struct {
	hash uint64 // has inUse set
	key  string
	v    unsafe.Pointer
}

const inUse = 1 << 31 // above the bits that select the shard, and below those that select the slot

// slotOf returns the slot that has the key, or else the one that would take it.
func slotOf[K string | []byte](t *table, hash uint64, key K) *entry {
	hash |= inUse
	i, _ := bits.Mul64(hash, uint64(len(t.slots)))
	for {
		if e := &t.slots[i]; e.hash == 0 || e.hash == hash && e.key == string(key) {
			return e
		}
		if i++; i == uint64(len(t.slots)) {
			i = 0
		}
	}
}

func find[K string | []byte](t *table, hash uint64, key K) (v unsafe.Pointer, ok bool) {
	if t == nil {
		return nil, false
	}
	e := slotOf(t, hash, key)
	return e.v, e.hash != 0
}

// newTable returns a table of the entries. Of two with one key the later one counts.
func newTable(entries []entry) *table {
	t := &table{slots: make([]entry, len(entries)*3/2+1)}
	for _, e := range entries {
		slot := slotOf(t, e.hash, e.key)
		if slot.hash == 0 {
			t.used++
		}
		*slot = e
		slot.hash |= inUse
	}
	return t
}

func (t *table) len() int {
	if t == nil {
		return 0
	}
	return t.used
}

// all is an iterator over the entries.
func (t *table) all(yield func(entry) bool) {
	if t == nil {
		return
	}
	for _, e := range t.slots {
		if e.hash != 0 && !yield(e) {
			return
		}
	}
}
