package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/enginetest"
	"rmq/engine/internal/repair"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/base/virtualtime"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/format"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// bubble runs a test with a virtual clock.
var bubble = virtualtime.Test

// withSample runs f in a bubble, on a sample whose records have checksums.
func withSample(t *testing.T, f func(*testing.T, *sample)) {
	bubble(t, func(t *testing.T) { f(t, newSample(t, 'a', true)) })
}

// heapReplica is the directory of another node.
type heapReplica struct {
	heap  *vfstest.Heap
	away  atomic.Bool
	reads atomic.Int64
}

func (r *heapReplica) Name() string { return "other" }

func (r *heapReplica) ReadAt(_ context.Context, pos int64, n int) ([]byte, error) {
	r.reads.Add(1)
	if r.away.Load() {
		return nil, errors.New("connection refused")
	}
	return ReadSegments(small(r.heap, "/s"), pos, n)
}

// healing returns the options of a store that heals from the replicas, and its log.
func healing(fsys vfs.FS, replicas ...Replica) (Options, *labtest.Text) {
	o := small(fsys, "/s")
	text := &labtest.Text{}
	o.Logger = slog.New(slog.NewTextHandler(text, nil))
	o.Retention.Disabled = true
	o.Replicas = func() []Replica { return replicas }
	return o, text
}

// sample is a log of several segments, as a kill and as a clean stop leave it.
type sample struct {
	killed, stopped *vfstest.Heap
	records         []Result
	end             int64
}

// newSample writes records whose bodies begin with mark. It runs in a synctest bubble.
func newSample(t *testing.T, mark byte, checksums bool) *sample {
	heap := vfstest.NewHeap()
	o, _ := healing(heap)
	o.CheckpointBytes = 1 << 30
	s := open(t, o)
	sm := &sample{}
	for i := range 150 {
		if i == 90 {
			require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Written()))
			require.NoError(t, s.Checkpoint(t.Context()))
		}
		rec, err := message.AppendRecord(nil, &message.Message{
			Topic: "T", BornHost: bornHost, StoreHost: storeHost, CRCSlot: checksums,
			Body:       bytes.Repeat([]byte{mark, byte(i + 1)}, 20+i*37%300),
			Properties: message.AppendProperty(message.Properties(nil), "note", strings.Repeat("n", 80)),
		})
		require.NoError(t, err)
		res := mustAppend(t, s, rec)
		sm.records = append(sm.records, res)
	}
	time.Sleep(2 * ackedEvery) // virtual, and too short for the flusher
	synctest.Wait()
	sm.end = s.Written()
	sm.killed = heap.KillImage()
	require.NoError(t, s.Close())
	sm.stopped = heap.KillImage()
	return sm
}

func segmentName(pos int64) string {
	return path.Join("/s/commitlog", format.FileName(pos-pos%(16<<10)))
}

// logBytes returns n bytes of the log in a heap.
func logBytes(t *testing.T, heap vfs.FS, pos int64, n int64) []byte {
	b, err := ReadSegments(small(heap, "/s"), pos, int(n))
	require.NoError(t, err)
	return b
}

// putLog overwrites bytes of the log in a heap.
func putLog(t *testing.T, heap vfs.FS, pos int64, b []byte) {
	enginetest.Overwrite(t, heap, segmentName(pos), pos%(16<<10), b)
}

func flipBit(t *testing.T, heap vfs.FS, pos int64) {
	putLog(t, heap, pos, []byte{logBytes(t, heap, pos, 1)[0] ^ 1<<(pos%8)})
}

// corruptions are the ways in which a disk can fail at a position of the log.
var corruptions = map[string]func(t *testing.T, heap vfs.FS, pos int64){
	"bit": flipBit,
	"zeroed page": func(t *testing.T, heap vfs.FS, pos int64) {
		putLog(t, heap, pos-pos%disk.PageBytes, disk.ZeroPage[:])
	},
	"other page": func(t *testing.T, heap vfs.FS, pos int64) {
		pos -= pos % disk.PageBytes
		putLog(t, heap, pos, logBytes(t, heap, (pos+5*disk.PageBytes)%(12*disk.PageBytes), disk.PageBytes))
	},
	"truncation": func(t *testing.T, heap vfs.FS, pos int64) {
		require.NoError(t, repair.SetLength(heap, segmentName(pos), pos%(16<<10)))
	},
	"deletion": func(t *testing.T, heap vfs.FS, pos int64) {
		require.NoError(t, heap.Remove(segmentName(pos)))
	},
}

