package engine

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
)

// Proves that a slave follows an Apache master which has deleted a topic and begins its queue again at offset 0: while
// it runs, after a kill, and after a stop.
func TestQueueBeginsAgain(t *testing.T) {
	disk := vfstest.NewHeap()
	s := open(t, small(disk, "/s"))
	stream := func(body string, n int64) {
		for offset := range n {
			pos := s.Appended()
			require.NoError(t, s.WriteRaw(t.Context(), pos, stamped(record("T", 0, []byte(body), "k"), offset, pos)))
		}
		require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Appended()))
	}
	requireNew := func(s *Store) {
		r := mustGet(t, s, "T", 0, 0, 100)
		defer r.Release()
		var got []string
		r.Each(func(rec []byte) {
			m := mustParse(t, rec)
			got = append(got, fmt.Sprint(m.QueueOffset, string(m.Body)))
		})
		require.Equal(t, []string{"0new", "1new"}, got)
	}

	stream("old", 25)
	require.NoError(t, s.Close())
	s = open(t, small(disk, "/s"))
	stream("new", 2)
	requireNew(s)
	killed := disk.KillImage()
	require.NoError(t, s.Close())

	for _, disk := range []*vfstest.Heap{killed, disk} {
		s := open(t, small(disk, "/s"))
		requireNew(s)
		res := mustAppend(t, s, record("T", 0, nil, "k"))
		require.EqualValues(t, 2, res.QueueOffset)
		require.NoError(t, s.Close())
	}
}
