package transaction

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
)

// holed is a store that cannot read the first record of both queues while lost is set.
type holed struct {
	*world
	lost atomic.Bool
}

func (h *holed) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	if q.Offset == 0 && h.lost.Load() {
		return engine.ErrRepairing
	}
	return h.Store.Read(r, q)
}

// Proves that an unreadable half message or op record holds up only its own transaction, also for the next master, and
// that a transaction whose outcome cannot be read is not checked.
func TestUnreadableRecordsWaitAlone(t *testing.T) {
	w := &world{now: time.UnixMilli(1_700_000_000_000), progress: map[string]int64{}}
	w.Store = openStore(t, w)
	defer w.Close()
	h := &holed{world: w}
	h.lost.Store(true)
	s := New(Options{Store: h, Broker: w, Clock: w.clock})
	defer s.SetMaster(false)
	w.prepare(t, "unreadable")
	var halves []engine.Result
	for i, body := range []string{"in doubt", "ended"} {
		halves = append(halves, w.prepare(t, body))
		_, err := w.Append(t.Context(), s.opRecord(nil, halves[i].QueueOffset))
		require.NoError(t, err)
	}
	w.prepare(t, "open")
	checked := func() (keys []string) {
		w.pass(time.Minute)
		require.NoError(t, w.WaitDispatchedPos(t.Context(), w.Max()))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r, err := s.currentLeadership(ctx)
		require.NoError(t, err)
		w.checks = nil
		s.load(ctx, r)
		s.pass(ctx, r)
		for _, c := range w.checks {
			keys = append(keys, c.UniqueKey)
		}
		return keys
	}

	for range 2 {
		s.SetMaster(false)
		s.SetMaster(true)
		require.Equal(t, []string{"Uopen"}, checked())
	}
	_, err := s.End(t.Context(), &End{Group: "PG", Half: halves[0].QueueOffset, Pos: halves[0].Pos, Commit: true}, nil)
	require.ErrorIs(t, err, ErrBusy, "it may have been rolled back")
	h.lost.Store(false)
	require.Equal(t, []string{"Uunreadable", "Uopen"}, checked())
}
