//go:build linux

package drive

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a cut leaves in every sector what it held at the last flush or what was written to it last, that over many cuts
// both happen, and that nothing flushed is lost.
func TestImageKeepsWhatWasFlushed(t *testing.T) {
	const size, seed = 64 << 10, 7
	t.Logf("seed %d", seed)
	open := func(name string) *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), name))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, f.Close()) })
		return f
	}
	m, err := newImage(open("now"), open("old"), size, seed)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(seed, 1))
	written, flushed := make([]byte, size), make([]byte, size)
	kept, lost := 0, 0
	for range 500 {
		h := m.handle()
		for range rng.IntN(20) {
			first := rng.IntN(size / sectorBytes)
			b := bytes.Repeat([]byte{byte(1 + rng.IntN(255))}, min(1+rng.IntN(10), size/sectorBytes-first)*sectorBytes)
			require.NoError(t, h.write(b, int64(first*sectorBytes)))
			copy(written[first*sectorBytes:], b)
			if rng.IntN(10) == 0 {
				require.NoError(t, h.flush())
				copy(flushed, written)
			}
		}
		l, err := m.cut()
		require.NoError(t, err)
		require.LessOrEqual(t, l.Lost, l.Cached)
		require.ErrorIs(t, h.write(make([]byte, sectorBytes), 0), errCut)
		require.ErrorIs(t, h.flush(), errCut)
		_, err = h.read(make([]byte, sectorBytes), 0)
		require.ErrorIs(t, err, errCut)

		found := make([]byte, size)
		n, err := m.handle().read(found, 0)
		require.NoError(t, err)
		require.Equal(t, size, n)
		for at := 0; at < size; at += sectorBytes {
			is, was, wrote := found[at:at+sectorBytes], flushed[at:at+sectorBytes], written[at:at+sectorBytes]
			switch {
			case bytes.Equal(was, wrote):
				require.Equal(t, was, is, "sector at %d was flushed", at)
			case bytes.Equal(is, wrote):
				kept++
			default:
				require.Equal(t, was, is, "sector at %d holds neither its old contents nor the new ones", at)
				lost++
			}
		}
		copy(written, found)
		copy(flushed, found)
	}
	require.Positive(t, kept)
	require.Positive(t, lost)
}
