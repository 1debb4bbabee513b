// Package enginetest has the fixtures that the tests of the engine and of its parts share.
package enginetest

import (
	"errors"
	"os"
	"path"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
)

// PutFile writes a file, and makes its directory.
func PutFile(t *testing.T, fsys vfs.FS, name, text string) {
	t.Helper()
	require.NoError(t, fsys.MkdirAll(path.Dir(name), 0o755))
	edit(t, fsys, name, os.O_CREATE|os.O_TRUNC, writing(0, []byte(text)))
}

// Overwrite replaces bytes of a file, without a sync.
func Overwrite(t require.TestingT, fsys vfs.FS, name string, off int64, b []byte) {
	edit(t, fsys, name, 0, writing(off, b))
}

// Truncate sets the size of a file, without a sync.
func Truncate(t require.TestingT, fsys vfs.FS, name string, size int64) {
	edit(t, fsys, name, 0, func(f vfs.File) error { return f.Truncate(size) })
}

func edit(t require.TestingT, fsys vfs.FS, name string, flag int, change func(vfs.File) error) {
	f, err := fsys.OpenFile(name, os.O_RDWR|flag, 0o644)
	require.NoError(t, err)
	require.NoError(t, errors.Join(change(f), f.Close()))
}

func writing(off int64, b []byte) func(vfs.File) error {
	return func(f vfs.File) error {
		_, err := f.WriteAt(b, off)
		return err
	}
}

// List returns the entries of a directory.
func List(t require.TestingT, fsys vfs.FS, dir string) []os.DirEntry {
	entries, err := fsys.ReadDir(dir)
	require.NoError(t, err)
	return entries
}

// ReadWhole returns the content of a file.
func ReadWhole(t require.TestingT, fs vfs.FS, name string) []byte {
	b, err := vfs.ReadFile(fs, name)
	require.NoError(t, err)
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
