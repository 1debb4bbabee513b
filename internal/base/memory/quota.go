package memory

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Quota is a resource that connections share, such as bytes of memory. Safe for concurrent use.
//
// A client decides for how long its bytes stay, so there are three ways to take them:
//
//	Keep    for a client, with the spool to fall back on    up to a half
//	Holder  for a client, which waits otherwise             with those, up to three quarters
//	Borrow  for a moment, whatever the client does          the rest, first come, first served
//
// So slow clients cannot use up the part through which all others pass.
type Quota struct {
	Spool *Spool // for what Keep does not take; may be nil

	waiting atomic.Int32 // borrowers and holders

	mu               sync.Mutex
	limit            int64
	forClients       int64 // the part of limit for Keep and holders
	kept, held, lent int64
	line             []*loan
	stuck            *loan // the first of line at the last call of Unstick, until something is repaid
	claims           []*claim
}

type loan struct {
	bytes  int64
	urgent bool
	ready  chan struct{}
}

// claim is a holder that waits.
type claim struct {
	h       *Holder
	bytes   int64
	granted int64
	ready   chan struct{}
}

// NewQuota returns a quota of which holders may take all.
func NewQuota(limit int64) *Quota { return &Quota{limit: limit, forClients: limit} }

// NewFlow returns a quota with a part for borrowers.
func NewFlow(limit int64, spool *Spool) *Quota {
	return &Quota{Spool: spool, limit: limit, forClients: limit - limit/4}
}

// Limit returns the size of the quota.
func (q *Quota) Limit() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.limit
}

// Resize changes the limit, and with it the part that holders may take.
func (q *Quota) Resize(limit int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.limit = limit
	q.forClients = limit
	q.wake()
}

// Used returns all that is taken.
func (q *Quota) Used() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.kept + q.held + q.lent
}

// Contended reports whether somebody waits.
func (q *Quota) Contended() bool { return q.waiting.Load() > 0 }

// Keep takes n if it fits. Large amounts leave some room for small ones.
func (q *Quota) Keep(n int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if need := q.kept + n + n/4; need > q.limit/2 || need+q.held > q.forClients {
		return false
	}
	q.kept += n
	return true
}

// Drop returns n that were kept.
func (q *Quota) Drop(n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.kept -= n
	q.wake()
}

// room returns what is left for borrowers. Called with mu held.
func (q *Quota) room() int64 { return q.limit - min(q.kept+q.held, q.forClients) - q.lent }

// Room returns what is left for [Quota.Lend]. That is an eighth of the limit more than borrowers get, so that small and quick
// work does not queue behind them.
func (q *Quota) Room() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return max(q.room()+q.limit/8, 0)
}

// TryBorrow is Borrow for a caller that must not wait.
func (q *Quota) TryBorrow(n int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	ok := len(q.line) == 0 && q.mayLend(n)
	if ok {
		q.lent += n
	}
	return ok
}

// Borrow waits for n, and returns false if done is closed first. One large loan may exceed the limit.
// An urgent loan passes the others.
func (q *Quota) Borrow(done <-chan struct{}, n int64, urgent bool) bool {
	if q.TryBorrow(n) {
		return true
	}
	l := &loan{bytes: n, urgent: urgent, ready: make(chan struct{})}
	q.mu.Lock()
	at := len(q.line)
	for urgent && at > 0 && !q.line[at-1].urgent {
		at--
	}
	q.line = slices.Insert(q.line, at, l)
	q.serve()
	q.mu.Unlock()
	q.waiting.Add(1)
	defer q.waiting.Add(-1)

	select {
	case <-l.ready:
		return true
	case <-done:
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.Index(q.line, l); i >= 0 {
		q.line = slices.Delete(q.line, i, i+1)
	} else {
		q.lent -= n // it has just been granted
	}
	q.serve()
	return false
}

// Lend counts n as borrowed, whether or not it fits. It is for memory whose size was not known beforehand.
func (q *Quota) Lend(n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lent += n
}

// Repay returns n that were borrowed.
func (q *Quota) Repay(n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lent -= n
	q.stuck = nil
	q.serve()
}

// Unstick grants the first loan if it was the first at the last call too, and nothing has been repaid since. It reports whether
// it has. So borrowers that wait for each other go on.
func (q *Quota) Unstick() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.line) == 0 {
		return false
	}
	stuck := q.stuck == q.line[0]
	if q.stuck = q.line[0]; stuck {
		q.grantFirst()
	}
	return stuck
}

