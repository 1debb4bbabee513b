package engine

import (
	"path"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// readOn reads a queue as a consumer does that passes over what cannot be read, and returns the offsets that it got and the
// ranges that it did not.
func readOn(t *testing.T, s *Store, topic string) (got []int64, lost [][2]int64) {
	t.Helper()
	_, high, _ := s.QueueRange(topic, 0)
	for offset := int64(0); offset < high; {
		r, err := s.Get(topic, 0, offset, 8, 1<<20)
		for i := range int64(r.Count()) {
			got = append(got, offset+i)
		}
		offset = r.NextOffset
		r.Release()
		if err != nil {
			var u *UnreadableError
			require.ErrorAs(t, err, &u)
			require.True(t, IsDamage(err))
			require.Equal(t, offset, u.Offset)
			lost = append(lost, [2]int64{u.Offset, u.Next})
			offset = u.Next
		}
	}
	return got, lost
}

// TestReadsGoOnAfterDamage proves that a reader gets every message but the damaged ones, learns of each run of damage once,
// and that a bad sector is damage of the records in it while a disk that reads nothing is not.
func TestReadsGoOnAfterDamage(t *testing.T) {
	heap := vfstest.NewHeap()
	faulty := vfstest.NewFaulty(heap)
	o := small(faulty, "/s")
	s := open(t, o)
	var places []Result
	for range 20 {
		res := mustAppend(t, s, record("T", 0, make([]byte, 100), "k"))
		places = append(places, res)
	}
	s = reopen(t, s, o)
	defer s.Close()
	log := path.Join("/s/commitlog", format.FileName(0))

	faulty.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*/commitlog/*", Nth: 1, Onward: true, Err: syscall.EIO})
	_, err := s.Get("T", 0, 0, 8, 1<<20)
	require.ErrorIs(t, err, syscall.EIO)
	var u *UnreadableError
	require.NotErrorAs(t, err, &u)
	faulty.Clear()

	faulty.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*/commitlog/*", Nth: 1, Err: syscall.EIO})
	got, lost := readOn(t, s, "T")
	require.Len(t, got, 20, "the first record alone reads")
	require.Empty(t, lost)

	for _, at := range []int{0, 5, 6, 7, 19} {
		enginetest.Overwrite(t, heap, log, places[at].Pos+92, []byte{0xFF})
	}
	got, lost = readOn(t, s, "T")
	require.Equal(t, []int64{1, 2, 3, 4, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18}, got)
	require.Equal(t, [][2]int64{{0, 1}, {5, 8}, {19, 20}}, lost)
}

// TestShortQueueFile proves that a store whose queue journal is lost rebuilds its queues when one of their files is damaged as
// well: the log has everything.
func TestShortQueueFile(t *testing.T) {
	fs := vfstest.NewHeap()
	o := small(fs, "/s")
	s := open(t, o)
	all := fill(t, s, 1, 200)
	require.NoError(t, s.Close())
	enginetest.Truncate(t, fs, "/s/consumequeue/Topic1/0/"+format.FileName(0), 100)
	require.NoError(t, fs.Remove("/s/rmq/queues.journal"))
	s = open(t, o)
	defer s.Close()
	require.True(t, s.Recovery().QueuesRebuilt)
	check(t, s, all)
}

// Proves that a corrupt checkpoint, which looks like the work of another broker, does not let a corrupt queue stop the start.
func TestCorruptCheckpointAndQueue(t *testing.T) {
	queueFile := "/s/consumequeue/Topic1/0/" + format.FileName(0)
	for name, corrupt := range map[string]func(*testing.T, *vfstest.Faulty){
		"short": func(t *testing.T, fs *vfstest.Faulty) { enginetest.Truncate(t, fs, queueFile, 12) },
		"unreadable, beside a short index": func(t *testing.T, fs *vfstest.Faulty) {
			indexes, err := fs.ReadDir("/s/index")
			require.NoError(t, err)
			enginetest.Truncate(t, fs, "/s/index/"+indexes[0].Name(), 11)
			fs.Add(vfstest.Rule{Op: vfs.OpRead, Match: queueFile, Nth: 1, Err: syscall.EIO})
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfstest.NewFaulty(vfstest.NewHeap())
			o := small(fs, "/s")
			s := open(t, o)
			all := fill(t, s, 1, 50)
			require.NoError(t, s.Close())
			enginetest.Overwrite(t, fs, "/s/checkpoint", 11, []byte{0xFF})
			corrupt(t, fs)

			s = open(t, o)
			defer s.Close()
			require.True(t, s.Recovery().Adopted)
			check(t, s, all)
		})
	}
}
