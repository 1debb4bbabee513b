package queue

import (
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// manyTopics is a table that counts as large, with three entries in the files of each of the topics T0 to T3.
type manyTopics struct {
	*Table
	t    *testing.T
	heap *vfstest.Heap
	pos  int64
}

func newManyTopics(t *testing.T) *manyTopics {
	m := &manyTopics{t: t, heap: vfstest.NewHeap()}
	require.NoError(t, m.heap.MkdirAll(testQueueDir, 0o755))
	require.NoError(t, m.heap.MkdirAll(testJournalDir, 0o755))
	m.open()
	for i := range 12 {
		m.send(fmt.Sprint("T", i%4))
	}
	require.NoError(t, m.FlushClassic(t.Context()))
	return m
}

// open loads the table as after a kill.
func (m *manyTopics) open() {
	if m.Table != nil {
		require.NoError(m.t, m.Close())
	}
	m.Table = NewTable(Options{
		FS: m.heap, Dir: testQueueDir, JournalDir: testJournalDir, FileBytes: 2 * format.CQEntryBytes, DirectEntries: 1, LargeQueues: 2,
	})
	require.NoError(m.t, m.Load(m.t.Context()))
	require.NoError(m.t, m.RestoreOffsets(0))
}

func (m *manyTopics) send(topic string) {
	q := m.Get([]byte(topic), 0)
	require.NoError(m.t, q.put(q.Max(), m.pos, 100, 0))
	m.pos += 100
}

func (m *manyTopics) topicsOnDisk() (names []string) {
	entries, err := m.heap.ReadDir(testQueueDir)
	require.NoError(m.t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// Proves that a large table removes the files of deleted topics later, whatever comes between, and that their queues stay empty.
func TestDeletedTopicsGoLater(t *testing.T) {
	for name, later := range map[string]func(m *manyTopics) error{
		"keeper":     func(m *manyTopics) error { return m.Sweep(time.Hour) },
		"clean stop": func(m *manyTopics) error { return m.FlushClassic(m.t.Context()) },
		"kill": func(m *manyTopics) error {
			m.open()
			return m.Sweep(time.Hour)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newManyTopics(t)
			require.NoError(t, m.Remove("T1", "T2", "unknown"))
			require.Len(t, m.topicsOnDisk(), 4)
			require.NoError(t, later(m))
			require.Equal(t, []string{"T0", "T3"}, m.topicsOnDisk())
			require.NoError(t, m.Checkpoint(t.Context()))
			offsets, err := LoadQueueOffsets(m.heap, "store")
			require.NoError(t, err)
			require.ElementsMatch(t, []QueueOffset{{"T1", 0, 3}, {"T2", 0, 3}}, offsets)
			m.open()
			q := m.Lookup("T1", 0)
			require.Equal(t, [2]int64{3, 3}, [2]int64{q.Min(), q.Max()})
		})
	}
}

// Proves that a topic which comes back before its old files have gone keeps its new ones, and none of the old.
func TestTopicComesBackBeforeTheSweep(t *testing.T) {
	m := newManyTopics(t)
	require.NoError(t, m.Remove("T1"))
	pos := m.pos
	m.send("T1")
	require.NoError(t, m.Checkpoint(t.Context()))
	require.NoError(t, m.Sweep(time.Hour))
	m.open()
	q := m.Lookup("T1", 0)
	var e [1]format.CQEntry
	_, err := q.Read(3, e[:])
	require.NoError(t, err)
	require.Equal(t, pos, e[0].Offset)
	_, err = m.heap.Stat(m.filePath(q, 0))
	require.ErrorIs(t, err, fs.ErrNotExist)
}
