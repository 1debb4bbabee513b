package buffers

import "unsafe"

// Prefetch begins to bring the memory of the next n elements that will be appended to s into this core's cache. A writer of a
// recycled buffer otherwise waits for each cache line at its next atomic operation.
func Prefetch[T any](s []T, n int) {
	if room := s[len(s):cap(s)]; len(room) > 0 {
		prefetch(unsafe.Pointer(&room[0]), min(n, len(room))*int(unsafe.Sizeof(room[0])))
	}
}
