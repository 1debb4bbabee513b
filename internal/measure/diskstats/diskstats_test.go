package diskstats

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that counters are read from the line of their device, and that what the kernel does not count, or what is damaged, is
// unknown rather than zero.
func TestRead(t *testing.T) {
	const text = `   7       0 loop0 5 0 10 1 0 0 0 0 0 1 1 0 0 0 0 0 0
 254       0 vda 100 1 200 3 400 5 600 7 0 9 10 11 12 13 14 1500 16
   8      16 sda 1 2 3 4 5 6 7 8 9 10 11
 254       1 vda1 1 2 3 4 5 6 x 8 9 10 11
`
	proc := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(proc, "diskstats"), []byte(text), 0o600))
	for d, want := range map[Device]Counts{
		{254, 0}: {new(int64(200 * 512)), new(int64(600 * 512)), new(int64(400)), new(int64(1500)), 13 * 512},
		{254, 1}: {},
		{8, 16}:  {new(int64(3 * 512)), new(int64(7 * 512)), new(int64(5)), nil, 0},
		{9, 9}:   {},
		{}:       {},
	} {
		require.Equal(t, want, d.readFrom(proc), "%v", d)
	}
}
