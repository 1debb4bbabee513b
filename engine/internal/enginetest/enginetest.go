// Package enginetest has the fixtures that the tests of the engine and of its parts share.
package enginetest

import (
	"errors"
	"io"
	"os"
	"path"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/vfs"
)

// PutFile writes a file, and makes its directory.
func PutFile(t *testing.T, fsys vfs.FS, name, text string) {
	t.Helper()
	require.NoError(t, fsys.MkdirAll(path.Dir(name), 0o755))
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte(text), 0)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// ReadWhole returns the content of a file.
func ReadWhole(t require.TestingT, fs vfs.FS, name string) []byte {
	f, err := fs.OpenFile(name, 0, 0)
	require.NoError(t, err)
	st, err := f.Stat()
	require.NoError(t, err)
	b := make([]byte, st.Size())
	if _, err := f.ReadAt(b, 0); !errors.Is(err, io.EOF) {
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
	return b
}

// ManyQueues returns the number that the benchmarks of many queues use: RMQ_BENCH_QUEUES, or 2,000.
// The engine is designed for 80,000 (10,000 topics of 8 queues). Each queue has a file, so that
// size takes minutes.
func ManyQueues(b *testing.B) int {
	b.Helper()
	text := os.Getenv("RMQ_BENCH_QUEUES")
	if text == "" {
		return 2_000
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 8 {
		b.Fatalf("RMQ_BENCH_QUEUES=%s: give a number of queues, 8 or more", text)
	}
	return n
}