// mayLend reports whether a loan fits. A few small ones never all end at once, so they count as none. Called with mu held.
func (q *Quota) mayLend(n int64) bool { return n <= q.room() || q.lent <= q.limit/16 }

// serve grants the loans that fit. Called with mu held.
func (q *Quota) serve() {
	for len(q.line) > 0 && q.mayLend(q.line[0].bytes) {
		q.grantFirst()
	}
}

func (q *Quota) grantFirst() {
	q.lent += q.line[0].bytes
	close(q.line[0].ready)
	q.line[0] = nil
	q.line = q.line[1:]
}

// wake grants the loans and claims that fit. Called with mu held.
func (q *Quota) wake() {
	q.serve()
	for first := q.firstClaim(); first != nil; first = q.firstClaim() {
		if !first.h.fits(first.bytes) && first.bytes > first.granted {
			return
		}
		first.grant()
		q.claims = slices.DeleteFunc(q.claims, func(c *claim) bool { return c == first })
	}
	// The others wait for their own bytes too, so none of them may hold up the rest.
	q.claims = slices.DeleteFunc(q.claims, func(c *claim) bool {
		fits := c.h.fits(c.bytes) || c.h.used+c.bytes <= c.granted
		if fits {
			c.grant()
		}
		return fits
	})
}

// firstClaim returns the oldest claim of a holder that has nothing, or nil. Nobody passes it, or small takers would starve a large one.
func (q *Quota) firstClaim() *claim {
	if i := slices.IndexFunc(q.claims, func(c *claim) bool { return c.h.used <= 0 }); i >= 0 {
		return q.claims[i]
	}
	return nil
}

func (c *claim) grant() {
	c.h.addLocked(c.bytes)
	close(c.ready)
}

// Holder is the part of a quota that one connection has. It gets no more than stays free, so it takes half at most and
// cannot keep others out. Its fields are under the lock of the quota.
type Holder struct {
	q        *Quota
	used     int64
	returned int64 // in all so far
	ended    bool  // the holder has gone, and nothing counts any more
}

// Holder returns a holder that has nothing yet.
func (q *Quota) Holder() Holder { return Holder{q: q} }

// fits reports whether the holder may have n more. Any amount fits while no holder has some.
func (h *Holder) fits(n int64) bool {
	free := h.q.forClients - h.q.kept - h.q.held
	return h.used+n <= free || h.q.held == 0
}

// addLocked counts n, which is negative for a return.
func (h *Holder) addLocked(n int64) {
	if h.ended {
		return
	}
	h.used += n
	h.q.held += n
	if n < 0 {
		h.returned -= n
		h.q.wake()
	}
}

// Add counts n whether or not it fits.
func (h *Holder) Add(n int64) {
	h.q.mu.Lock()
	defer h.q.mu.Unlock()
	h.addLocked(n)
}

// Release returns n.
func (h *Holder) Release(n int64) { h.Add(-n) }

// Take counts n if it fits. Every holder may have granted in all, even beyond the limit.
func (h *Holder) Take(n, granted int64) bool {
	h.q.mu.Lock()
	defer h.q.mu.Unlock()
	return h.takeLocked(n, granted)
}

func (h *Holder) takeLocked(n, granted int64) bool {
	ok := h.used+n <= granted || h.fits(n) && h.q.firstClaim() == nil
	if ok {
		h.addLocked(n)
	}
	return ok
}

// Await is Take, but blocks until n fits. It returns false if done is closed first.
func (h *Holder) Await(done <-chan struct{}, n, granted int64) bool {
	q := h.q
	q.mu.Lock()
	if h.takeLocked(n, granted) {
		q.mu.Unlock()
		return true
	}
	c := &claim{h, n, granted, make(chan struct{})}
	q.claims = append(q.claims, c)
	q.mu.Unlock()
	q.waiting.Add(1)
	defer q.waiting.Add(-1)

	select {
	case <-c.ready:
		return true
	case <-done:
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.claims, c)
	if i >= 0 {
		q.claims = slices.Delete(q.claims, i, i+1)
		q.wake()
	}
	return i < 0 // it has just been granted
}

// State returns what the holder has, and what it has returned so far.
func (h *Holder) State() (used, returned int64) {
	h.q.mu.Lock()
	defer h.q.mu.Unlock()
	return h.used, h.returned
}

// End returns all that the holder has.
func (h *Holder) End() {
	h.q.mu.Lock()
	defer h.q.mu.Unlock()
	h.addLocked(-h.used)
	h.ended = true
}
