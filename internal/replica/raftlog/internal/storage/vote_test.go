package storage

import (
	"context"
	"path"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/raftlog/internal/gate"
)

var _ raft.StableStore = (*StableStore)(nil)

func openStable(tb testing.TB, fsys vfs.FS) *StableStore {
	tb.Helper()
	require.NoError(tb, fsys.MkdirAll("/r", 0o755))
	require.NoError(tb, fsys.SyncDir("/"))
	return openStableAt(tb, fsys, "/r")
}

func openStableAt(tb testing.TB, fsys vfs.FS, dir string) *StableStore {
	tb.Helper()
	s, err := OpenStable(fsys, dir)
	require.NoError(tb, err)
	return s
}

// vote is what the library does to vote.
func vote(s raft.StableStore, term uint64, candidate string) error {
	if err := s.SetUint64([]byte(KeyLastVoteTerm), term); err != nil {
		return err
	}
	return s.Set([]byte(keyLastVoteCand), []byte(candidate))
}

// TestStable proves that a term outlives a power cut once it is settled, and a vote with its term once it is given, and that
// what was never set is told in the way that the library understands.
func TestStable(t *testing.T) {
	fsys := vfstest.NewHeap()
	s := openStable(t, fsys)
	_, err := s.GetUint64([]byte(KeyCurrentTerm))
	require.EqualError(t, err, "not found")
	_, err = s.Get([]byte(keyLastVoteCand))
	require.EqualError(t, err, "not found")
	for term := uint64(1); term < 8; term++ {
		require.NoError(t, s.SetUint64([]byte(KeyCurrentTerm), term))
		if term%2 == 0 { // also alone
			require.NoError(t, s.Settle())
			again := openStable(t, fsys.CrashImage(term))
			got, err := again.GetUint64([]byte(KeyCurrentTerm))
			require.NoError(t, err)
			require.Equal(t, term, got)
			require.NoError(t, again.Close())
		}
		require.NoError(t, vote(s, term, "127.0.0.1:40911"))
		require.NoError(t, s.Settle())
		again := openStable(t, fsys.CrashImage(term))
		got, err := again.GetUint64([]byte(KeyCurrentTerm))
		require.NoError(t, err)
		require.Equal(t, term, got)
		got, err = again.GetUint64([]byte(KeyLastVoteTerm))
		require.NoError(t, err)
		require.Equal(t, term, got)
		cand, err := again.Get([]byte(keyLastVoteCand))
		require.NoError(t, err)
		require.Equal(t, "127.0.0.1:40911", string(cand))
		require.NoError(t, again.Close())
	}
	require.ErrorContains(t, s.Set([]byte("other"), nil), "other")
	require.ErrorContains(t, vote(s, 9, string(make([]byte, 500))), "shorter")
	require.NoError(t, s.Close())
}

// TestTornVote proves that no crash leaves the term of one vote beside the candidate of another,
// wherever it falls: before, between and inside the two calls that the library makes (H2), and that one between them does
// where the store makes each durable by itself: that node would vote again in the term, for the old candidate.
func TestTornVote(t *testing.T) {
	type pair struct {
		term uint64
		cand string
	}
	read := func(img *vfstest.Heap) pair {
		s := openStable(t, img)
		defer s.Close()
		term, err := s.GetUint64([]byte(KeyLastVoteTerm))
		require.NoError(t, err)
		cand, err := s.Get([]byte(keyLastVoteCand))
		require.NoError(t, err)
		return pair{term, string(cand)}
	}
	old, next, torn := pair{4, "a"}, pair{5, "b"}, pair{5, "a"}
	for _, off := range []gate.Gate{0, gate.OneVote} {
		heap := vfstest.NewHeap()
		var images []*vfstest.Heap
		fsys := vfstest.NewFaulty(heap)
		s := openStable(t, fsys)
		s.gates = &gate.Set{}
		require.NoError(t, vote(s, old.term, old.cand))
		s.gates.SwitchOff(off)
		fsys.Before(func(vfstest.Call) {
			for seed := range uint64(8) {
				images = append(images, heap.CrashImage(seed))
			}
			images = append(images, heap.KillImage())
		})
		require.NoError(t, s.SetUint64([]byte(KeyLastVoteTerm), next.term))
		between := old
		if off != 0 {
			between = torn
		}
		require.Equal(t, between, read(heap.KillImage()), "between the calls")
		require.NoError(t, s.Set([]byte(keyLastVoteCand), []byte(next.cand)))
		require.Equal(t, next, read(heap.CrashImage(1)))
		require.NotEmpty(t, images)
		seen := map[pair]bool{}
		for _, img := range images {
			seen[read(img)] = true
		}
		require.Equal(t, off != 0, seen[torn])
		delete(seen, torn)
		require.Equal(t, map[pair]bool{old: true, next: true}, seen)
		require.NoError(t, s.Close())
	}
}

