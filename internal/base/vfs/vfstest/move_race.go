//go:build race

package vfstest

// moveBytes copies unseen by the race detector: one side may be a mapping that its owner is writing to,
// which a kernel would tolerate too. It uses a loop because the detector instruments copy.
//
//go:norace
func moveBytes(dst, src []byte) int {
	n := min(len(dst), len(src))
	for i := 0; i < n; i++ {
		dst[i] = src[i]
	}
	return n
}

// sameBytes compares as moveBytes copies.
//
//go:norace
func sameBytes(a, b []byte) bool {
	for i := range a {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}
