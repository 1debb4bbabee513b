package memory

import (
	"fmt"
	"sync/atomic"
	"time"
)

// Level grades the state of a broker against its share.
type Level int32

// The levels. Each includes the measures of those before it.
const (
	Enough Level = iota
	Short        // lasting state does not grow: topics, groups, lite topics, unacknowledged pops
	Full         // neither do connections and waiting requests
	Over         // clients that read nothing are closed early
)

// Patience is the time for which a client that reads nothing may hold memory that others need.
const Patience = 2 * time.Second

// Budget has the quotas of one broker. Safe for concurrent use.
type Budget struct {
	Limit   Limit
	In, Out *Quota
	// The gRPC port has further copies: Windows has its share, the others half of [Unpacked] each.
	Windows, Unpacked, Encoded *Quota

	state   atomic.Int64
	level   atomic.Int32
	sockets atomic.Int64 // open
	stalled atomic.Int64 // of those, the ones whose buffer is full
}

// NewBudget returns the budget for a limit. Each direction has a spool, so that an upload never waits for the writes of responses.
func NewBudget(l Limit, in, out *Spool) *Budget {
	return &Budget{
		Limit:    l,
		In:       NewFlow(l.Of(Incoming), in),
		Out:      NewFlow(l.Of(Outgoing), out),
		Windows:  NewQuota(l.Of(Windows)),
		Unpacked: NewQuota(l.Of(Unpacked) / 2),
		Encoded:  NewQuota(l.Of(Unpacked) / 2),
	}
}

// threshold returns the bytes of state from which a level applies.
func (b *Budget) threshold(l Level) int64 {
	share := b.Limit.Of(State)
	switch {
	case b.Limit == 0 || l == Full:
		return share
	case l == Short:
		return share - share/8
	}
	return share + b.Limit.Of(Garbage)/2
}

// SetState records a measurement of the state, in bytes.
func (b *Budget) SetState(bytes int64) {
	level := Enough
	for level < Over && bytes >= b.threshold(level+1) {
		level++
	}
	b.state.Store(bytes)
	b.level.Store(int32(level))
}

// State returns the last measurement.
func (b *Budget) State() int64 { return b.state.Load() }

// Level returns the level of the last measurement.
func (b *Budget) Level() Level { return Level(b.level.Load()) }

// Lacks returns nil below a level. From that level on it returns why there is no memory for what.
func (b *Budget) Lacks(l Level, what string) error {
	if b.Level() < l {
		return nil
	}
	return &LackError{fmt.Sprintf("no memory for %s: the broker's state takes %d MiB, the limit for that is %d of its %d MiB: "+
		"raise the memory limit, or see mqadmin health", what, b.State()/mib, b.threshold(l)/mib, b.Limit/mib)}
}

// LackError is the error of [Budget.Lacks].
type LackError struct{ text string }

func (e *LackError) Error() string { return e.text }

// SmallResponse is the size to which responses shrink. Workers may build one of this size at any time.
const SmallResponse = 64 << 10

// ResponseRoom returns the size of a response that may be built now from records in memory, and 0 if it has to wait.
func (b *Budget) ResponseRoom() int {
	room := b.Out.Room()
	if room == 0 {
		return 0
	}
	return int(max(room/4, SmallResponse))
}

// Reading is the memory for one read of the log. The zero value has none.
type Reading struct {
	Room  int // the size that the response should have at most
	quota *Quota
	bytes int64
}

// AwaitRead waits for the memory to read a message of that size. Slow clients do not prolong that wait. If done is closed
// first, it returns a small read.
func (b *Budget) AwaitRead(done <-chan struct{}, largest int64, urgent bool) Reading {
	if !b.Out.Borrow(done, largest, urgent) {
		return Reading{Room: SmallResponse}
	}
	return b.borrowed(largest)
}

// TryRead is AwaitRead for a caller that must not wait.
func (b *Budget) TryRead(largest int64) (_ Reading, ok bool) {
	if !b.Out.TryBorrow(largest) {
		return Reading{Room: SmallResponse}, false
	}
	return b.borrowed(largest), true
}

func (b *Budget) borrowed(bytes int64) Reading {
	room := max(min(bytes, b.Out.Limit()/16), int64(b.ResponseRoom()), SmallResponse)
	return Reading{Room: int(room), quota: b.Out, bytes: bytes}
}

// Shrink keeps only so many bytes, once the size of the response is known.
func (r *Reading) Shrink(bytes int64) {
	if r.quota != nil {
		r.quota.Repay(r.bytes - bytes)
		r.bytes = bytes
	}
}

// Counted reports whether the quota counts this read. A small one may do without.
func (r *Reading) Counted() bool { return r.quota != nil }

// End returns the memory. It may be called again.
func (r *Reading) End() {
	r.Shrink(0)
	r.quota = nil
}