// scanAll returns the positions of the records that a scan finds.
func scanAll(t *testing.T, s *Store) map[int64]bool {
	found := map[int64]bool{}
	_, err := s.Scan(t.Context(), s.Min(), func(pos int64, _ *message.Record) bool {
		found[pos] = true
		return true
	})
	require.NoError(t, err)
	return found
}

// scrubbed runs one cycle and returns it.
func scrubbed(t *testing.T, s *Store) ScrubCycle {
	before := s.ScrubStatus().Cycles
	require.NoError(t, s.Scrub(false))
	for range 1000 {
		if st := s.ScrubStatus(); st.Cycles > before {
			return st.Last
		}
		time.Sleep(10 * time.Millisecond) // virtual
	}
	t.Fatal("the scrubber does not finish")
	return ScrubCycle{}
}

// Whatever a disk does to a segment of a stopped or killed store: with a replica the log becomes the same again, or its
// end is truncated and reported. Without one, exactly the records that were hit are lost and named, or the start is
// refused.
func TestCorruptLog(t *testing.T) {
	seed := labtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	withSample(t, func(t *testing.T, sm *sample) {
		for range 4 {
			for _, kind := range []string{"bit", "zeroed page", "other page", "truncation", "deletion"} {
				for mode := range 4 {
					r := sm.records[min(rng.IntN(len(sm.records)+20), len(sm.records)-1)]
					corruptLog(t, sm, kind, r.Pos+rng.Int64N(int64(r.Size)), mode&1 > 0, mode&2 > 0)
				}
			}
		}
	})
}

func corruptLog(t *testing.T, sm *sample, kind string, pos int64, killed, replicated bool) {
	heap := sm.stopped.KillImage()
	if killed {
		heap = sm.killed.KillImage()
	}
	corruptions[kind](t, heap, pos)
	sound, broken := logBytes(t, sm.stopped, 0, sm.end), logBytes(t, heap, 0, sm.end)
	var replicas []Replica
	if replicated {
		replicas = append(replicas, &heapReplica{heap: sm.stopped})
	}
	o, text := healing(heap, replicas...)
	var dropped *Dropped
	o.Dropping = func(d Dropped) error {
		dropped = &d
		return nil
	}
	what := func() string {
		return fmt.Sprintf("%s at %d of %d, killed %v, replicated %v:\n%s", kind, pos, sm.end, killed, replicated, text)
	}

	s, err := Open(t.Context(), o)
	if err != nil && !replicated {
		require.ErrorContains(t, err, "mqadmin store repair", what())
		return
	}
	require.NoError(t, err, what())
	defer func() {
		require.NoError(t, s.Close(), what())
	}()
	found := scanAll(t, s)
	require.True(t, s.Written() == sm.end || dropped != nil, what())

	lost := false
	healed := logBytes(t, heap, 0, sm.end)
	for _, r := range sm.records {
		hit := !bytes.Equal(sound[r.Pos:][:r.Size], broken[r.Pos:][:r.Size])
		mayLack := hit && (!replicated || dropped != nil && r.Pos >= dropped.From)
		if !found[r.Pos] && !mayLack {
			t.Fatalf("the record at %d is missing after %s", r.Pos, what())
		}
		lost = lost || !found[r.Pos]
		if found[r.Pos] && !bytes.Equal(sound[r.Pos:][:r.Size], healed[r.Pos:][:r.Size]) {
			t.Fatalf("the record at %d is corrupt after %s", r.Pos, what())
		}
	}
	if replicated {
		require.Zero(t, s.Stats().Losses, what())
	} else if lost {
		require.Contains(t, text.String(), "are lost", what())
	}
}

