// Package fair shares the store among producers.
//
// A send waits for everything that the store took before it. So a [Gate] admits only a window of bulk traffic, which keeps
// disk and replicas busy, and leaves the rest with its senders. They take turns by bytes (start-time fair queueing, Goyal
// and others, 1996). A sender with little in flight does not wait at all.
//
//	gate    who is admitted next
//	modest  who never waits
//	window  how much is admitted, by the measured rate and round trip
//
// All times are readings of one monotonic clock, which the caller supplies.
package fair

import (
	"container/heap"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A batch is small if it has at most an equal part of smallBytes, within these bounds. It is light if its sender then
	// has no more than maxLightBytes in the store.
	smallBytes    = 256 << 10
	minSmallBytes = 16 << 10
	maxLightBytes = 48 << 10

	// minBatches are admitted whatever their size, so that one is stored while the next is read.
	minBatches = 2
	// Group commit needs more of them: up to groupBatches are admitted beyond the window, within groupBytes.
	groupBatches = 6
	groupBytes   = 4 << 20
	// shortBatchBytes is the size that bulk producers are asked to keep to during short turns.
	shortBatchBytes = 128 << 10

	// Patience bounds a wait at the gate. Beyond it the store has stalled, and clients need a response more than a
	// short queue.
	Patience = 500 * time.Millisecond
)

// Sender is one producer. The zero value is ready.
type Sender struct {
	sends, bytes atomic.Int64 // see Gate.Count

	// Under Gate.mu.
	admitted int64 // bytes in the store
	served   int64 // the virtual time at which its last heavy batch ended
	modesty  modesty
}

// Ticket admits one batch. Return it with [Gate.Done].
type Ticket struct {
	sender *Sender
	bytes  int64
	at     time.Duration
	queued int64 // the heavy bytes in the store then, with its own
	probe  bool  // it measures the round trip

	Heavy  bool // its sender has much in flight
	Modest bool // its sender has had little in flight for a while
	// BatchBytes is the size that the next batches of its sender should keep to; 0: any.
	BatchBytes int32
}

// Valid reports whether the ticket comes from a gate.
func (t *Ticket) Valid() bool { return t.sender != nil }

// Gate admits batches of sends to the store. The zero value is ready. Safe for concurrent use.
type Gate struct {
	active atomic.Int64 // senders that have something counted

	mu      sync.Mutex
	window  window
	bytes   int64 // of the heavy batches in the store
	batches int
	virtual int64 // the start of the heavy batch that was admitted last
	line    line
	probing bool    // a batch that had to wait for an empty store is alone in it
	open    bool    // patience has run out, and no batch has ended since
	alone   bool    // no batch waits for a sync or a replica, see SetGrouping
	lowRate *Sender // the last one that was modest; nil once it has turned to bulk
	spare   []*waiter
}

// waiter is a batch in the line.
type waiter struct {
	Ticket
	start int64 // in virtual time
	ready chan struct{}
}

// line is a heap of waiters, with the earliest start on top.
type line []*waiter

func (l line) Len() int           { return len(l) }
func (l line) Less(i, j int) bool { return l[i].start < l[j].start }
func (l line) Swap(i, j int)      { l[i], l[j] = l[j], l[i] }
func (l *line) Push(w any)        { *l = append(*l, w.(*waiter)) }

func (l *line) Pop() any {
	last := len(*l) - 1
	w := (*l)[last]
	*l = slices.Delete(*l, last, last+1)
	return w
}

// SetGrouping sets whether batches wait for a sync or a replica, as a new gate assumes. If not, they gain nothing from each other.
// The gate then has short turns while a low-rate producer is there: it admits only [minBatches], and asks for small ones.
func (g *Gate) SetGrouping(on bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.alone = !on
}

func (g *Gate) shortTurns(now time.Duration) bool {
	return g.alone && g.lowRate != nil && g.window.isTight(now)
}

// Count adds to the sends and bytes that s has in the broker, admitted or not. They are negative when they end.
func (g *Gate) Count(s *Sender, sends, bytes int64) {
	s.bytes.Add(bytes)
	switch s.sends.Add(sends) {
	case sends:
		g.active.Add(1)
	case 0:
		g.active.Add(-1)
	}
}

// Rejects reports whether s may add nothing to a queue that has total of limit. of selects sends or bytes. A quarter above
// the limit is a reserve for the senders that have less than a quarter of an equal share.
func (g *Gate) Rejects(s *Sender, of func(*Sender) int64, total, limit int64) bool {
	switch {
	case total < limit:
		return false
	case total > limit+limit/4:
		return true
	}
	return 4*of(s)*g.active.Load() > total
}

// Sends returns the number of sends that [Gate.Count] has for s.
func (s *Sender) Sends() int64 { return s.sends.Load() }

