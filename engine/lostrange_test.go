package engine

import (
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/message"
)

// metered is a disk that counts the bytes read from the log.
type metered struct {
	vfs.FS
	bytes atomic.Int64
}

type meteredFile struct {
	vfs.File
	drive *metered
}

func (m *metered) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := m.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.Contains(name, "/commitlog/") {
		return f, err
	}
	return meteredFile{f, m}, nil
}

func (f meteredFile) ReadAt(b []byte, off int64) (int, error) {
	f.drive.bytes.Add(int64(len(b)))
	return f.File.ReadAt(b, off)
}

// Proves that each kind of reader passes a lost range at the cost of reading it a few times, also after a restart, and
// that a consumer needs one step. The range is a blank in one segment, and fillers in the next.
func TestLostRangeIsPassedInOneStep(t *testing.T) {
	const segment, first, next = 512 << 10, 20, 800
	drive := &metered{FS: vfstest.NewHeap()}
	o, _ := healing(drive)
	o.SegmentBytes = segment
	o.QueueFileBytes = 20_000
	o.IndexDisabled = true
	o.Read = ReadPread
	s := open(t, o)
	var all []Result
	for range 1000 {
		all = append(all, mustAppend(t, s, record("T", 0, make([]byte, 1000), "k")))
	}
	s = reopen(t, s, o)
	enginetest.Truncate(t, drive, "/s/commitlog/"+format.FileName(0), all[first].Pos)
	enginetest.Overwrite(t, drive, "/s/commitlog/"+format.FileName(segment), 0, make([]byte, all[next].Pos-segment))
	require.NoError(t, s.Repair(t.Context(), all[first].Pos, 1))

	for name, read := range map[string]func(){
		"consumer": func() {
			got, lost := readOn(t, s, "T")
			require.Equal(t, [][2]int64{{first, next}}, lost)
			require.Len(t, got, len(all)-(next-first))
		},
		"single offsets, backwards": func() {
			for offset := int64(next - 1); offset >= first; offset-- {
				_, err := s.StoreTime("T", 0, offset)
				require.ErrorAs(t, err, new(*UnreadableError))
			}
		},
		"positions": func() {
			for i, res := range all {
				r, err := s.Lookup(res.Pos)
				r.Release()
				require.Equal(t, first <= i && i < next, err != nil, "message %d: %v", i, err)
			}
		},
		"time": func() {
			offset, err := s.OffsetByTime("T", 0, 0, LowerBound)
			require.NoError(t, err)
			require.Zero(t, offset)
		},
		"replica": func() {
			for pos := int64(0); pos < segment; pos += 4096 {
				r, err := s.ReadVerified(t.Context(), pos, 4096, UptoVisible)
				require.NoError(t, err)
				r.Release()
			}
		},
	} {
		s = reopen(t, s, o)
		drive.bytes.Store(0)
		read()
		require.Less(t, drive.bytes.Load(), 8*s.Max(), name)
	}
	require.NoError(t, s.Close())
}

// Proves that a body which looks like a blank does not make consumers skip the rest of its segment.
func TestBlankInBodyHidesNoMessage(t *testing.T) {
	heap := vfstest.NewHeap()
	o, _ := healing(heap)
	s := open(t, o)
	const blankPos, bodyPos = 3000, 88
	body := make([]byte, 4090)
	message.PutBlank(body[blankPos-bodyPos:], int32(o.SegmentBytes-blankPos))
	mustAppend(t, s, record("T", 0, body, "k"))
	var all []Result
	for range 30 {
		all = append(all, mustAppend(t, s, record("T", 0, make([]byte, 500), "k")))
	}
	s = reopen(t, s, o)
	defer s.Close()
	flipBit(t, heap, all[0].Pos+100)
	flipBit(t, heap, all[1].Pos+100)
	_, lost := readOn(t, s, "T")
	require.Equal(t, [][2]int64{{1, 3}}, lost)
}

// Proves that a range which was lost counts no longer once a record in it is restored.
func TestRestoredRecordEndsLostRange(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		from, back, to := sm.records[2], sm.records[6], sm.records[9]
		putLog(t, sm.stopped, from.Pos, make([]byte, to.Pos-from.Pos))
		o, _ := healing(sm.stopped)
		s := open(t, o)
		_, lost := readOn(t, s, "T")
		require.Equal(t, [][2]int64{{2, 9}}, lost)

		b := logBytes(t, sm.killed, from.Pos, to.Pos-from.Pos)
		require.NoError(t, message.PutFillers(b[:back.Pos-from.Pos], from.Pos, 0))
		require.NoError(t, s.Mend(from.Pos, b))
		_, lost = readOn(t, s, "T")
		require.Equal(t, [][2]int64{{2, 6}}, lost)
		require.NoError(t, s.Close())
	})
}
