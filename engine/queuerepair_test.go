package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/message"
)

// derivedFixture is a store with a queue of three files, T/0, and a topic that was deleted and created again, D.
// Message i of T has the body i, the key "k<i>", and the tag "a" if i is even.
type derivedFixture struct {
	o                      Options
	older, killed, stopped *vfstest.Heap
	places                 []Result
}

const fixtureMessages = 680

func newDerivedFixture(t *testing.T) *derivedFixture {
	heap := vfstest.NewHeap()
	fx := &derivedFixture{o: small(heap, "/s")}
	fx.o.SegmentBytes = 64 << 10
	fx.o.QueueFileBytes = 300 * format.CQEntryBytes // two blocks
	fx.o.MaxHashSlots = 1500
	fx.o.MaxIndexEntries = 300
	fx.o.CheckpointBytes = 1 << 30
	fx.o.directEntries = 1
	fx.o.Retention.Disabled = true
	s := open(t, fx.o)
	add := func(n int) {
		for range n {
			i := len(fx.places)
			var p message.Properties
			p = message.AppendProperty(p, message.PropTags, []string{"a", "b"}[i%2])
			p = message.AppendProperty(p, message.PropKeys, fmt.Sprint("k", i))
			rec, err := message.AppendRecord(nil, &message.Message{
				Topic: "T", BornHost: bornHost, StoreHost: storeHost, Body: []byte(strconv.Itoa(i)), Properties: p,
			})
			require.NoError(t, err)
			res := mustAppend(t, s, rec)
			fx.places = append(fx.places, res)
		}
		require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
	}
	send(t, s, "D", 0, 5)
	add(150)
	require.NoError(t, s.Close())
	fx.older = heap.KillImage()

	s = open(t, fx.o)
	require.NoError(t, s.RemoveTopic("D"))
	send(t, s, "D", 0, 3)
	add(500)
	require.NoError(t, s.Checkpoint(t.Context()))
	add(fixtureMessages - 650)
	fx.killed = heap.KillImage()
	require.NoError(t, s.Close())
	fx.stopped = heap
	return fx
}

// fileHarm corrupts a file at a byte.
type fileHarm func(t *testing.T, fs *vfstest.Faulty, name string, at int64)

func flipAt(delta int64, mask byte) fileHarm {
	return func(t *testing.T, fs *vfstest.Faulty, name string, at int64) {
		enginetest.Overwrite(t, fs, name, at+delta, []byte{enginetest.ReadWhole(t, fs, name)[at+delta] ^ mask})
	}
}

func writeFile(t *testing.T, fs vfs.FS, name string, b []byte) {
	require.NoError(t, vfs.WriteSynced(fs, name, os.O_TRUNC, 0o644, b))
}

// harms are the kinds of corruption that fit any file.
func (fx *derivedFixture) harms() map[string]fileHarm {
	return map[string]fileHarm{
		"low bit":  flipAt(7, 4),
		"high bit": flipAt(0, 0x40),
		"size bit": flipAt(11, 1),
		"tag bit":  flipAt(19, 2),
		"zeros": func(t *testing.T, fs *vfstest.Faulty, name string, at int64) {
			enginetest.Overwrite(t, fs, name, at, make([]byte, min(4096, len(enginetest.ReadWhole(t, fs, name))-int(at))))
		},
		"other place": func(t *testing.T, fs *vfstest.Faulty, name string, at int64) {
			b := enginetest.ReadWhole(t, fs, name)
			enginetest.Overwrite(t, fs, name, at, b[at-20:min(len(b)-20, int(at)+400)])
		},
		"truncated": func(t *testing.T, fs *vfstest.Faulty, name string, at int64) {
			writeFile(t, fs, name, enginetest.ReadWhole(t, fs, name)[:at])
		},
		"deleted": func(t *testing.T, fs *vfstest.Faulty, name string, _ int64) {
			require.NoError(t, fs.Remove(name))
		},
		"older": func(t *testing.T, fs *vfstest.Faulty, name string, _ int64) {
			b, err := vfs.ReadFile(fx.older, name)
			if err != nil {
				b = make([]byte, len(enginetest.ReadWhole(t, fs, name)))
			}
			writeFile(t, fs, name, b)
		},
		"EIO": func(_ *testing.T, fs *vfstest.Faulty, name string, _ int64) {
			fs.Add(vfstest.Rule{Op: vfs.OpRead, Match: name, Err: syscall.EIO})
		},
	}
}

