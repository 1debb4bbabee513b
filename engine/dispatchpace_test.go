package engine

import (
	"cmp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/commitlog"
	"rmq/internal/base/vfs/vfstest"
)

// Proves that a busy log without readers is dispatched once a pause, and that no kind of reader waits for a pause.
func TestDispatchPace(t *testing.T) {
	const appends = 1000
	for name, c := range map[string]struct {
		gap          time.Duration
		before, each func(t *testing.T, s *Store)
		body         int
		pauses       bool
	}{
		"no reader":  {pauses: true},
		"fast log":   {gap: 11 * time.Microsecond, body: 2000, pauses: true},
		"few writes": {gap: 2 * commitlog.DispatchPause / commitlog.BusyWrites},
		"watched":    {before: func(_ *testing.T, s *Store) { s.Watch("T", 0) }},
		"watched late": {each: func(_ *testing.T, s *Store) {
			s.Watch("T", 0)
			s.Unwatch("T", 0)
		}},
		"awaited": {before: func(t *testing.T, s *Store) { go s.WaitDispatched(t.Context(), "T", 0, appends) }},
		"polled":  {each: func(_ *testing.T, s *Store) { s.Get("T", 0, appends, 1, 1) }},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := open(t, small(vfstest.NewHeap(), "/s"))
				defer s.Close()
				if c.before != nil {
					c.before(t, s)
				}
				late := 0
				for range appends {
					time.Sleep(cmp.Or(c.gap, 101*time.Microsecond))
					mustAppend(t, s, record("T", 0, make([]byte, c.body), "k"))
					if c.each != nil {
						c.each(t, s)
					}
					synctest.Wait()
					if s.Dispatched() < s.Visible() {
						late++
					}
				}
				if c.pauses {
					require.Greater(t, late, appends/2)
				} else {
					require.Zero(t, late)
				}
				time.Sleep(commitlog.DispatchPause)
				synctest.Wait()
				require.Equal(t, s.Visible(), s.Dispatched())
			})
		})
	}
}
