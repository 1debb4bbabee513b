package storetool

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/message"
)

// stored is a store whose records of 300 bytes go to three queues in turn, and the places of those records.
type stored struct {
	*vfstest.Heap
	at  []engine.Result
	end int64
}

func asBroker(fsys vfs.FS, dir string) engine.Options {
	o := small(fsys, dir)
	o.Replicas = engine.NoReplicas
	return o
}

func sendTo(t *testing.T, s *engine.Store, queue int32, checksum bool) engine.Result {
	t.Helper()
	host := netip.MustParseAddrPort("10.0.0.1:1")
	rec, err := message.AppendRecord(nil, &message.Message{
		Topic: "T", QueueID: queue, BornHost: host, StoreHost: host, Body: make([]byte, 180), CRCSlot: checksum,
		Properties: message.AppendProperty(message.Properties(nil), message.PropKeys, "k"),
	})
	require.NoError(t, err)
	res, err := s.Append(t.Context(), rec)
	require.NoError(t, err)
	return res
}

// scrubbed returns a closed store of 200 records, over which the scrubber has passed.
func scrubbed(t *testing.T, checksums bool) stored {
	t.Helper()
	x := stored{Heap: vfstest.NewHeap()}
	s := openEngine(t, asBroker(x.Heap, "store"))
	for i := range 200 {
		x.at = append(x.at, sendTo(t, s, int32(i%3), checksums))
	}
	x.end = s.Max()
	require.NoError(t, s.WaitDispatchedPos(t.Context(), x.end))
	require.NoError(t, s.Scrub(false))
	require.Eventually(t, func() bool { return s.ScrubStatus().Cycles > 0 }, time.Minute, time.Millisecond)
	require.NoError(t, s.Close())
	return x
}

// Proves that a repair loses exactly the records that corruption has touched, names them, and keeps the next offset of
// each queue and the end of the log. A second repair changes nothing.
func TestRepairLosesExactly(t *testing.T) {
	full, bare := scrubbed(t, true), scrubbed(t, false)
	size := full.at[1].Pos
	zeros := func(from, to int64) func(*testing.T, *vfstest.Heap) vfs.FS {
		return func(t *testing.T, h *vfstest.Heap) vfs.FS {
			name, off := logFile(from)
			require.NoError(t, writeInto(h, name, segBytes, off, make([]byte, to-from)))
			return h
		}
	}
	remove := func(pos int64) func(*testing.T, *vfstest.Heap) vfs.FS {
		return func(t *testing.T, h *vfstest.Heap) vfs.FS {
			name, _ := logFile(pos)
			require.NoError(t, h.Remove(name))
			return h
		}
	}
	noChecksum := func(t *testing.T, h *vfstest.Heap) vfs.FS {
		name, off := logFile(full.at[8].Pos)
		require.NoError(t, writeInto(h, name, segBytes, off-20, []byte("an\x01ordinary property\x02")[1:]))
		return h
	}
	last := full.at[199].Pos
	for name, c := range map[string]struct {
		x        stored
		harm     func(*testing.T, *vfstest.Heap) vfs.FS
		from, to int64 // the records that overlap it are lost
		fault    string
	}{
		"first record":   {full, zeros(0, 8), 0, 8, "zeros where"},
		"last record":    {full, zeros(last+60, last+70), last, last + 1, "reads only to"},
		"page":           {full, zeros(4096, 8192), 4096, 8192, "where good ones resume"},
		"end of segment": {full, zeros(segBytes-4096, segBytes), segBytes - 4096, segBytes, "where good ones resume"},
		"oldest segment": {full, remove(0), 0, segBytes, "retention has not removed"},
		"middle segment": {full, remove(segBytes), segBytes, 2 * segBytes, "are missing"},
		"newest segment": {full, remove(last), last - last%segBytes, full.end, "reads only to"},
		"lost checksum":  {full, noChecksum, 7 * size, 7*size + 1, "has lost its checksum"},
		"sum beside":     {bare, zeros(bare.at[7].Pos+48, bare.at[7].Pos+49), bare.at[7].Pos, bare.at[7].Pos + 1, "rmq/sums"},
		"bad sector": {full, func(_ *testing.T, h *vfstest.Heap) vfs.FS {
			return vfstest.NewFaulty(h, vfstest.Rule{
				Op: vfs.OpRead, Match: logDir + format.FileName(0), Err: vfs.ErrIO, Sector: true, Offset: 4096,
			})
		}, 4096, 8192, "the disk cannot read it"},
	} {
		t.Run(name, func(t *testing.T) {
			img := c.x.KillImage()
			want := contents(t, small(c.x.KillImage(), "store"))
			lost := map[string]bool{}
			for i, r := range c.x.at {
				if r.Pos < c.to && r.Pos+c.x.at[1].Pos > c.from {
					lost[fmt.Sprintf("T/%d@%d", i%3, r.QueueOffset)] = true
				}
			}
			maps.DeleteFunc(want, func(k, _ string) bool { return lost[k] })

			o := Options{FS: c.harm(t, img), Dir: "store"}
			require.Contains(t, faults(verify(t, o)), c.fault)
			rep := mustRepair(t, o, RepairOptions{To: "copy"})
			require.Empty(t, faults(rep.Verified))
			named := map[string]bool{}
			for _, m := range rep.LostMessages {
				for n := m.MinOffset; n <= m.MaxOffset; n++ {
					named[fmt.Sprintf("%s/%d@%d", m.Topic, m.Queue, n)] = true
				}
			}
			require.Equal(t, lost, named)

			again := mustRepair(t, Options{FS: img, Dir: "copy"}, RepairOptions{InPlace: true})
			require.Empty(t, again.Filled)
			require.Empty(t, again.LostMessages)
			require.Equal(t, lines(rep.Verified), lines(again.Verified))
			require.Equal(t, want, contents(t, asBroker(img, "copy")))

			s := openEngine(t, asBroker(img, "copy"))
			require.Equal(t, c.x.end, s.Max())
			for i := 197; i < 200; i++ {
				require.Equal(t, c.x.at[i].QueueOffset+1, sendTo(t, s, int32(i%3), true).QueueOffset)
			}
			require.NoError(t, s.Close())
			require.Empty(t, faults(verify(t, Options{FS: img, Dir: "copy"})))
		})
	}
}