// TestStableFails proves that a vote whose sync has failed is not given, nor any after it, and that a
// file which tells nothing any more is reported as corrupt.
func TestStableFails(t *testing.T) {
	fsys := vfstest.NewFaulty(vfstest.NewHeap())
	s := openStable(t, fsys)
	require.NoError(t, s.SetUint64([]byte(KeyCurrentTerm), 1))
	fsys.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*vote", Nth: 1, Err: syscall.EIO})
	require.ErrorIs(t, vote(s, 2, "a"), syscall.EIO)
	require.NoError(t, s.SetUint64([]byte(KeyCurrentTerm), 3), "the library would panic")
	require.ErrorIs(t, s.Settle(), syscall.EIO)
	require.ErrorIs(t, vote(s, 3, "a"), syscall.EIO)
	require.NoError(t, s.Close())

	f, err := fsys.OpenFile(path.Join("/r", voteName), 2, 0)
	require.NoError(t, err)
	for _, at := range []int64{100, 612} {
		_, err = f.WriteAt([]byte{0xFF}, at)
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
	_, err = OpenStable(fsys, "/r")
	var damage *engine.CorruptionError
	require.ErrorAs(t, err, &damage)
	require.ErrorContains(t, err, "may be lost")
}

// TestVoteAfterFailedSync proves that a vote which the next process reads is on disk by then, though its sync had
// failed: the library gives it again to the same candidate without writing it.
func TestVoteAfterFailedSync(t *testing.T) {
	heap := vfstest.NewHeap()
	fsys := vfstest.NewFaulty(heap)
	s := openStable(t, fsys)
	require.NoError(t, vote(s, 1, "a"))
	fsys.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*vote", Nth: 1, Err: syscall.EIO})
	require.ErrorIs(t, vote(s, 2, "b"), syscall.EIO)
	require.NoError(t, s.Close())
	next := heap.KillImage()
	s = openStable(t, next)
	told, err := s.Get([]byte(keyLastVoteCand))
	require.NoError(t, err)
	cut := openStable(t, next.CrashImage(1))
	kept, err := cut.Get([]byte(keyLastVoteCand))
	require.NoError(t, err)
	require.Equal(t, string(told), string(kept))
	require.NoError(t, cut.Close())
	require.NoError(t, s.Close())
}

// Hazard H13: proves that a new term waits for a heartbeat of the present one that is being handled, that the heartbeat may
// note its own term meanwhile, and that none of an older or newer term is handled beside the library's main goroutine.
func TestTermWaitsForHeartbeat(t *testing.T) {
	s := openStable(t, vfstest.NewHeap())
	key := []byte(KeyCurrentTerm)
	require.NoError(t, s.SetUint64(key, 4))
	workers := run.New(t.Context(), "test")
	set := make(chan error, 1)
	require.True(t, WithinTerm(s, 4, func() {
		workers.Go("elect", func(context.Context) error {
			set <- s.SetUint64(key, 5)
			return nil
		})
		require.NoError(t, s.SetUint64(key, 4))
		select {
		case <-set:
			t.Fatal("the term has changed under a heartbeat")
		case <-time.After(moment):
		}
		require.EqualValues(t, 4, Term(s))
	}))
	require.NoError(t, <-set)
	require.NoError(t, workers.Wait())
	for _, term := range []uint64{4, 6} {
		require.False(t, WithinTerm(s, term, func() { t.Fatal("handled") }))
	}
	require.NoError(t, s.Close())
}

// Proves that a full disk costs a vote and no more. The library panics if it cannot set a term.
func TestVoteOnFullDisk(t *testing.T) {
	heap := vfstest.NewHeap()
	fsys := vfstest.NewFaulty(heap)
	s := openStable(t, fsys)
	fsys.Add(vfstest.Rule{Op: vfs.OpWrite, Err: syscall.ENOSPC})
	require.ErrorIs(t, vote(s, 2, "a"), syscall.ENOSPC)
	require.NoError(t, s.SetUint64([]byte(KeyCurrentTerm), 3))
	require.ErrorIs(t, s.Settle(), syscall.ENOSPC)
	repaired, err := s.check()
	require.NoError(t, err)
	require.Empty(t, repaired)

	fsys.Clear()
	require.NoError(t, vote(s, 3, "b"))
	saved, err := loadVote(heap.CrashImage(1), s.name)
	require.NoError(t, err)
	require.Equal(t, voteRecord{seq: saved.seq, term: 3, voteTerm: 3, candidate: "b"}, saved)
}