// A record is not given up while a replica that may have it is away: readers wait, and so does a start that would
// have to truncate sound records. Only the operator ends the wait.
func TestRepairWaitsForReplica(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		old, other, recent := sm.records[10], sm.records[50], sm.records[120]
		heap := sm.killed.KillImage()
		for _, r := range []Result{old, other, recent} {
			flipBit(t, heap, r.Pos+50)
		}
		replica := &heapReplica{heap: sm.stopped}
		replica.away.Store(true)
		time.AfterFunc(time.Minute, func() { replica.away.Store(false) })
		began := time.Now()
		o, _ := healing(heap, replica)
		s := open(t, o)
		require.GreaterOrEqual(t, time.Since(began), time.Minute)
		require.Equal(t, sm.end, s.Written())

		replica.away.Store(true)
		require.ErrorIs(t, s.Repair(t.Context(), old.Pos, 1), ErrRepairing)
		c, waits := s.Unrepaired()
		require.True(t, waits)
		require.Equal(t, old.Pos, c.Pos)
		replica.away.Store(false)
		time.Sleep(time.Second)
		_, waits = s.Unrepaired()
		require.False(t, waits, "the repair goes on by itself")

		replica.away.Store(true)
		require.ErrorIs(t, s.Repair(t.Context(), other.Pos, 1), ErrRepairing)
		require.NoError(t, s.AcceptLoss(t.Context()))
		found := scanAll(t, s)
		require.Len(t, found, len(sm.records)-1)
		require.False(t, found[other.Pos])
		require.NoError(t, s.Close())
	})
}

// Copies that are corrupt in the same record, at different places, give a sound one. A log of another history, whose
// records have the same positions and sizes, gives nothing.
func TestRepairChoosesCopies(t *testing.T) {
	bubble(t, func(t *testing.T) {
		sm, stranger := newSample(t, 'a', true), newSample(t, 'b', true)
		r := sm.records[30]
		heap, second := sm.stopped.KillImage(), sm.stopped.KillImage()
		flipBit(t, heap, r.Pos+3)
		flipBit(t, second, r.Pos+int64(r.Size)-30)
		o, _ := healing(heap, &heapReplica{heap: stranger.stopped}, &heapReplica{heap: second})
		s := open(t, o)
		require.Len(t, scanAll(t, s), len(sm.records))
		require.Equal(t, logBytes(t, sm.stopped, 0, sm.end), logBytes(t, heap, 0, sm.end))
		require.NoError(t, s.Close())

		putLog(t, heap, r.Pos, make([]byte, r.Size))
		o, text := healing(heap, &heapReplica{heap: stranger.stopped})
		s = open(t, o)
		require.False(t, scanAll(t, s)[r.Pos])
		require.Contains(t, text.String(), fmt.Sprintf("from=%d to=%d", r.Pos, r.Pos+int64(r.Size)))
		require.NoError(t, s.Close())
	})
}

// The scrubber finds what no reader has met, also in the store's small files, and goes on after a restart where it was.
func TestScrubber(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		heap := sm.stopped.KillImage()
		o, _ := healing(heap, &heapReplica{heap: sm.stopped})
		o.Scrub = ScrubOptions{Enabled: true, BytesPerSecond: 10_000}
		s := open(t, o)
		time.Sleep(repair.ScrubDelay + 2*time.Second)
		require.NoError(t, s.Close())
		reached := s.ScrubStatus().Current.Pos
		require.True(t, 0 < reached && reached < sm.end/2, "in 2 s it has come to %d", reached)

		o.Scrub = ScrubOptions{}
		s = open(t, o)
		require.Equal(t, reached, s.ScrubStatus().Current.Pos)
		flipBit(t, heap, sm.records[0].Pos+20)
		require.Zero(t, scrubbed(t, s).Repaired, "this cycle was past it")

		corruptions["truncation"](t, heap, sm.records[60].Pos)
		corruptions["deletion"](t, heap, sm.records[100].Pos)
		corruptions["zeroed page"](t, heap, sm.end-1)
		for _, name := range []string{"rmq/manifest", "rmq/state", "abort", "checkpoint"} {
			require.NoError(t, heap.Remove("/s/"+name))
		}
		c := scrubbed(t, s)
		require.Equal(t, [3]int64{8, 0, 0}, [3]int64{c.Repaired, c.Lost, c.Unrepaired}, c.Error)
		require.Equal(t, logBytes(t, sm.stopped, 0, sm.end), logBytes(t, heap, 0, sm.end))
		require.Zero(t, scrubbed(t, s).Repaired)
		require.NoError(t, s.Close())
	})
}

