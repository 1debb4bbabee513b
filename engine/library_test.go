package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
)

// Proves that Get finds a record as soon as its Append has returned.
func TestGetAfterAppend(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := open(t, small(vfstest.NewHeap(), "/s"))
		defer s.Close()
		for range 100 {
			r := mustGet(t, s, "T", 0, mustAppend(t, s, record("T", 0, nil, "k")).QueueOffset, 1)
			require.Equal(t, 1, r.Count())
			r.Release()
		}
	})
}

// Proves that a hold in Opened comes before retention, however long it takes.
func TestHoldBeforeRetention(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		var hold *Hold
		o := small(sm.stopped, "/s")
		o.Retention.ReservedBytes = 1
		o.Events.Opened = func(s *Store) {
			time.Sleep(time.Second) // virtual
			hold = s.Hold(0)
		}
		s := open(t, o)
		defer s.Close()
		time.Sleep(time.Minute)
		require.Zero(t, s.Min())
		hold.Release()
		time.Sleep(time.Minute)
		require.Positive(t, s.Min())
	})
}
