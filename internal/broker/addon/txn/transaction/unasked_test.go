package transaction

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/disk/format"
	"rmq/message"
)

// absent is a world whose producers are away, or lose their checks.
type absent struct {
	*world
	online, deaf bool
}

func (a *absent) Settings() Settings {
	return Settings{Timeout: testTimeout, Interval: time.Hour, CheckMax: testCheckMax, UnaskedMax: 72 * time.Hour}
}

func (a *absent) Ask(c *Check) error {
	if a.deaf {
		return errors.New("the connection is closed")
	}
	return a.world.Ask(c)
}

// startAbsent returns a world with one open transaction, and a function that lets time pass and looks at it.
func startAbsent(t *testing.T) (a *absent, after func(time.Duration)) {
	a = &absent{world: &world{now: time.UnixMilli(1_700_000_000_000), progress: map[string]int64{}}}
	a.Store = openStore(t, a.world)
	s := New(Options{Store: a, Broker: a, Clock: a.clock, Online: func(*message.Record) bool { return a.online }})
	s.SetMaster(true)
	t.Cleanup(func() {
		s.SetMaster(false)
		require.NoError(t, a.Close())
	})
	r, err := s.currentLeadership(t.Context())
	require.NoError(t, err)
	a.prepare(t, "paid")
	return a, func(d time.Duration) {
		a.pass(d)
		require.NoError(t, a.WaitDispatchedPos(t.Context(), a.Max()))
		s.pass(t.Context(), r)
		require.NoError(t, a.WaitDispatchedPos(t.Context(), a.Max()))
	}
}

func (a *absent) end(topic string) int64 {
	_, high, _ := a.QueueRange(topic, 0)
	return high
}

// Proves that a transaction without a producer is written again every ten minutes, and given up after its time, towards which a
// long stop of the broker counts little.
func TestUnaskedIsGivenUpByTime(t *testing.T) {
	a, after := startAbsent(t)
	for range 60 {
		after(time.Minute)
	}
	require.EqualValues(t, 6, a.end(format.HalfTopic))
	after(1000 * time.Hour)
	for range 69 {
		after(time.Hour)
	}
	require.Zero(t, a.end(format.GivenUpTopic))
	after(time.Hour)
	require.EqualValues(t, 1, a.end(format.GivenUpTopic))
	require.Empty(t, a.checks)
}

// Proves that a check which could not be sent does not count.
func TestLostCheckDoesNotCount(t *testing.T) {
	a, after := startAbsent(t)
	a.online, a.deaf = true, true
	for range 3 * testCheckMax {
		after(time.Minute)
	}
	require.Zero(t, a.end(format.GivenUpTopic))
	a.deaf = false
	for range testCheckMax + 1 {
		after(time.Minute)
	}
	require.Len(t, a.checks, testCheckMax)
	require.EqualValues(t, 1, a.end(format.GivenUpTopic))
}