// Records of earlier releases have no checksum over their header and properties. One pass of the scrubber covers them.
func TestScrubberCoversOldRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		sm := newSample(t, 'a', false)
		heap := sm.stopped.KillImage()
		replica := &heapReplica{heap: sm.stopped}
		o, _ := healing(heap, replica)
		s := open(t, o)
		require.Zero(t, scrubbed(t, s).Repaired)
		require.NoError(t, s.Close())

		r := sm.records[40]
		flipBit(t, heap, sm.records[3].Pos+45)
		flipBit(t, heap, r.Pos+int64(r.Size)-9)
		s = open(t, o)
		require.EqualValues(t, 2, scrubbed(t, s).Repaired)
		require.Equal(t, logBytes(t, sm.stopped, 0, sm.end), logBytes(t, heap, 0, sm.end))
		c := scrubbed(t, s)
		require.Zero(t, c.Repaired+c.Unrepaired)
		require.NoError(t, s.Close())
	})
}

// An I/O error is repaired from a replica. Without one nothing is overwritten: the next read may succeed.
func TestUnreadablePage(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		for _, replicas := range [][]Replica{nil, {&heapReplica{heap: sm.stopped}}} {
			heap := sm.stopped.KillImage()
			faulty := vfstest.NewFaulty(heap)
			o, _ := healing(faulty, replicas...)
			s := open(t, o)
			faulty.Add(vfstest.Rule{Op: vfs.OpRead, Match: segmentName(0), Err: vfs.ErrIO})
			faulty.Before(func(c vfstest.Call) {
				if c.Op == vfs.OpSync {
					faulty.Clear() // a disk replaces a bad sector when it is written
				}
			})
			err := s.Repair(t.Context(), 0, 1)
			if replicas == nil {
				require.ErrorIs(t, err, vfs.ErrIO)
				faulty.Clear()
			} else {
				require.NoError(t, err)
			}
			require.Len(t, scanAll(t, s), len(sm.records))
			require.NoError(t, s.Close())
		}
	})
}

// A record of a bad sector that no replica has does not cost its neighbours, of which a replica has a copy.
func TestBadSectorWithOneLostRecord(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		lost, neighbour := sm.records[0].Pos, sm.records[1].Pos
		require.Less(t, neighbour, int64(disk.PageBytes))
		faulty := vfstest.NewFaulty(sm.stopped.KillImage())
		flipBit(t, sm.stopped, lost+50)
		o, text := healing(faulty, &heapReplica{heap: sm.stopped})
		s := open(t, o)
		faulty.Add(vfstest.Rule{Op: vfs.OpRead, Match: segmentName(0), Err: vfs.ErrIO, Sector: true})

		require.ErrorIs(t, s.Repair(t.Context(), neighbour, 1), ErrRepairing)
		time.Sleep(evidence.Patience + 2*repair.MaxPause) // virtual
		require.NoError(t, s.Repair(t.Context(), neighbour, 1))
		found := scanAll(t, s)
		require.Len(t, found, len(sm.records)-1)
		require.False(t, found[lost])
		require.Contains(t, text.String(), "are lost")
		require.NoError(t, s.Close())
	})
}

