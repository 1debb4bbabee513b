package memory

import (
	"sync/atomic"
	"time"
)

// Patience is the time for which a client that reads nothing may hold memory that others need.
const Patience = 2 * time.Second

// Budget has the quotas of one broker. Safe for concurrent use.
type Budget struct {
	Limit   Limit
	In, Out *Quota
	Records *Quota
	// The gRPC port has further copies: Windows has its share, the others half of [Unpacked] each.
	Windows, Unpacked, Encoded *Quota

	ledger
	sockets     sockets
	readers     atomic.Int64 // that have a buffer of [ReadBuffer]
	mostReaders int64
}

// NewBudget returns the budget for a limit. Each direction has a spool, so that an upload never waits for the writes of responses.
func NewBudget(l Limit, in, out *Spool) *Budget {
	return &Budget{
		Limit:    l,
		In:       NewFlow(l.Of(Incoming), in),
		Out:      NewFlow(l.Of(Outgoing), out),
		Records:  NewQuota(l.Of(Records)),
		Windows:  NewQuota(l.Of(Windows)),
		Unpacked: NewQuota(l.Of(Unpacked) / 2),
		Encoded:  NewQuota(l.Of(Unpacked) / 2),

		mostReaders: l.Of(Reads) / ReadBuffer,
	}
}

// ReadBuffer is the most that a connection takes from its socket in one read.
const ReadBuffer = 64 << 10

// BeginRead reports whether a connection may have a buffer of [ReadBuffer], which it then returns with EndRead. Otherwise it
// reads a few bytes at a time, so it need not wait for others.
func (b *Budget) BeginRead() bool {
	if b.readers.Add(1) > b.mostReaders {
		b.EndRead()
		return false
	}
	return true
}

// EndRead returns the buffer of BeginRead.
func (b *Budget) EndRead() { b.readers.Add(-1) }

// ReadBuffers returns the bytes that BeginRead has granted.
func (b *Budget) ReadBuffers() int64 { return b.readers.Load() * ReadBuffer }

// Reserve waits for the memory of a record that the log is about to hand out, and of one copy. Its holder must release it before
// it reads another record.
func (b *Budget) Reserve(bytes int) (release func()) {
	n := 2 * int64(bytes)
	b.Records.Borrow(nil, n, false)
	return func() { b.Records.Repay(n) }
}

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
