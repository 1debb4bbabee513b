// Package buffers recycles memory: it lends bytes that are needed for a moment, and gives those that a caller may keep.
package buffers

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// pools[k] has buffers of 1<<k bytes. A garbage collection frees those that were not borrowed for a while.
var pools [bits.UintSize]sync.Pool

// largest is the size above which buffers are not pooled; 0: all are.
var largest atomic.Int64

// PoolUpTo keeps larger buffers out of the pools, which hold on to some of each size for each processor.
func PoolUpTo(bytes int64) { largest.Store(1 << (bits.Len64(uint64(max(bytes, 1))) - 1)) }

func pooled(n int) bool {
	limit := largest.Load()
	return limit == 0 || int64(n) <= limit
}

// Get lends a buffer of n bytes with any contents. Its capacity is less than twice n, so the borrowers' needs bound
// the memory that is lent.
func Get(n int) *[]byte {
	if !pooled(n) {
		return new(uncleared(n))
	}
	class := bits.Len(uint(max(n, 1) - 1))
	if b, ok := pools[class].Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, 1<<class)
	return &b
}

// Capacity returns the capacity of a buffer of n bytes from [Get].
func Capacity(n int) int {
	if !pooled(n) {
		return n
	}
	return 1 << bits.Len(uint(max(n, 1)-1))
}

// Put takes a buffer of [Get] back. Its bytes must not be used afterwards.
func Put(b *[]byte) {
	if !pooled(cap(*b)) {
		return
	}
	class := bits.Len(uint(cap(*b))) - 1
	pools[class].Put(b)
}