// A start repairs a bad sector from a replica, wherever it is. Without one it is refused with the cure, unless the
// sector has no records.
func TestBadSectorAtStart(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		beyond := sm.end + disk.PageBytes // in a segment that has no records yet
		require.NoError(t, repair.SetLength(sm.killed, segmentName(beyond), 16<<10))
		for _, pos := range []int64{sm.records[120].Pos, sm.end - 1, beyond} {
			for _, replicas := range [][]Replica{nil, {&heapReplica{heap: sm.stopped}}} {
				o, text := healing(vfstest.NewFaulty(sm.killed.KillImage(), vfstest.Rule{
					Op: vfs.OpRead, Match: segmentName(pos), Err: vfs.ErrIO, Sector: true, Offset: pos % (16 << 10),
				}), replicas...)
				s, err := Open(t.Context(), o)
				if replicas == nil && pos != beyond {
					require.ErrorContains(t, err, "mqadmin store repair", "at %d", pos)
					continue
				}
				require.NoError(t, err, "at %d: %s", pos, text)
				require.Len(t, scanAll(t, s), len(sm.records))
				require.NoError(t, s.Close())
			}
		}
	})
}

// Without a state file a start reads more of the log: for lost keys if there are any, and to write it again. It repairs
// a bad sector there too, or its refusal has the cure.
func TestBadSectorWithoutState(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, property := range []string{message.PropKeys, "note"} {
			heap := vfstest.NewHeap()
			o, _ := healing(heap)
			s := open(t, o)
			rec, err := message.AppendRecord(nil, &message.Message{
				Topic: "T", BornHost: bornHost, StoreHost: storeHost, Body: make([]byte, 1000),
				Properties: message.AppendProperty(message.Properties(nil), property, "k"),
			})
			require.NoError(t, err)
			for range 40 {
				mustAppend(t, s, bytes.Clone(rec))
			}
			end := s.Written()
			require.NoError(t, s.Close())
			require.NoError(t, heap.Remove(o.Dir+"/rmq/state"))

			for _, pos := range []int64{14 << 10, 20 << 10, end - 1} {
				badSector := func() vfs.FS {
					return vfstest.NewFaulty(heap.KillImage(), vfstest.Rule{
						Op: vfs.OpRead, Match: segmentName(pos), Err: vfs.ErrIO, Sector: true, Offset: pos % (16 << 10),
					})
				}
				o.FS = badSector()
				_, err = Open(t.Context(), o)
				require.ErrorContains(t, err, "mqadmin store repair", "%s at %d", property, pos)

				replicated, text := healing(badSector(), &heapReplica{heap: heap})
				s, err = Open(t.Context(), replicated)
				require.NoError(t, err, "%s at %d: %s", property, pos, text)
				require.Len(t, scanAll(t, s), 40)
				require.NoError(t, s.Close())
			}
		}
	})
}

// The zeros of a bad page over the end of a record do not make it a sound one without a checksum.
func TestRepairTakesNoZeroedEnd(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		r, other := sm.records[120], sm.stopped.KillImage()
		putLog(t, other, r.Pos+int64(r.Size)-60, make([]byte, 100))
		putLog(t, sm.killed, r.Pos+100, []byte("wrong"))
		o, _ := healing(sm.killed, &heapReplica{heap: other}, &heapReplica{heap: sm.stopped})
		require.NoError(t, open(t, o).Close())
		require.Equal(t, logBytes(t, sm.stopped, r.Pos, int64(r.Size)), logBytes(t, sm.killed, r.Pos, int64(r.Size)))
	})
}

// Nor does a wrong page there, when a start combines the copies: the record gets its own bytes, or is named as lost.
func TestRepairCombinesNoWrongEnd(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		r := sm.records[120]
		end := r.Pos + int64(r.Size)
		start := func(hitInReplica int64) (*vfstest.Heap, string) {
			heap, other := sm.killed.KillImage(), sm.stopped.KillImage()
			putLog(t, heap, end-60, bytes.Repeat([]byte("x"), 100))
			putLog(t, other, hitInReplica, bytes.Repeat([]byte("y"), 100))
			o, text := healing(heap, &heapReplica{heap: other})
			require.NoError(t, open(t, o).Close())
			return heap, text.String()
		}

		heap, _ := start(r.Pos + 90)
		assert.Equal(t, logBytes(t, sm.stopped, r.Pos, int64(r.Size)), logBytes(t, heap, r.Pos, int64(r.Size)))
		_, text := start(end - 60)
		assert.Regexp(t, fmt.Sprintf("are lost.* from=%d ", r.Pos), text)
	})
}

