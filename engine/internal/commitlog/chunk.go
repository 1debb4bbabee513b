package commitlog

import (
	"math"
	"sync"
	"sync/atomic"

	"rmq/message"
)

const chunkBytes = 1 << 20

// Chunk is a stretch of the log in memory: an append buffer first, then the hot tail for readers.
// Records never cross chunks. Bytes below filled never change, so they are read without a lock;
// readers hold a reference.
type Chunk struct {
	Start  int64
	Buf    []byte
	filled atomic.Int64 // bytes that belong to the log; grows under the append lock
	refs   atomic.Int32
	pool   *chunkPool

	// What was known when the records were placed, so that nobody has to bring each into the processor's cache again.
	outlines atomic.Pointer[outline] // the newest
	members  *[]message.Member       // the memory of all outlines; under the append lock
	bodies   atomic.Int64            // bytes from the start in which every record has a body
}

// End returns the log position after the last published byte of c.
func (c *Chunk) End() int64 {
	return c.Start + c.filled.Load()
}

// acquire takes a reference. It returns false if the last one was released, since the buffer may be reused by then.
func (c *Chunk) acquire() bool {
	for {
		n := c.refs.Load()
		if n == 0 {
			return false
		}
		if c.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Release drops a reference. The last one returns the buffer to the pool.
func (c *Chunk) Release() {
	if c.refs.Add(-1) != 0 {
		return
	}
	c.pool.put(c.Buf)
	if c.members != nil {
		*c.members = (*c.members)[:0]
		memberLists.Put(c.members)
	}
}

// chunkPool keeps buffers of the usual size for reuse. Reused memory stays in the processor's cache.
type chunkPool struct {
	size int
	mu   sync.Mutex
	free [][]byte
}

// get returns a buffer of atLeast bytes or more. A reused buffer is not cleared.
func (p *chunkPool) get(atLeast int) []byte {
	if atLeast > p.size {
		return make([]byte, atLeast)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.free); n > 0 {
		b := p.free[n-1]
		p.free = p.free[:n-1]
		return b
	}
	return make([]byte, p.size)
}

// put keeps b for reuse, unless it has an unusual size or the pool is full.
func (p *chunkPool) put(b []byte) {
	if len(b) != p.size {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.free) < 16 {
		p.free = append(p.free, b)
	}
}

// chunkList is the run of chunks in memory, oldest first. It changes only under the append lock. Readers take a
// snapshot without a lock.
type chunkList struct {
	pool  chunkPool
	limit int64 // bytes kept beyond what is still needed
	list  atomic.Pointer[[]*Chunk]
}

func newChunkList(size int, limit int64) *chunkList {
	l := &chunkList{
		pool:  chunkPool{size: size},
		limit: limit,
	}
	l.list.Store(&[]*Chunk{})
	return l
}

// add begins a chunk at start with room for atLeast bytes. While the list is above its limit, add releases
// the oldest chunks that end at or below done.
func (l *chunkList) add(start int64, atLeast int, done int64) *Chunk {
	c := &Chunk{
		Start: start,
		Buf:   l.pool.get(atLeast),
		pool:  &l.pool,
	}
	c.refs.Store(1)

	old := *l.list.Load()
	kept := int64(0)
	for _, o := range old {
		kept += int64(len(o.Buf))
	}
	drop := 0
	for drop < len(old) && old[drop].End() <= done && kept > l.limit {
		kept -= int64(len(old[drop].Buf))
		drop++
	}

	// Readers may still use the old list, so it is replaced and not changed.
	list := make([]*Chunk, 0, len(old)-drop+1)
	list = append(list, old[drop:]...)
	list = append(list, c)
	l.list.Store(&list)
	for _, o := range old[:drop] {
		o.Release()
	}
	return c
}

// clear releases all chunks.
func (l *chunkList) clear() {
	old := *l.list.Load()
	l.list.Store(&[]*Chunk{})
	for _, c := range old {
		c.Release()
	}
}

// Find acquires the chunk that holds the byte at pos, or returns nil.
func (l *chunkList) Find(pos int64) *Chunk {
	list := *l.list.Load()
	for i := len(list) - 1; i >= 0; i-- {
		if c := list[i]; c.Start <= pos {
			if pos < c.End() && c.acquire() {
				return c
			}
			return nil
		}
	}
	return nil
}

// Start returns the position of the oldest byte in memory, math.MaxInt64 if there is none.
func (l *chunkList) Start() int64 {
	if list := *l.list.Load(); len(list) > 0 {
		return list[0].Start
	}
	return math.MaxInt64
}

// Bytes returns the size of all buffers, filled or not, with those that are kept for reuse.
func (l *chunkList) Bytes() (n int64) {
	for _, c := range *l.list.Load() {
		n += int64(len(c.Buf))
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return n + int64(len(l.pool.free)*l.pool.size)
}

// outline describes a batch in a chunk, whose records have the same properties except for the ends of their unique keys.
type outline struct {
	pos     int64
	members []message.Member
	older   *outline
}

// outline notes the batch that is being placed at pos. Called with the append lock held.
func (c *Chunk) outline(pos int64, b *message.CheckedBatch) {
	const few = 32
	if len(b.Sizes()) < few {
		return
	}
	if c.members == nil {
		c.members = memberLists.Get().(*[]message.Member)
	}
	before := len(*c.members)
	if *c.members = b.AppendMembers(*c.members); len(*c.members) > before {
		c.outlines.Store(&outline{pos, (*c.members)[before:], c.outlines.Load()})
	}
}

// memberLists recycles chunk.members.
var memberLists = sync.Pool{New: func() any { return new([]message.Member) }}

// MembersFrom returns the records of a batch from pos on, if that is not its first. c may be nil.
func (c *Chunk) MembersFrom(pos int64) []message.Member {
	if c == nil {
		return nil
	}
	for o := c.outlines.Load(); o != nil; o = o.older {
		if o.pos >= pos {
			continue
		}
		at := o.pos
		for i := range o.members {
			if at == pos {
				return o.members[i:]
			}
			at += int64(o.members[i].Size)
		}
		break
	}
	return nil
}

// AllBodies reports whether every record of c is known to have a body.
func (c *Chunk) AllBodies() bool {
	filled := c.filled.Load()
	return c.bodies.Load() >= filled
}
