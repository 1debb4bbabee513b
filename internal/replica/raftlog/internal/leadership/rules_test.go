package leadership

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that the time for which a disk hangs is counted from the last sync that went on, or from when there was something
// to sync, and that neither a process which was stopped for an hour nor a shorter flush interval makes the disk look stuck.
func TestStall(t *testing.T) {
	now := time.Unix(1000, 0)
	var p progress
	patience := 10 * time.Second
	look := func(after time.Duration, flushed, written int64) time.Duration {
		now = now.Add(after)
		return p.stall(now, time.Second, flushed, written, patience)
	}
	require.Zero(t, look(time.Second, 5, 5))
	require.Equal(t, time.Second, look(time.Second, 5, 9))
	require.Equal(t, 2*time.Second, look(time.Second, 5, 9))
	require.Equal(t, 3*time.Second, look(time.Hour, 5, 9), "it was stopped")
	require.Equal(t, 4*time.Second, look(time.Second, 5, 12))
	require.Zero(t, look(time.Second, 6, 12), "it goes on")
	require.Equal(t, time.Second, look(time.Second, 6, 12))
	require.Zero(t, look(time.Second, 12, 12))
	require.Equal(t, time.Second, look(time.Second, 12, 13))
	require.Equal(t, 2*time.Second, look(time.Second, 12, 13))
	patience = time.Second
	require.Zero(t, look(time.Second, 12, 13), "what was in no hurry has all of the new time")
	require.Equal(t, time.Second, look(time.Second, 12, 13))
}

// Proves that only a large difference counts, and none to a member that has sent no measurement.
func TestSlowerPart(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		a, b Speed
		want string
	}{
		{Speed{Write: 20 * ms}, Speed{Write: ms / 10}, ""},
		{Speed{Write: 900 * ms}, Speed{Write: 300 * ms}, ""},
		{Speed{Write: 50 * ms}, Speed{Write: ms}, PartDisk},
		{Speed{Trip: 60 * ms}, Speed{Trip: ms}, ""},
		{Speed{Trip: 200 * ms}, Speed{Trip: ms}, PartLink},
		{Speed{Write: time.Second, Trip: time.Second}, Speed{}, ""},
	} {
		require.Equal(t, c.want, slowerPart(c.a, c.b), "%+v", c)
	}
}

// Proves in which order survivors campaign, whatever each of them has heard of the other: never two within half a stagger.
func TestTakeOverQueue(t *testing.T) {
	t.Parallel()
	heard := func(ahead bool) rank {
		if ahead {
			return rank{ahead: 1}
		}
		return rank{}
	}
	for _, longer := range []bool{false, true} { // the second has the longer log
		for _, first := range []rank{heard(longer), {silent: 1}} {
			for _, second := range []rank{heard(!longer), {silent: 1, below: 1}} {
				apart := (first.wait() - second.wait()).Abs()
				require.GreaterOrEqual(t, apart, Stagger/2, "%+v and %+v", first, second)
			}
		}
	}
	require.Positive(t, rank{busy: true}.wait(), "another one asks for votes")
}