// A node with replicas starts also if none of them has the records of a bad sector, and names those.
func TestBadSectorOnAllCopies(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		pos := sm.records[120].Pos
		corruptions["zeroed page"](t, sm.stopped, pos)
		o, text := healing(vfstest.NewFaulty(sm.killed, vfstest.Rule{
			Op: vfs.OpRead, Match: segmentName(pos), Err: vfs.ErrIO, Sector: true, Offset: pos % (16 << 10),
		}), &heapReplica{heap: sm.stopped})
		s := open(t, o)
		found := scanAll(t, s)
		require.False(t, found[pos])
		require.True(t, found[sm.records[149].Pos])
		require.Contains(t, text.String(), "are lost")
		require.NoError(t, s.Close())
	})
}

// A node that takes fillers from a replica names them as lost, and not the records that it gets with them.
func TestLossIsNamedExactly(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		lost, heap, other := sm.records[3], sm.stopped.KillImage(), sm.stopped.KillImage()
		filler := make([]byte, lost.Size)
		require.NoError(t, message.PutFillers(filler, lost.Pos, 1))
		putLog(t, other, lost.Pos, filler)
		putLog(t, heap, 0, make([]byte, sm.records[6].Pos))
		o, text := healing(heap, &heapReplica{heap: other})
		s := open(t, o)
		require.Len(t, scanAll(t, s), len(sm.records)-1)
		require.Contains(t, text.String(), fmt.Sprintf("from=%d to=%d", lost.Pos, sm.records[4].Pos))
		require.EqualValues(t, lost.Size, s.Stats().LostBytes)
		require.NoError(t, s.Close())
	})
}

// A cycle that is asked for covers all data, also when that of the last process was interrupted.
func TestScrubAfterInterruptedCycle(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		o, _ := healing(sm.stopped)
		s := open(t, o)
		s.heal.Scrubber.Change(func(st *ScrubStatus) { st.Current = ScrubCycle{Began: time.Now(), Pos: sm.end, End: sm.end} })
		require.NoError(t, s.Scrub(false))
		time.Sleep(time.Second) // virtual
		require.GreaterOrEqual(t, s.ScrubStatus().Last.Bytes, sm.end/2)
		require.NoError(t, s.Close())
	})
}

// A regular cycle reads slowly while messages arrive, unless an operator waits.
func TestScrubberYieldsToAppends(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		o, _ := healing(sm.stopped)
		s := open(t, o)
		rate := func() int64 {
			synctest.Wait() // the scrubber sleeps
			require.NoError(t, s.heal.Scrubber.Pace(t.Context(), 0))
			return s.ScrubStatus().BytesPerSecond
		}
		require.EqualValues(t, repair.ScrubRate, rate())
		grow := func() {
			mustAppend(t, s, logBytes(t, sm.stopped, 0, int64(sm.records[0].Size)))
		}
		grow()
		require.EqualValues(t, repair.ScrubBusyRate, rate())
		time.Sleep(repair.ScrubCalm) // virtual
		require.EqualValues(t, repair.ScrubRate, rate())
		scrubbed(t, s)
		grow()
		require.EqualValues(t, repair.ScrubRate, rate())
		require.NoError(t, s.Close())
	})
}

// A regular cycle waits before a segment that is filled quickly, and reads it once the log has calmed down.
func TestScrubberLeavesFastSegmentAlone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		o, _ := healing(vfstest.NewHeap())
		o.SegmentBytes, o.MaxMessageBytes, o.MaxPending, o.MaxUnflushed = 64<<20, 2<<20, 4<<20, 64<<20
		o.Scrub.Enabled = true
		s := open(t, o)
		rec := record("T", 0, make([]byte, 1<<20), "k")
		const every = time.Second / (repair.ScrubFastLog>>20 + 4)
		for range (repair.ScrubDelay + repair.ScrubCalm) / every {
			mustAppend(t, s, rec)
			require.NoError(t, s.Flush(t.Context()))
			time.Sleep(every) // virtual
		}
		require.False(t, s.ScrubStatus().Current.Began.IsZero())
		require.Zero(t, s.ScrubStatus().Current.Bytes)
		time.Sleep(time.Minute) // virtual
		require.Positive(t, s.ScrubStatus().Last.Bytes)
		require.NoError(t, s.Close())
	})
}