// open opens a copy of the store, which harm corrupts in the given state.
func (fx *derivedFixture) open(t *testing.T, state string, harm func(fs *vfstest.Faulty)) (*Store, *vfstest.Faulty) {
	image := fx.stopped
	if state == "killed" {
		image = fx.killed
	}
	fs := vfstest.NewFaulty(image.KillImage())
	o := fx.o
	o.FS = fs
	if state != "running" {
		harm(fs)
	}
	s := open(t, o)
	t.Cleanup(func() { _ = s.Close() })
	s.queues.Patience = time.Minute // the machine may be busy
	if state == "running" {
		harm(fs)
	}
	return s, fs
}

// consume reads T from the start, and returns the bodies and the offsets that were reported as lost.
func consume(t *testing.T, s *Store, match func(int64) bool) (got, lost []int) {
	t.Helper()
	for offset := int64(0); offset < fixtureMessages; {
		var r ReadResult
		err := s.Read(&r, &ReadQuery{Topic: "T", Offset: offset, MaxCount: 32, MaxBytes: 1 << 20, Match: match})
		r.Each(func(b []byte) {
			var rec message.Record
			_ = message.ParseRecord(b, &rec)
			i, _ := strconv.Atoi(string(rec.Body))
			got = append(got, i)
		})
		next := r.NextOffset
		r.Release()
		if err != nil {
			var u *UnreadableError
			require.ErrorAs(t, err, &u)
			for ; next < u.Next; next++ {
				lost = append(lost, int(next))
			}
		}
		require.Greater(t, next, offset)
		offset = next
	}
	return got, lost
}

func everyNth(step int) (all []int) {
	for i := 0; i < fixtureMessages; i += step {
		all = append(all, i)
	}
	return all
}

func scrubNow(t *testing.T, s *Store) int {
	t.Helper()
	n, err := s.scrubDerived(t.Context(), func(int) error { return nil })
	require.NoError(t, err)
	return n
}

func fixtureQueueFile(n int64) string {
	return "/s/consumequeue/T/0/" + format.FileName(n*300*format.CQEntryBytes)
}

// TestQueuesHeal proves that no corruption of queue files, journal or file of offsets costs a message or brings a
// deleted one back, whichever reader meets it first, and that the files are right again afterwards.
func TestQueuesHeal(t *testing.T) {
	fx := newDerivedFixture(t)
	readers := []func(t *testing.T, s *Store){
		func(t *testing.T, s *Store) {
			got, _ := consume(t, s, nil)
			require.Equal(t, everyNth(1), got)
		},
		func(t *testing.T, s *Store) {
			got, _ := consume(t, s, func(tag int64) bool { return tag == message.TagHash([]byte("a")) })
			require.Equal(t, everyNth(2), got)
		},
		func(t *testing.T, s *Store) {
			entries, err := s.Entries("T", 0, 0, 1000)
			require.NoError(t, err)
			require.Len(t, entries, fixtureMessages)
			for i, e := range entries {
				if e.Offset != fx.places[i].Pos || e.TagsHash != int64('a'+i%2) {
					t.Fatalf("entry %d is %+v", i, e)
				}
			}
		},
		func(*testing.T, *Store) {}, // the scrubber comes first
	}
	harms := fx.harms()
	harms["directory"] = func(t *testing.T, fs *vfstest.Faulty, name string, _ int64) {
		require.NoError(t, fs.RemoveAll(path.Dir(name)))
	}
	files := []string{fixtureQueueFile(0), fixtureQueueFile(2), "/s/rmq/queues.journal", "/s/rmq/queues.offsets"}
	states := []string{"stopped", "killed", "running", "no checksums"}

	for h, kind := range slices.Sorted(maps.Keys(harms)) {
		for f, name := range files {
			ownFile := f >= 2
			for st, state := range states {
				// Readers take turns. The checksummed files have fewer kinds of corruption to tell apart.
				if ownFile && (kind == "directory" || strings.HasSuffix(kind, "bit") && kind != "low bit" || st == 3) {
					continue
				}
				t.Run(kind+"/"+path.Base(name)+"/"+state, func(t *testing.T) {
					s, fs := fx.open(t, state, func(fs *vfstest.Faulty) {
						if _, err := fs.Stat(name); err == nil {
							harms[kind](t, fs, name, 40)
						}
					})
					if state == "no checksums" {
						s.queues.ForgetSums()
					}
					readers[(h+2*f+st)%len(readers)](t, s)
					if kind == "EIO" {
						readers[0](t, s)
						fs.Clear()
					}
					repaired := scrubNow(t, s)
					if !ownFile && kind != "EIO" && state != "killed" {
						require.Positive(t, s.Stats().QueueRebuilds)
					}
					if repaired > 0 {
						require.Zero(t, scrubNow(t, s))
					}

					low, high, _ := s.QueueRange("D", 0)
					require.Equal(t, [2]int64{5, 8}, [2]int64{low, high})
					low, high, _ = s.QueueRange("T", 0)
					require.Equal(t, [2]int64{0, fixtureMessages}, [2]int64{low, high})
					require.NoError(t, s.Close())
					for n := range int64(3) {
						name := fixtureQueueFile(n)
						require.True(t, bytes.Equal(enginetest.ReadWhole(t, fx.stopped, name), enginetest.ReadWhole(t, fs, name)), name)
					}
				})
			}
		}
	}
}

