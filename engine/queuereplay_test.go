package engine

import (
	"context"
	"encoding/binary"
	"fmt"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// TestQueueOffsetDamage proves that a recovery keeps the whole log whatever queue offset one record claims, and that all other
// records are found by their own: the checksum of a record does not cover its head. What was made from the log is there, old, or
// gone.
func TestQueueOffsetDamage(t *testing.T) {
	const records = 8
	for _, claim := range []int64{-1 << 63, -5, 0, 1, 5, 6, 8, 9, 100, 1 << 21, 1 << 50, 1<<63 - 1} {
		for _, at := range []int{0, 1, 4, 7} {
			for _, state := range []string{"as it was", "no checkpoint", "no journal", "log alone"} {
				t.Run(fmt.Sprintf("record %d claims %d, %s", at, claim, state), func(t *testing.T) {
					heap := vfstest.NewHeap()
					o := small(heap, "/s")
					s := open(t, o)
					var places []Result
					for i := range records {
						res := mustAppend(t, s, record("T", 0, []byte("body"), fmt.Sprint(i)))
						places = append(places, res)
						if i == 2 && state != "no checkpoint" {
							require.NoError(t, s.WaitDispatchedPos(context.Background(), s.Visible()))
							require.NoError(t, s.Checkpoint(context.Background()))
						}
					}
					img := heap.KillImage()
					require.NoError(t, s.Close())
					switch state {
					case "no journal":
						require.NoError(t, img.Remove("/s/rmq/queues.journal"))
					case "log alone":
						for _, dir := range []string{"rmq", "consumequeue", "index"} {
							require.NoError(t, img.RemoveAll(path.Join("/s", dir)))
						}
					}
					var b [8]byte
					binary.BigEndian.PutUint64(b[:], uint64(claim))
					enginetest.Overwrite(t, img, path.Join("/s/commitlog", format.FileName(0)), places[at].Pos+20, b[:])

					o.FS = img
					s = open(t, o)
					defer s.Close()
					require.Equal(t, places[records-1].Pos+int64(places[records-1].Size), s.Recovery().End)
					for i, p := range places {
						if i == at && claim != int64(at) {
							continue
						}
						r := mustGet(t, s, "T", 0, p.QueueOffset, 1)
						require.Equal(t, ReadFound, r.Status, "record %d", i)
						require.Equal(t, p.Pos, r.LastPos, "record %d", i)
						r.Release()
					}
					res := mustAppend(t, s, record("T", 0, []byte("next"), "next"))
					require.GreaterOrEqual(t, res.QueueOffset, places[records-2].QueueOffset+1, "an offset is given out again")
				})
			}
		}
	}
}
