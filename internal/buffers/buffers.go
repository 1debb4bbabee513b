// Package buffers recycles memory: it lends bytes that are needed for a moment, and gives those that a caller may keep.
package buffers

import (
	"math/bits"
	"sync"
)

// pools[k] has buffers of 1<<k bytes. A garbage collection frees those that were not borrowed for a while.
var pools [bits.UintSize]sync.Pool

// Get lends a buffer of n bytes with any contents. Its capacity is less than twice n, so the borrowers' needs bound
// the memory that is lent.
func Get(n int) *[]byte {
	class := bits.Len(uint(max(n, 1) - 1))
	if b, ok := pools[class].Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, 1<<class)
	return &b
}

// Put takes a buffer of [Get] back. Its bytes must not be used afterwards.
func Put(b *[]byte) {
	class := bits.Len(uint(cap(*b))) - 1
	pools[class].Put(b)
}
