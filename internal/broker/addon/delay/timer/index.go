package timer

import (
	"cmp"
	"math"
	"slices"
)

// entry is a waiting record of the timer topic.
type entry struct {
	key    int64 // twice the due time in ms, plus one for a message, so that a recall of the same time comes first
	offset int64 // in the queue
}

// never comes after every entry.
var never = entry{math.MaxInt64, math.MaxInt64}

// due returns the time of delivery, in Unix ms.
func (e entry) due() int64 {
	return e.key >> 1
}

// recall reports whether the record cancels a message.
func (e entry) recall() bool {
	return e.key&1 == 0
}

func (e entry) compare(o entry) int {
	return cmp.Or(
		cmp.Compare(e.key, o.key),
		cmp.Compare(e.offset, o.offset),
	)
}

func (e entry) before(o entry) bool {
	return e.compare(o) < 0
}

// entryOf returns the entry at an offset with this tag in the consume queue, see [message.Properties.TimerTag].
func entryOf(tag, offset int64) entry {
	if tag < 0 {
		return entry{-tag << 1, offset}
	}
	return entry{tag<<1 | 1, offset}
}

// chunkEntries is the number of entries of the queue that share one mark of the index.
const chunkEntries = 4096

// index finds the entries that are due next. The consume queue of the timer topic has the time of every record, in the
// order of arrival. The index has the nearest entries in memory, and for each chunk of the queue its first later entry.
// So memory is bounded by limit and a few bytes for a thousand messages, and the queue is read again once in limit/2
// messages.
type index struct {
	limit  int
	near   []entry // a heap of all waiting entries up to far
	far    entry   // entries after it are in chunks only
	popped entry   // the latest entry that was popped
	base   int64   // the chunk at which chunks begins
	chunks []entry // the first entry of each chunk that comes after far; never: none does
}

// newIndex returns an empty index for the queue from the offset from on. It keeps about limit entries in memory.
func newIndex(limit int, from int64) *index {
	return &index{
		limit: limit,
		far:   never,
		base:  from / chunkEntries,
	}
}

// add adds an entry that waits.
func (x *index) add(e entry) {
	if x.far.before(e) {
		x.mark(e)
		return
	}
	x.push(e)
	if len(x.near) > x.limit {
		x.shrink()
	}
}

// full reports whether entries must be removed before more can be added.
func (x *index) full() bool {
	return len(x.near) > x.limit
}

// mark notes an entry that comes after far.
func (x *index) mark(e entry) {
	i := int(e.offset/chunkEntries - x.base)
	if i < 0 {
		return // it was written again while it was in memory, and its copy waits
	}
	for len(x.chunks) <= i {
		x.chunks = append(x.chunks, never)
	}
	if e.before(x.chunks[i]) {
		x.chunks[i] = e
	}
}

// shrink leaves the later half of the entries to the chunks. Entries before popped stay in memory, because entries up
// to far are not looked for again.
func (x *index) shrink() {
	slices.SortFunc(x.near, entry.compare) // a sorted slice is a heap, too
	keep, _ := slices.BinarySearchFunc(x.near, x.popped, entry.compare)
	keep = max(keep, x.limit/2, 1)
	if keep >= len(x.near) {
		return
	}

	for _, e := range x.near[keep:] {
		x.mark(e)
	}
	x.far = x.near[keep-1]
	x.near = x.near[:keep]
	if x.far.before(x.popped) {
		x.far = x.popped
	}
}

// first returns the next entry in memory.
func (x *index) first() (entry, bool) {
	if len(x.near) == 0 {
		return never, false
	}
	return x.near[0], true
}

// refill looks for the next entries when those in memory are used up. scan calls f with the waiting entries of a chunk.
func (x *index) refill(scan func(chunk int64, f func(entry)) error) error {
	if len(x.near) > 0 || x.far == never {
		return nil
	}

	after := x.far
	x.far = never

	// Scan the chunks in the order of their first entries. When memory is full, add lowers far, and the chunks that
	// begin after far need no scan.
	order := make([]int, 0, len(x.chunks))
	for i, e := range x.chunks {
		if e != never {
			order = append(order, i)
		}
	}
	slices.SortFunc(order, func(a, b int) int {
		return x.chunks[a].compare(x.chunks[b])
	})
	for _, i := range order {
		if x.far.before(x.chunks[i]) {
			break
		}
		x.chunks[i] = never
		err := scan(x.base+int64(i), func(e entry) {
			if after.before(e) {
				x.add(e)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// oldest returns a lower bound for the offsets of all entries that wait, except the stale ones.
func (x *index) oldest(stale func(entry) bool) int64 {
	first := int64(math.MaxInt64)
	for _, e := range x.near {
		if e.offset < first && !stale(e) {
			first = e.offset
		}
	}
	i := slices.IndexFunc(x.chunks, func(e entry) bool {
		return e != never
	})
	if i >= 0 {
		chunk := x.base + int64(i)
		first = min(first, chunk*chunkEntries)
	}
	return first
}

// dueBy reports whether an entry may be due at a time, in ms.
func (x *index) dueBy(now int64) bool {
	next, ok := x.first()
	if !ok {
		return x.far != never // the chunks may have one
	}
	return next.due() <= now
}

// forget drops the marks of chunks that end before an offset.
func (x *index) forget(before int64) {
	if n := before/chunkEntries - x.base; n > 0 {
		x.base += n
		drop := min(n, int64(len(x.chunks)))
		x.chunks = slices.Delete(x.chunks, 0, int(drop))
	}
}

// push adds e to the heap in memory, whatever its size.
func (x *index) push(e entry) {
	h := append(x.near, e)
	i := len(h) - 1
	for i > 0 {
		up := (i - 1) / 2
		if !e.before(h[up]) {
			break
		}
		h[i] = h[up]
		i = up
	}
	h[i] = e
	x.near = h
}

// pop removes and returns the first entry. There must be one in memory.
func (x *index) pop() entry {
	h := x.near
	top := h[0]
	last := h[len(h)-1]
	h = h[:len(h)-1]
	for i := 0; len(h) > 0; {
		down := 2*i + 1
		if down+1 < len(h) && h[down+1].before(h[down]) {
			down++
		}
		if down >= len(h) || !h[down].before(last) {
			h[i] = last
			break
		}
		h[i] = h[down]
		i = down
	}
	x.near = h

	if x.popped.before(top) {
		x.popped = top
	}
	return top
}