// TestQueueSumsLast proves that a sound store has a checksum for each entry after a stop and after a kill, so that no
// filter reads the log and the scrubber repairs nothing.
func TestQueueSumsLast(t *testing.T) {
	fx := newDerivedFixture(t)
	for _, state := range []string{"stopped", "killed"} {
		s, fs := fx.open(t, state, func(*vfstest.Faulty) {})
		require.NoError(t, s.Checkpoint(t.Context()))
		fs.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*/commitlog/*", Err: syscall.EINVAL})
		got, _ := consume(t, s, func(int64) bool { return false })
		require.Empty(t, got)
		require.Zero(t, scrubNow(t, s))
		require.Zero(t, s.Stats().QueueRebuilds)
	}
}

// TestQueueAndLogCorrupt proves that a rebuild passes over corrupt records and fillers, and that exactly those are
// reported as lost.
func TestQueueAndLogCorrupt(t *testing.T) {
	fx := newDerivedFixture(t)
	segment := "/s/commitlog/" + format.FileName(0)
	s, _ := fx.open(t, "stopped", func(fs *vfstest.Faulty) {
		require.NoError(t, fs.Remove(fixtureQueueFile(0)))
		enginetest.Overwrite(t, fs, segment, fx.places[10].Pos, make([]byte, 30))
		filler := make([]byte, fx.places[102].Pos-fx.places[100].Pos)
		require.NoError(t, message.PutFillers(filler, fx.places[100].Pos, 1))
		enginetest.Overwrite(t, fs, segment, fx.places[100].Pos, filler)
	})
	for range 2 {
		got, lost := consume(t, s, nil)
		require.Equal(t, []int{10, 100, 101}, lost)
		require.Len(t, got, fixtureMessages-3)
	}
	require.EqualValues(t, 1, s.Stats().QueueRebuilds)

	r, err := s.Lookup(fx.places[100].Pos)
	require.ErrorIs(t, err, ErrNotFound)
	r.Release()
	stored, err := s.StoreTime("T", 0, 102)
	require.NoError(t, err)
	offset, err := s.OffsetByTime("T", 0, stored, UpperBound)
	require.NoError(t, err)
	require.GreaterOrEqual(t, offset, int64(102))
}

// TestCorruptQueueIsCut proves that retention and truncation find their place in a queue whose files are gone.
func TestCorruptQueueIsCut(t *testing.T) {
	fx := newDerivedFixture(t)
	lose := func(fs *vfstest.Faulty) { require.NoError(t, fs.RemoveAll("/s/consumequeue/T/0")) }

	s, _ := fx.open(t, "running", lose)
	require.NoError(t, s.Retract(t.Context(), fx.places[400].Pos))
	_, high, _ := s.QueueRange("T", 0)
	require.EqualValues(t, 400, high)

	s, _ = fx.open(t, "running", lose)
	_, err := s.files.RetireFirstAt(0, func(error) {})
	require.NoError(t, err)
	require.NoError(t, s.RemoveExpiredQueues())
	low, _, _ := s.QueueRange("T", 0)
	require.Equal(t, s.Min(), fx.places[low].Pos)
	got, _ := consume(t, s, nil)
	require.Equal(t, everyNth(1)[low:], got)
}

// TestSlowRebuild proves that a reader waits only briefly for a rebuild, which goes on without it.
func TestSlowRebuild(t *testing.T) {
	gate := vfstest.NewGate()
	defer gate.Open()
	s, _ := newDerivedFixture(t).open(t, "running", func(fs *vfstest.Faulty) {
		require.NoError(t, fs.Remove(fixtureQueueFile(0)))
		fs.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*/commitlog/*", Nth: 1, Stall: gate})
	})
	s.queues.Patience = time.Millisecond
	for range 2 {
		_, err := s.Get("T", 0, 0, 1, 1<<20)
		require.ErrorIs(t, err, ErrRepairing)
	}
	gate.Open()
	require.Eventually(t, func() bool { return s.Stats().QueueRebuilds == 1 }, time.Minute, time.Millisecond)
}

// awayReplica is a copy of the log that does not answer while away is set.
type awayReplica struct {
	o    Options
	away atomic.Bool
}

func (*awayReplica) Name() string { return "other" }

func (r *awayReplica) ReadAt(_ context.Context, pos int64, n int) ([]byte, error) {
	if r.away.Load() {
		return nil, syscall.ECONNREFUSED
	}
	return ReadSegments(r.o, pos, n)
}

// TestRebuildRepairsLog proves that a message whose entry and record are both corrupt waits for a replica, and that
// reads by queue and by position have the log repaired.
func TestRebuildRepairsLog(t *testing.T) {
	fx := newDerivedFixture(t)
	other := &awayReplica{o: fx.o}
	fx.o.Replicas = func() []Replica { return []Replica{other} }
	segment := "/s/commitlog/" + format.FileName(0)
	s, fs := fx.open(t, "running", func(fs *vfstest.Faulty) {
		other.away.Store(true)
		require.NoError(t, fs.Remove(fixtureQueueFile(0)))
		enginetest.Overwrite(t, fs, segment, fx.places[10].Pos, make([]byte, 30))
	})
	_, err := s.Get("T", 0, 10, 1, 1<<20)
	require.ErrorIs(t, err, ErrRepairing)

	other.away.Store(false)
	require.Eventually(t, func() bool { return s.Stats().Repairs == 1 }, time.Minute, time.Millisecond)
	require.Eventually(t, func() bool { _, waits := s.Unrepaired(); return !waits }, time.Minute, time.Millisecond)
	enginetest.Overwrite(t, fs, segment, fx.places[400].Pos, make([]byte, 30))
	got, _ := consume(t, s, nil)
	require.Equal(t, everyNth(1), got)

	enginetest.Overwrite(t, fs, segment, fx.places[20].Pos, make([]byte, 30))
	r := mustLookup(t, s, fx.places[20].Pos)
	r.Release()
	r, err = s.Lookup(fx.places[20].Pos + 1)
	require.ErrorIs(t, err, ErrNotFound)
	r.Release()
	require.EqualValues(t, 3, s.Stats().Repairs)
}

// TestScrubBesideChanges proves that the scrubber takes no change of a sound store for corruption.
func TestScrubBesideChanges(t *testing.T) {
	o := small(vfstest.NewHeap(), "/s")
	o.directEntries = 3
	o.Retention.Disabled = true
	s := open(t, o)
	defer s.Close()

	// The changes come between the scrubber's reads, where it holds no lock.
	const seed = 1
	rng := rand.New(rand.NewPCG(seed, 0))
	left := 150
	change := func(int) error {
		if left--; left < 0 {
			return nil
		}
		all := fill(t, s, rng.Uint64(), 12)
		require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
		require.NoError(t, s.Checkpoint(t.Context()))
		switch rng.IntN(6) {
		case 0:
			return s.RemoveTopic("Topic1")
		case 1:
			return s.Retract(t.Context(), all[rng.IntN(len(all))].res.Pos)
		case 2, 3:
			if len(s.files.Files()) > 5 {
				_, err := s.files.RetireFirstAt(s.Min(), func(error) {})
				return errors.Join(err, storeTarget{s}.forget(s.Min()))
			}
		}
		return nil
	}
	for left > 0 {
		repaired, err := s.scrubDerived(t.Context(), change)
		require.NoError(t, err, "seed %d", seed)
		require.Zero(t, repaired, "seed %d", seed)
	}
}