// Bytes returns their size.
func (s *Sender) Bytes() int64 { return s.bytes.Load() }

// Try admits a batch if it need not wait.
func (g *Gate) Try(s *Sender, bytes int64, now time.Duration) (Ticket, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.try(s, bytes, now)
}

func (g *Gate) try(s *Sender, bytes int64, now time.Duration) (Ticket, bool) {
	t := Ticket{sender: s, bytes: bytes, at: now}
	inFlight := s.admitted + bytes
	small := bytes <= min(max(smallBytes/max(g.active.Load(), 1), minSmallBytes), maxLightBytes)
	if t.Modest = s.modesty.add(bytes, inFlight, small, now); t.Modest {
		g.window.tighten(now)
		g.lowRate = s
	} else if g.lowRate == s || !g.window.isTight(now) {
		g.lowRate = nil // many bulk jobs begin slowly
	}
	if !t.Modest && g.shortTurns(now) {
		t.BatchBytes = shortBatchBytes
	}
	if t.Modest || small && inFlight <= maxLightBytes {
		s.admitted = inFlight
		return t, true
	}

	t.Heavy = true
	start := max(s.served, g.virtual)
	first := len(g.line) == 0 || start < g.line[0].start
	if !first || !g.fits(bytes, now) {
		return t, false
	}
	g.admit(&t, start, now)
	return t, true
}

// Wait admits a batch when it is its turn. Patience counts from arrived.
func (g *Gate) Wait(s *Sender, bytes int64, arrived, now time.Duration) Ticket {
	g.mu.Lock()
	t, ok := g.try(s, bytes, now)
	if ok {
		g.mu.Unlock()
		return t
	}
	w := g.newWaiter()
	w.Ticket = t
	w.at = arrived
	w.start = max(s.served, g.virtual)
	heap.Push(&g.line, w)
	g.mu.Unlock()

	<-w.ready

	g.mu.Lock()
	defer g.mu.Unlock()
	t = w.Ticket
	w.Ticket = Ticket{}
	g.spare = append(g.spare, w)
	return t
}

func (g *Gate) newWaiter() *waiter {
	last := len(g.spare) - 1
	if last < 0 {
		return &waiter{ready: make(chan struct{}, 1)}
	}
	w := g.spare[last]
	g.spare = g.spare[:last]
	return w
}

// fits reports whether the store takes another heavy batch now.
func (g *Gate) fits(bytes int64, now time.Duration) bool {
	switch {
	case g.open || g.batches == 0:
		return true
	case g.probing || g.window.probeDue(now):
		return false
	case g.shortTurns(now):
		return g.batches < minBatches
	}
	total := g.bytes + bytes
	fits := g.batches < minBatches || g.batches < groupBatches && total <= groupBytes || total <= g.window.bytes(now)
	g.window.filled = g.window.filled || !fits
	return fits
}

func (g *Gate) admit(t *Ticket, start int64, now time.Duration) {
	t.at = now
	if t.probe = g.batches == 0 && g.window.probeDue(now); t.probe {
		g.window.beginProbe(now)
	}
	g.bytes += t.bytes
	g.batches++
	t.queued = g.bytes
	g.virtual = max(g.virtual, start)
	t.sender.served = start + t.bytes
	t.sender.admitted += t.bytes
}

// Done returns a ticket. stored is false if the batch has failed, so that its time measures nothing.
func (g *Gate) Done(t *Ticket, stored bool, now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	t.sender.admitted -= t.bytes
	if stored {
		g.window.measure(t, now)
	}
	if !t.Heavy {
		return
	}
	g.bytes -= t.bytes
	g.batches--
	g.open = false
	g.probing = g.probing && !t.probe
	g.release(now)
}

// release admits the waiters that fit.
func (g *Gate) release(now time.Duration) {
	for len(g.line) > 0 && g.fits(g.line[0].bytes, now) {
		w := heap.Pop(&g.line).(*waiter)
		g.admit(&w.Ticket, w.start, now)
		if w.probe && !g.open {
			g.probing = true
			g.window.exact = true
		}
		w.ready <- struct{}{}
	}
}

// Sweep ends the waits once one has exceeded [Patience]. It must be called periodically.
func (g *Gate) Sweep(now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if slices.ContainsFunc(g.line, func(w *waiter) bool { return now-w.at >= Patience }) {
		g.open = true
		g.release(now)
	}
}

// State is a snapshot of a gate.
type State struct {
	Window    int64         // bytes of heavy batches that the store may have
	RoundTrip time.Duration // of a batch that finds the store idle; 0: not measured
	Waiting   int           // senders
}

// State returns a snapshot.
func (g *Gate) State(now time.Duration) State {
	g.mu.Lock()
	defer g.mu.Unlock()
	return State{Window: g.window.bytes(now), RoundTrip: g.window.roundTrip(), Waiting: len(g.line)}
}