// The operator's consent to a loss also holds for the data that an interrupted cycle has passed.
func TestAcceptLossAfterInterruptedCycle(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		pos := sm.records[20].Pos
		o, text := healing(vfstest.NewFaulty(sm.stopped, vfstest.Rule{
			Op: vfs.OpRead, Match: segmentName(pos), Err: vfs.ErrIO, Sector: true, Offset: pos % (16 << 10),
		}))
		s := open(t, o)
		s.heal.Scrubber.Change(func(st *ScrubStatus) { st.Current = ScrubCycle{Began: time.Now(), Pos: sm.end, End: sm.end} })
		require.NoError(t, s.Scrub(true))
		time.Sleep(time.Second) // virtual
		require.Contains(t, text.String(), "are lost")
		require.NoError(t, s.Close())
	})
}

// A verifier passes a sound stream however it is split, and names the first corrupt record of another.
func TestVerifier(t *testing.T) {
	seed := labtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	withSample(t, func(t *testing.T, sm *sample) {
		o, _ := healing(vfstest.NewHeap())
		s := open(t, o)
		for round := range 200 {
			b := logBytes(t, sm.stopped, 0, sm.end)
			r := sm.records[rng.IntN(len(sm.records))]
			if round > 5 {
				b[r.Pos+rng.Int64N(min(int64(r.Size), 100<<(round%2*5)))] ^= 1 << rng.IntN(8)
				b = append(b, make([]byte, 16<<10)...) // a length that has grown shows only when the stream has come so far
			}
			v, err := s.NewVerifier(t.Context())
			for len(b) > 0 && err == nil {
				n := min(len(b), 1+rng.IntN(1<<rng.IntN(15)))
				err = v.Feed(b[:n])
				b = b[n:]
			}
			if bad, ok := errors.AsType[*CorruptionError](err); round > 5 {
				require.True(t, ok, "record at %d: %v", r.Pos, err)
				require.Equal(t, r.Pos, bad.Offset)
			} else {
				require.NoError(t, err)
			}
		}
		require.NoError(t, s.Close())
	})
}

// A corrupt checkpoint looks like one of Apache's. A segment that is missing beside it is fetched all the same.
func TestMissingSegmentBesideCorruptCheckpoint(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		for _, from := range []*vfstest.Heap{sm.killed, sm.stopped} {
			heap := from.KillImage()
			enginetest.Overwrite(t, heap, "/s/checkpoint", 0, []byte{0x55})
			require.NoError(t, heap.Remove(segmentName(0)))
			o, text := healing(heap, &heapReplica{heap: sm.stopped})
			s := open(t, o)
			require.Len(t, scanAll(t, s), len(sm.records), text)
			require.NoError(t, s.Close())
		}
	})
}

// A record that readers cannot see yet is repaired if its checksum has turned to zeros. One that never had any stays sound.
func TestHiddenRecordLosesChecksum(t *testing.T) {
	for _, c := range []struct{ checksums, restart bool }{{true, false}, {true, true}, {false, false}, {false, true}} {
		bubble(t, func(t *testing.T) {
			sm := newSample(t, 'a', c.checksums)
			last := sm.records[5]
			end := last.Pos + int64(last.Size)
			stream := logBytes(t, sm.stopped, 0, end)
			heap := vfstest.NewHeap()
			o, _ := healing(heap, &heapReplica{heap: sm.stopped})
			o.Hidden = true
			s := open(t, o)
			v, err := s.NewVerifier(t.Context())
			require.NoError(t, err)
			require.NoError(t, v.Feed(stream))
			require.NoError(t, s.WriteRaw(t.Context(), 0, stream))
			if c.restart {
				require.NoError(t, s.Close())
				s = open(t, o)
			}
			require.Zero(t, s.Dispatched())

			repairs := 0
			if c.checksums {
				putLog(t, heap, end-50, make([]byte, 50))
				repairs++
			}
			require.NoError(t, s.Repair(t.Context(), 0, int(end)))
			require.Equal(t, stream, logBytes(t, heap, 0, end), "%+v", c)
			require.EqualValues(t, repairs, s.Stats().Repairs, "%+v", c)
			require.NoError(t, s.Close())
		})
	}
}

