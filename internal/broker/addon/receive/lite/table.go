package lite

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"math/rand/v2"
)

// ID identifies a lite topic within its parent. It has a fixed size and no pointer, so the garbage collector skips a
// million of them. The names are in the messages.
type ID [16]byte

// IDOf returns the ID of a name. The hash is cryptographic, so that no client can choose a name that gets another
// one's messages.
func IDOf[T string | []byte](name T) ID {
	sum := sha256.Sum256([]byte(name))
	return ID(sum[:len(ID{})])
}

// entry is one lite topic.
type entry struct {
	id     ID
	last   int64 // offset of the newest message
	anchor int64 // offset of the newest message whose number is a multiple of stride
	count  int64 // messages so far
}

const (
	entryBytes   = 40
	chunkEntries = 1 << 8
	minSlots     = 1 << 4
)

// table is a hash table of entries. A Go map would take up to 110 bytes for each, and keep them after a deletion.
// The entries are dense, in chunks that never move. The slots point at their places, with linear probing.
type table struct {
	chunks []*[chunkEntries]entry
	n      int
	slots  []uint64 // 32 bits of the hash, then the place of the entry + 1; 0: free
	factor uint64   // random, so that clients cannot choose names that crowd one slot
}

func newTable() *table {
	return &table{
		slots:  make([]uint64, minSlots),
		factor: rand.Uint64() | 1,
	}
}

// at returns the entry at a place, counted from 0.
func (t *table) at(place int) *entry {
	return &t.chunks[place/chunkEntries][place%chunkEntries]
}

// hash mixes the first 8 bytes of id with the table's random factor.
func (t *table) hash(id ID) uint32 {
	return uint32(binary.LittleEndian.Uint64(id[:]) * t.factor >> 32)
}

// entryOf returns the entry that a slot points at. The slot must not be free.
func (t *table) entryOf(slot uint64) *entry {
	return t.at(int(uint32(slot)) - 1)
}

// slot returns the slot of an entry, or the free one where it would be.
func (t *table) slot(id ID, hash uint32) *uint64 {
	mask := uint32(len(t.slots) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		s := &t.slots[i]
		if *s == 0 {
			return s
		}
		// The slot has the hash, so the entry is loaded only if that matches.
		if uint32(*s>>32) == hash && t.entryOf(*s).id == id {
			return s
		}
	}
}

// find returns an entry, nil if there is none.
func (t *table) find(id ID) *entry {
	s := *t.slot(id, t.hash(id))
	if s == 0 {
		return nil
	}
	return t.entryOf(s)
}

// touch loads the slots and entries of ids into the processor's cache. The loads do not depend on each other, so the
// processor waits for their cache misses together. The result only keeps the compiler from dropping them.
func (t *table) touch(ids []ID) (sum int64) {
	mask := uint32(len(t.slots) - 1)
	for _, id := range ids {
		sum += int64(t.slots[t.hash(id)&mask])
	}
	for _, id := range ids {
		if s := t.slots[t.hash(id)&mask]; s != 0 {
			e := t.entryOf(s)
			sum += int64(e.id[0]) + e.count // both ends: an entry may span two cache lines
		}
	}
	return sum
}

// findOrAdd returns an entry. A new one has the count 0.
func (t *table) findOrAdd(id ID) *entry {
	if 4*t.n >= 3*len(t.slots) {
		t.grow()
	}
	hash := t.hash(id)
	s := t.slot(id, hash)
	if *s != 0 {
		return t.entryOf(*s)
	}

	if t.n == len(t.chunks)*chunkEntries {
		t.chunks = append(t.chunks, new([chunkEntries]entry))
	}
	e := t.at(t.n)
	*e = entry{id: id}
	t.n++
	*s = uint64(hash)<<32 | uint64(t.n)
	return e
}

// grow doubles the slots. They have the hashes, so it reads no entry.
func (t *table) grow() {
	old := t.slots
	t.slots = make([]uint64, 2*len(old))
	for _, s := range old {
		if s != 0 {
			t.place(s)
		}
	}
}

// place puts s into the first free slot at or after the one for its hash.
func (t *table) place(s uint64) {
	mask := uint32(len(t.slots) - 1)
	i := uint32(s>>32) & mask
	for t.slots[i] != 0 {
		i = (i + 1) & mask
	}
	t.slots[i] = s
}

// all yields the entries.
func (t *table) all() iter.Seq[*entry] {
	return func(yield func(*entry) bool) {
		for place := range t.n {
			if !yield(t.at(place)) {
				return
			}
		}
	}
}

// dropBefore removes the entries whose last message is before offset, and gives their memory back.
func (t *table) dropBefore(offset int64) {
	kept := 0
	for e := range t.all() {
		if e.last >= offset {
			*t.at(kept) = *e
			kept++
		}
	}
	if kept == t.n {
		return
	}

	t.n = kept
	chunks := (kept + chunkEntries - 1) / chunkEntries
	clear(t.chunks[chunks:])
	t.chunks = t.chunks[:chunks]

	// The entries have moved, so the slots are built anew.
	size := minSlots
	for 4*kept >= 3*size {
		size *= 2
	}
	t.slots = make([]uint64, size)
	for place := range kept {
		hash := t.hash(t.at(place).id)
		t.place(uint64(hash)<<32 | uint64(place+1))
	}
}
