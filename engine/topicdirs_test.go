package engine

import (
	"fmt"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/vfs"
	"rmq/internal/vfs/vfstest"
)

// foldingFS ignores the case of names and keeps it, as macOS and Windows do. Like Windows it makes no name with |.
type foldingFS struct{ vfs.FS }

// find returns name with the case of the entries that exist.
func (f foldingFS) find(name string) string {
	at := "/"
	for part := range strings.SplitSeq(name, "/") {
		entries, _ := f.FS.ReadDir(at)
		for _, e := range entries {
			if strings.EqualFold(e.Name(), part) {
				part = e.Name()
			}
		}
		at = path.Join(at, part)
	}
	return at
}

func (f foldingFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	return f.FS.OpenFile(f.find(name), flag, perm)
}
func (f foldingFS) Stat(name string) (os.FileInfo, error)      { return f.FS.Stat(f.find(name)) }
func (f foldingFS) ReadDir(name string) ([]os.DirEntry, error) { return f.FS.ReadDir(f.find(name)) }
func (f foldingFS) Remove(name string) error                   { return f.FS.Remove(f.find(name)) }
func (f foldingFS) RemoveAll(name string) error                { return f.FS.RemoveAll(f.find(name)) }
func (f foldingFS) SyncDir(name string) error                  { return f.FS.SyncDir(f.find(name)) }

func (f foldingFS) MkdirAll(name string, perm os.FileMode) error {
	if strings.Contains(name, "|") {
		return &os.PathError{Op: "mkdir", Path: name, Err: syscall.EINVAL}
	}
	return f.FS.MkdirAll(f.find(name), perm)
}

// Proves that topics whose names such a file system confuses or rejects keep their own messages: through restarts, without
// the journal, and when the store moves to a file system that takes every name.
func TestTopicsOnFoldingFileSystem(t *testing.T) {
	heap := vfstest.NewHeap()
	o := small(foldingFS{heap}, "/s")
	o.Retention.Disabled = true
	var all []sent
	use := func(topics ...string) *Store {
		s := open(t, o)
		for range 30 {
			for _, topic := range topics {
				m := sent{topic: topic, key: fmt.Sprint("k", len(all)), body: fmt.Append(nil, topic, len(all))}
				m.res = mustAppend(t, s, record(m.topic, m.queue, m.body, m.key))
				all = append(all, m)
			}
		}
		check(t, s, all)
		require.NoError(t, s.Close())
		return s
	}

	use("orders", "Orders", "a|b")
	use("ORDERS", "Orders", "a|b", "A|b")
	require.False(t, use().report.QueuesRebuilt)
	dirs := enginetest.List(t, heap, "/s/consumequeue")
	require.Len(t, dirs, 5)

	require.NoError(t, heap.RemoveAll("/s/rmq"))
	use("Orders", "A|b")
	o.FS = heap
	use("Orders", "A|b")
}
