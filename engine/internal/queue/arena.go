package queue

import (
	"encoding/binary"
	"sort"
	"sync"
	"sync/atomic"

	"rmq/internal/disk/format"
)

const (
	slabBytes     = 1 << 20
	blockUnit     = 128 // the smallest block
	blockHead     = 8   // queue offset of the first entry in the block
	blockClasses  = 10  // 128 bytes to 64 KiB
	maxBlockClass = blockClasses - 1
)

// blockRef names a block of an [entryArena]: class, slab and place in the slab. It holds no
// pointer, so that a million of them cost the garbage collector nothing.
//
//	31     28 27          13 12           0
//	+--------+--------------+--------------+
//	| class  | slab         | unit         |
//	+--------+--------------+--------------+
type blockRef uint32

func newBlockRef(class, slab, unit int) blockRef {
	return blockRef(class<<28 | slab<<13 | unit)
}

func (r blockRef) class() int {
	return int(r >> 28)
}

func (r blockRef) slab() int {
	return int(r >> 13 & (1<<15 - 1))
}

// unit returns the place of the block in its slab, in multiples of blockUnit.
func (r blockRef) unit() int {
	return int(r & (1<<13 - 1))
}

// classBytes returns the size of a block of the class, its head included.
func classBytes(class int) int {
	return blockUnit << class
}

// classEntries returns the number of entries that fit into a block of the class.
func classEntries(class int) int {
	return (classBytes(class) - blockHead) / format.CQEntryBytes
}

// entryArena allocates the blocks in which queue entries wait for their file. Block sizes double from 128 bytes, and
// small blocks are split from larger ones on demand. They are parts of slabs of up to 1 MiB, which contain no pointers.
// When the last block is freed, the slabs are released if there are more than four.
//
// alloc and free may be called at any time; the bytes of a block belong to its queue.
type entryArena struct {
	slabs atomic.Pointer[[][]byte]
	used  atomic.Int64 // bytes in blocks given out

	mu    sync.Mutex               // leaf
	lists [blockClasses][]blockRef // free blocks, by class
}

// bytes returns the whole block.
func (a *entryArena) bytes(r blockRef) []byte {
	from := r.unit() * blockUnit
	slab := (*a.slabs.Load())[r.slab()]
	return slab[from : from+classBytes(r.class())]
}

// alloc returns a block of the class. Its bytes are not cleared.
func (a *entryArena) alloc(class int) blockRef {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.used.Add(int64(classBytes(class)))

	// Take the smallest free block that is large enough.
	from := class
	for from < blockClasses && len(a.lists[from]) == 0 {
		from++
	}
	if from == blockClasses {
		a.addSlab()
		from = maxBlockClass
	}
	list := a.lists[from]
	r := list[len(list)-1]
	a.lists[from] = list[:len(list)-1]

	// Halve it until it has the right size. The upper halves become free blocks.
	for from > class {
		from--
		half := newBlockRef(from, r.slab(), r.unit()+classBytes(from)/blockUnit)
		a.lists[from] = append(a.lists[from], half)
	}
	return newBlockRef(class, r.slab(), r.unit())
}

// addSlab adds a slab, as free blocks of the largest class. Called with mu held.
func (a *entryArena) addSlab() {
	var slabs [][]byte
	if old := a.slabs.Load(); old != nil {
		slabs = append(slabs, *old...)
	}
	slab := len(slabs)
	size := classBytes(maxBlockClass)
	length := slabBytes
	if slab == 0 {
		length = size // a small store needs no more
	}
	slabs = append(slabs, make([]byte, length))
	a.slabs.Store(&slabs)

	for at := length - size; at >= 0; at -= size {
		r := newBlockRef(maxBlockClass, slab, at/blockUnit)
		a.lists[maxBlockClass] = append(a.lists[maxBlockClass], r)
	}
}

// free gives a block back. Free blocks are not merged.
func (a *entryArena) free(r blockRef) {
	a.mu.Lock()
	defer a.mu.Unlock()
	class := r.class()
	a.lists[class] = append(a.lists[class], r)
	used := a.used.Add(-int64(classBytes(class)))
	if used == 0 {
		if slabs := a.slabs.Load(); len(*slabs) > 4 {
			a.slabs.Store(nil)
			a.lists = [blockClasses][]blockRef{}
		}
	}
}

// firstOffset returns the queue offset of the first entry in a block.
func (a *entryArena) firstOffset(r blockRef) int64 {
	return int64(binary.BigEndian.Uint64(a.bytes(r)))
}

// entryList is a run of consecutive queue entries in blocks. Offsets are those of the queue.
// It is used under the lock of its queue.
type entryList struct {
	blocks []blockRef
}

// grow adds a block for the entry at offset and returns the room in it. Blocks grow with the list, so that a queue with
// few entries takes little memory and one with many is in few pieces. At most a quarter of it is unused.
func (l *entryList) grow(a *entryArena, offset int64) []byte {
	class := 0
	if n := len(l.blocks); n > 0 {
		last := l.blocks[n-1]
		class = last.class()
		// Four blocks of a size make room for one of the next.
		if class < maxBlockClass && n >= 4 && l.blocks[n-4].class() == class {
			class++
		}
	}

	r := a.alloc(class)
	b := a.bytes(r)
	binary.BigEndian.PutUint64(b, uint64(offset))
	l.blocks = append(l.blocks, r)
	return b[blockHead : blockHead+classEntries(class)*format.CQEntryBytes]
}

// copyOut copies encoded entries from offset on, up to end, into dst and returns how many bytes.
func (l *entryList) copyOut(a *entryArena, offset, end int64, dst []byte) int {
	// Find the last block that begins at or below offset.
	low := sort.Search(len(l.blocks)-1, func(i int) bool { return a.firstOffset(l.blocks[i+1]) > offset })

	n := 0
	for i := low; i < len(l.blocks) && n < len(dst) && offset < end; i++ {
		b := a.bytes(l.blocks[i])
		start := int64(binary.BigEndian.Uint64(b))
		capacity := classEntries(l.blocks[i].class())
		have := min(int64(capacity), end-start)
		from := blockHead + (offset-start)*format.CQEntryBytes
		c := copy(dst[n:], b[from:blockHead+have*format.CQEntryBytes])
		n += c
		offset += int64(c / format.CQEntryBytes)
	}
	return n
}

// dropBelow frees the blocks that have no entry at or above offset. It never frees the last block.
func (l *entryList) dropBelow(a *entryArena, offset int64) {
	n := 0
	for n+1 < len(l.blocks) && a.firstOffset(l.blocks[n+1]) <= offset {
		a.free(l.blocks[n])
		n++
	}
	if n > 0 {
		l.blocks = append(l.blocks[:0], l.blocks[n:]...)
	}
}

// cut drops the entries at and above end and returns the room in the last block.
func (l *entryList) cut(a *entryArena, end int64) []byte {
	for n := len(l.blocks); n > 0; n-- {
		r := l.blocks[n-1]
		b := a.bytes(r)
		start := int64(binary.BigEndian.Uint64(b))
		if start < end {
			used := (end - start) * format.CQEntryBytes
			size := classEntries(r.class()) * format.CQEntryBytes
			return b[blockHead+used : blockHead+size]
		}
		l.blocks = l.blocks[:n-1]
		a.free(r)
	}
	return nil
}

// clear frees all blocks. It keeps the slice for reuse unless that has grown large.
func (l *entryList) clear(a *entryArena) {
	for _, r := range l.blocks {
		a.free(r)
	}
	if cap(l.blocks) > 64 {
		l.blocks = nil
	}
	l.blocks = l.blocks[:0]
}
