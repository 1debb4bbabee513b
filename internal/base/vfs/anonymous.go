package vfs

import "github.com/edsrzf/mmap-go"

// Anonymous returns n zero bytes outside the heap, and the function that frees them. The garbage collector lets the heap
// grow to twice its live bytes, so a large buffer on it would cost twice its size.
func Anonymous(n int) (b []byte, free func() error, err error) {
	m, err := mmap.MapRegion(nil, n, mmap.COPY, mmap.ANON, 0)
	return m, m.Unmap, err
}
