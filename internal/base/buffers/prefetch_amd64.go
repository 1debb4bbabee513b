//go:build !purego

package buffers

import "unsafe"

// prefetch asks for the cache lines of n bytes at p, for writing. It does not wait, and never faults.
//
//go:noescape
func prefetch(p unsafe.Pointer, n int)
