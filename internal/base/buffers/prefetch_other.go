//go:build !amd64 || purego

package buffers

import "unsafe"

func prefetch(unsafe.Pointer, int) {}
