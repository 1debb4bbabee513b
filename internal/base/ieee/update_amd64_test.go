//go:build !purego

package ieee

import "testing"

// Proves the path of older processors on newer ones.
func TestNarrowRegisters(t *testing.T) {
	was := wide
	wide = false
	t.Cleanup(func() { wide = was })
	TestEveryLengthAndAlignment(t)
}