// Proves that a lost end of the log is seen after a kill, although the state does not cover it yet.
func TestLostEndAfterKill(t *testing.T) {
	h := vfstest.NewHeap()
	s := openEngine(t, asBroker(h, "store"))
	sendTo(t, s, 0, true)
	last := sendTo(t, s, 0, true)
	var img *vfstest.Heap
	require.Eventually(t, func() bool {
		img = h.KillImage()
		killed, err := Open(Options{FS: img, Dir: "store"})
		return err == nil && killed.acked == s.Max()
	}, time.Minute, time.Millisecond)
	require.NoError(t, s.Close())

	// Only the corrupt bytes name the record: no queue on the disk has it.
	o := Options{FS: img, Dir: "store"}
	name, off := logFile(last.Pos)
	patch(t, img, name, off+100, add(1))
	require.Contains(t, faults(verify(t, o)), "but reads only to")
	rep := mustRepair(t, o, RepairOptions{})
	require.Equal(t, []LostMessages{{"T", 0, 1, 1}}, rep.LostMessages)
	require.Empty(t, faults(rep.Verified))
}

// Proves that a sound record between two lost ones of its queue stays in the rebuilt queue.
func TestRecordBetweenLosses(t *testing.T) {
	x := scrubbed(t, false)
	for _, i := range []int{30, 36} {
		name, off := logFile(x.at[i].Pos)
		patch(t, x, name, off+100, add(1))
	}
	mustRepair(t, Options{FS: x, Dir: "store"}, RepairOptions{InPlace: true})
	require.Len(t, contents(t, small(x, "store")), 198)
}

// Proves that the fillers which the engine writes are notes, and that neither they nor the originals are replayed.
func TestVerifyAfterHealing(t *testing.T) {
	x := scrubbed(t, true)
	name, off := logFile(x.at[7].Pos)
	patch(t, x, name, off+100, add(1))
	s := openEngine(t, asBroker(x, "store"))
	require.NoError(t, s.Repair(t.Context(), x.at[7].Pos, 1))
	require.NoError(t, s.Close())

	o := Options{FS: x, Dir: "store"}
	r := verify(t, o)
	require.Empty(t, faults(r))
	require.Regexp(t, `(?s)note  lost .*fillers replace.*T/1: entry 2 stands for a lost message`, lines(r))

	whole := mustOpen(t, o)
	cuts, err := OpenCuts(o)
	require.NoError(t, err)
	require.True(t, cuts[0].corrupt)
	n := 0
	for _, s := range append(cuts, whole) {
		require.NoError(t, s.Records(context.Background(), func(*message.Record) error { n++; return nil }))
	}
	require.Equal(t, 199, n)
}

// Proves that verify notices corruption of the checksums beside the index, and a journal of an earlier day.
func TestVerifySideFiles(t *testing.T) {
	x := scrubbed(t, true)
	o := Options{FS: x, Dir: "store"}
	require.Empty(t, lines(verify(t, o)))
	old := enginetest.ReadWhole(t, x, "store/rmq/queues.journal")
	s := openEngine(t, asBroker(x, "store"))
	sendTo(t, s, 0, true)
	require.NoError(t, s.Close())

	require.NoError(t, vfs.ReplaceFile(x, "store/rmq/queues.journal", old))
	patch(t, x, allFiles(x, "store/rmq/index.sums")[0], 30, add(1))
	require.Regexp(t, `(?s)queues.journal: it ends with commit.*index.sums/\d+: its checksum`, faults(verify(t, o)))
}
