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
	for _, body := range []string{"in doubt", "ended"} {
		_, err := w.Append(t.Context(), s.opRecord(nil, w.prepare(t, body).QueueOffset))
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
	h.lost.Store(false)
	require.Equal(t, []string{"Uunreadable", "Uopen"}, checked())
}
