//go:build unix

package vfs

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Proves that Close frees a directory while a forked child still has the descriptor.
func TestUnlockBesideFork(t *testing.T) {
	dir := t.TempDir()
	first, err := OS.Lock(dir)
	require.NoError(t, err)
	lock, ok := first.(*osLock)
	require.True(t, ok)
	inherited, err := unix.Dup(lock.fd)
	require.NoError(t, err)
	defer unix.Close(inherited)

	require.NoError(t, first.Close())
	second, err := OS.Lock(dir)
	require.NoError(t, err)
	require.NoError(t, second.Close())
}
