package engine

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/message"
)

func errOf[T any](_ T, err error) error { return err }

// Proves that a read which Close overtakes fails, and does not move its reader past a record that it has not got.
func TestCloseDuringRead(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		o, _ := healing(sm.stopped)
		for _, o.Read = range []ReadMode{ReadMmap, ReadPread} {
			s := open(t, o)
			var r ReadResult
			closeNow := func([]byte) bool { return s.Close() == nil }
			require.ErrorIs(t, s.Read(&r, &ReadQuery{Topic: "T", Offset: 3, MaxCount: 100, MaxBytes: 1 << 20, Accept: closeNow}), ErrClosed)
			require.EqualValues(t, 3+r.Count(), r.NextOffset)
		}

		s := open(t, o)
		next, err := s.Scan(t.Context(), 0, func(int64, *message.Record) bool { return s.Close() == nil })
		require.ErrorIs(t, err, ErrClosed)
		require.Equal(t, sm.records[1].Pos, next)

		s = open(t, o)
		next, err = s.Export(t.Context(), 0, sm.end, func(int64, []byte, *message.Record) { require.NoError(t, s.Close()) })
		require.ErrorIs(t, err, ErrClosed)
		require.Equal(t, sm.records[1].Pos, next)
	})
}

// Proves that Close ends every wait.
func TestCloseEndsWaits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, ctx := open(t, small(vfstest.NewHeap(), "/s")), t.Context()
		waits := []func() error{
			func() error { return s.WaitDispatched(ctx, "T", 0, 1) },
			func() error { return s.WaitDispatchedPos(ctx, 1) },
			func() error { return s.WaitVisible(ctx, 1) },
			func() error { return s.WaitRaw(ctx, 0, UptoFlushed) },
		}
		ended := make(chan error)
		for _, wait := range waits {
			go func() { ended <- wait() }()
		}
		synctest.Wait()
		require.NoError(t, s.Close())
		for range waits {
			require.ErrorIs(t, <-ended, ErrClosed)
		}
	})
}

// Proves that no call takes a closed store for an empty or expired one, or changes it.
func TestCallsAfterClose(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		o, _ := healing(sm.stopped)
		s, ctx := open(t, o), t.Context()
		require.NoError(t, s.Close())
		for name, err := range map[string]error{
			"AcceptLoss":     s.AcceptLoss(ctx),
			"Append":         errOf(s.Append(ctx, record("T", 0, nil, "k"))),
			"AppendRaw":      s.AppendRaw(ctx, sm.end, []byte{1}),
			"BorrowVerified": errOf(s.BorrowVerified(ctx, 0, 1, UptoVisible)),
			"Checkpoint":     s.Checkpoint(ctx),
			"Entries":        errOf(s.Entries("T", 0, 0, 1)),
			"Get":            errOf(s.Get("T", 0, 0, 1, 1)),
			"Lookup":         errOf(s.Lookup(0)),
			"Mend":           s.Mend(0, []byte{1}),
			"NewVerifier":    errOf(s.NewVerifier(ctx)),
			"OffsetByTime":   errOf(s.OffsetByTime("T", 0, 0, LowerBound)),
			"QueryKey":       errOf(s.QueryKey("T", "k", 1, 0, math.MaxInt64)),
			"QueueOffsetsAt": errOf(s.QueueOffsetsAt(1000)),
			"Refetch":        s.Refetch(ctx),
			"RemoveTopic":    s.RemoveTopic("T"),
			"Repair":         s.Repair(ctx, 0, 1),
			"Restart":        s.Restart(ctx, 0),
			"Scrub":          s.Scrub(false),
			"StoreTime":      errOf(s.StoreTime("T", 0, 0)),
			"TruncateTo":     s.TruncateTo(sm.end),
			"Tune":           s.Tune(o),
			"WaitDispatched": s.WaitDispatched(ctx, "New", 0, 1),
			"WaitPrepared":   s.WaitPrepared(ctx),
		} {
			require.ErrorIs(t, err, ErrClosed, name)
		}
	})
}
