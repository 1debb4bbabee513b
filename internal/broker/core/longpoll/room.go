package longpoll

import (
	"iter"
	"sync"

	"rmq/internal/base/memory"
)

// granted places of a connection may be taken even while memory is full.
const granted = 16

// Room holds requests of type R, and charges their memory. Its lock guards it, its lines and its connections; the methods
// leave locking to the owner, who keeps its index of lines under the same lock.
//
// A request is in two lists, so that neither an arrival nor the end of a connection has to search:
//
//	Line:  first ⇄ … prev ⇄ Hold ⇄ next … ⇄ last       those that wait for the same thing
//	Conn:  … older ⇄ Hold ⇄ newer … ⇄ newest           those of one connection
type Room[R any] struct {
	sync.Mutex
	Memory *memory.Budget
	Price  *memory.Price // of a place
	Places int           // that are taken
	Closed bool          // the broker stops: nothing may enter
}

// Hold is the part of a request that links it into a [Room].
type Hold[R any] struct {
	request      R
	places       int
	line         *Line[R] // nil unless it waits
	conn         *Conn[R]
	prev, next   *Hold[R]
	older, newer *Hold[R]
}

// Line has the requests that wait for the same thing.
type Line[R any] struct{ first, last *Hold[R] }

// Conn has the waiting requests of one connection.
type Conn[R any] struct {
	newest *Hold[R]
	Places int
}

// Fits reports whether the memory allows a connection more places.
func (r *Room[R]) Fits(c *Conn[R], places int) bool {
	return c.Places+places <= granted || r.Memory.Fits(r.Price)
}

// Enter puts a request, of which h is a part, at the end of a line.
func (r *Room[R]) Enter(request R, h *Hold[R], c *Conn[R], l *Line[R], places int) {
	*h = Hold[R]{request: request, places: places, line: l, conn: c, prev: l.last, older: c.newest}
	if l.last == nil {
		l.first = h
	} else {
		l.last.next = h
	}
	l.last = h
	if c.newest != nil {
		c.newest.newer = h
	}
	c.newest = h
	r.charge(c, places)
}

// Leave takes a request out, and reports whether it was still waiting. Of several who want to end it, one gets true.
func (r *Room[R]) Leave(h *Hold[R]) bool {
	if h.line == nil {
		return false
	}
	if h.prev == nil {
		h.line.first = h.next
	} else {
		h.prev.next = h.next
	}
	if h.next == nil {
		h.line.last = h.prev
	} else {
		h.next.prev = h.prev
	}

	if h.newer == nil {
		h.conn.newest = h.older
	} else {
		h.newer.older = h.older
	}
	if h.older != nil {
		h.older.newer = h.newer
	}
	r.charge(h.conn, -h.places)
	*h = Hold[R]{}
	return true
}

func (r *Room[R]) charge(c *Conn[R], places int) {
	c.Places += places
	r.Places += places
	r.Memory.Charge(r.Price, places)
}

// Empty reports whether nobody waits in l.
func (l *Line[R]) Empty() bool { return l.first == nil }

// All yields the requests, oldest first; a nil line has none. The one that was yielded may leave.
func (l *Line[R]) All() iter.Seq[R] {
	return func(yield func(R) bool) {
		if l == nil {
			return
		}
		for h := l.first; h != nil; {
			next := h.next
			if !yield(h.request) {
				return
			}
			h = next
		}
	}
}

// All is like [Line.All], but newest first.
func (c *Conn[R]) All() iter.Seq[R] {
	return func(yield func(R) bool) {
		for h := c.newest; h != nil; {
			older := h.older
			if !yield(h.request) {
				return
			}
			h = older
		}
	}
}
