package vfstest

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that all three kinds of cut are drawn, and that a file has its durable length, its present one, or a step between.
func TestCutKinds(t *testing.T) {
	const changes = 32
	kinds := map[string]bool{}
	lengths := map[int64]bool{}
	for seed := range uint64(200) {
		c := NewCut(seed, changes)
		var kept, newest uint64
		for change := uint64(1); change <= changes; change++ {
			if c.Keeps(change) {
				kept++
				newest = change
			}
		}
		switch kept {
		case 0:
			kinds["nothing"] = true
		case newest:
			kinds["up to a moment"] = true
		default:
			kinds["scattered"] = true
		}
		lengths[c.Length(1, 150, 450, 100)] = true
		require.Contains(t, []int64{150, 450}, c.Length(1, 150, 450, 0), "seed %d: no write has made it longer", seed)
		require.Contains(t, []int64{150, 450}, c.Length(1, 450, 150, 100), "seed %d: it was truncated", seed)
	}
	require.Len(t, kinds, 3)
	require.Equal(t, map[int64]bool{150: true, 200: true, 300: true, 400: true, 450: true}, lengths)
}