// The last message of a queue is lost. A node that builds its queues anew uses its offset again, and a replica that
// still has the entry of the lost message takes the new one.
func TestOffsetOfLostMessageIsUsedAgain(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		last := sm.records[len(sm.records)-1]
		heap := sm.stopped.KillImage()
		o, _ := healing(heap)
		s := open(t, o)
		flipBit(t, heap, last.Pos+100)
		require.NoError(t, s.Repair(t.Context(), last.Pos, 1))

		o, _ = healing(vfstest.NewHeap())
		refilled := open(t, o)
		require.NoError(t, refilled.AppendRaw(t.Context(), 0, logBytes(t, heap, 0, sm.end)))
		res := mustAppend(t, refilled, record("T", 0, []byte("new"), "k"))
		require.Equal(t, last.QueueOffset, res.QueueOffset)

		require.NoError(t, s.AppendRaw(t.Context(), sm.end, logBytes(t, o.FS, sm.end, refilled.Written()-sm.end)))
		require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Written()))
		check(t, s, []sent{{topic: "T", body: []byte("new"), key: "k", res: res}})
		require.NoError(t, errors.Join(s.Close(), refilled.Close()))
	})
}

// A body that contains a record, made for the very position at which it lies, does not become one when the message
// around it is corrupt.
func TestRecordInsideLostBody(t *testing.T) {
	heap := vfstest.NewHeap()
	o, _ := healing(heap)
	s := open(t, o)
	const bodyAt = 88
	inner := record("Forged", 0, []byte("x"), "k")
	message.StampRecord(inner, 0, bodyAt+100, 1)
	for _, body := range [][]byte{append(make([]byte, 100), inner...), []byte("next")} {
		mustAppend(t, s, record("T", 0, body, "k"))
	}
	require.NoError(t, s.Close())
	require.Equal(t, inner, logBytes(t, heap, bodyAt+100, int64(len(inner))))

	flipBit(t, heap, bodyAt)
	s = open(t, o)
	require.Len(t, scanAll(t, s), 1)
	require.NoError(t, s.Close())
}

// On a single node a bad sector costs a scan only the records in it.
func TestScanPassesBadSector(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		faulty := vfstest.NewFaulty(sm.stopped.KillImage())
		o, _ := healing(faulty)
		s := open(t, o)
		faulty.Add(vfstest.Rule{Op: vfs.OpRead, Match: segmentName(0), Err: vfs.ErrIO, Sector: true, Offset: disk.PageBytes})
		found := scanAll(t, s)
		for _, r := range sm.records {
			hit := r.Pos < 2*disk.PageBytes && r.Pos+int64(r.Size) > disk.PageBytes
			require.Equal(t, !hit, found[r.Pos], "record at %d", r.Pos)
		}
		require.NoError(t, s.Close())
	})
}

// A replica that has recorded no sync yet must not begin after a lost first segment: its followers would drop their copies.
func TestFirstSegmentLostBeforeAnySync(t *testing.T) {
	bubble(t, func(t *testing.T) {
		heap := vfstest.NewHeap()
		o, _ := healing(heap, &heapReplica{heap: heap})
		s := open(t, o)
		lost := heap.KillImage()
		require.NoError(t, s.Close())
		require.NoError(t, repair.SetLength(lost, segmentName(16<<10), 16<<10))
		require.NoError(t, disk.RemoveIfThere(lost, segmentName(0)))

		o.FS = lost
		s = open(t, o)
		require.Zero(t, s.Written())
		require.NoError(t, s.Close())
	})
}
