package tier

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/objectstore"
)

// Proves that a repair with an old manifest does without the objects that have expired since, and waits for those that
// are missing without such evidence.
func TestRepairWithOldManifest(t *testing.T) {
	for _, lost := range []string{dataDir + "366d/", headsDir} {
		t.Run(lost, func(t *testing.T) { testRepairWithOldManifest(t, lost) })
	}
}

func testRepairWithOldManifest(t *testing.T, lost string) {
	w := newWorld(t)
	w.rules.Store("Year", 365*day)
	w.rules.Store("Month", 30*day)
	n := w.start(vfstest.NewHeap())
	n.send("Year", 0, 1, 100)
	n.send("Month", 0, 1, 100)
	n.settle()
	old := n.Manifest()
	w.pass(31 * day)
	n.age("the month has expired", func() bool { return len(w.keys(dataDir+"30d/")) == 0 })
	n.stop()

	read := func() ([]byte, error) {
		replica := New(n.o)
		tasks := run.New(t.Context(), "replica")
		defer func() { require.NoError(t, tasks.Wait()) }()
		replica.Presume(old, tasks)
		return replica.ReadAt(t.Context(), 0, int(old.End))
	}
	log, err := read()
	require.NoError(t, err)
	require.Contains(t, string(log), "Year")
	require.NotContains(t, string(log), "Month")

	w.remove(lost)
	_, err = read()
	require.ErrorIs(t, err, objectstore.ErrNotFound)
}
