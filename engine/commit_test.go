package engine_test

import (
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/base/virtualtime"
	"rmq/internal/lab/crashtest"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// openUnfilled opens a synced store whose segment has no zeros, as after a start under load.
func openUnfilled(t *testing.T, fsys vfs.FS, write engine.WriteMode, segmentBytes int64) (*engine.Store, engine.Options) {
	t.Helper()
	o := tiny(fsys, engine.SyncFlush, write)
	o.SegmentBytes = segmentBytes
	o.QueueFileBytes = 20_000
	o.MaxIndexEntries = 4096
	o.MaxMessageBytes = 200 << 10
	o.PrepareDisabled = true
	s := open(t, o)
	require.NoError(t, s.WaitPrepared(t.Context()))
	require.NoError(t, s.Close())
	o.PrepareDisabled = false
	return open(t, o), o
}

// Proves that power cuts lose no acknowledged message while groups form, writes run beside slow syncs, and zeros are written
// ahead of them.
func TestPowerCutInGroupCommit(t *testing.T) {
	seed := labtest.Seed(t)
	for write, segmentBytes := range map[engine.WriteMode]int64{
		engine.WritePwrite: 1 << 20, engine.WriteDirect: 1 << 20, engine.WriteMmap: 6 << 20,
	} {
		base := vfstest.NewHeap()
		fsys := vfstest.NewFaulty(base)
		s, o := openUnfilled(t, fsys, write, segmentBytes)
		h := bodies(2000)
		for n := 5; n < 200; n += 7 {
			fsys.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/commitlog/*", Nth: n, Delay: 5 * time.Millisecond})
		}
		var mu sync.Mutex
		var cuts []cut
		fsys.Before(func(c vfstest.Call) {
			mu.Lock()
			defer mu.Unlock()
			if c.N > 0 && (seed+uint64(c.N))%41 == 0 {
				acks := len(h.seen())
				cuts = append(cuts, cut{call: c, acks: acks, image: base.CrashImage(seed + uint64(c.N))})
			}
		})

		var producers sync.WaitGroup
		for p := range uint64(6) {
			producers.Go(func() {
				for seq := range uint64(100) {
					rec, err := h.src.AppendRecord(nil, int32(p), 0, p<<20|seq)
					if err != nil {
						t.Error(err)
						return
					}
					r, err := s.Append(t.Context(), rec)
					if err != nil {
						t.Error(err)
						return
					}
					h.ack(crashtest.Ack{Queue: int32(p), Seq: p<<20 | seq, Pos: r.Pos, Offset: r.QueueOffset})
				}
			})
		}
		producers.Wait()
		require.Positive(t, s.Stats().PreparedBytes, write)
		require.NoError(t, s.Close())
		require.NotEmpty(t, cuts)
		for _, x := range cuts {
			h.verify(t, o, x, inLogOrder(h.acks))
		}
	}
}

// Proves that small syncs get about as many zeros as they write, and large ones none.
func TestZerosFollowSmallSyncs(t *testing.T) {
	for size, zeros := range map[int]bool{16 << 10: true, 128 << 10: false} {
		virtualtime.Test(t, func(t *testing.T) {
			s, _ := openUnfilled(t, vfstest.NewHeap(), engine.WritePwrite, 16<<20)
			defer s.Close()
			host := netip.MustParseAddrPort("127.0.0.1:1")
			rec, err := message.AppendRecord(nil, &message.Message{Topic: "T", BornHost: host, StoreHost: host, Body: make([]byte, size)})
			require.NoError(t, err)
			for s.Appended() < 12<<20 {
				_, err := s.Append(t.Context(), rec)
				require.NoError(t, err)
				synctest.Wait()
			}
			if filled := s.Stats().PreparedBytes; zeros {
				require.InDelta(t, s.Appended(), filled, 1<<20)
			} else {
				require.Zero(t, filled)
			}
		})
	}
}
