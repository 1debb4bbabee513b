package engine

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
)

// TestClockAhead proves that a wall clock which is days ahead for a while costs no message, and that messages expire by it once it has stayed there.
func TestClockAhead(t *testing.T) {
	s := open(t, small(vfstest.NewHeap(), "/s"))
	defer s.Close()
	fill(t, s, 7, 250)
	require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
	require.NoError(t, s.Checkpoint(t.Context()))
	removed := 0
	c := nightCleaner(s, RetentionOptions{}, func(CleanEvent) { removed++ })
	right := c.clock
	require.NoError(t, c.round(context.Background(), false))
	c.clock = func() time.Time { return right().Add(5 * 24 * time.Hour) }
	for range 3 {
		require.NoError(t, c.round(context.Background(), false))
	}
	require.Zero(t, removed)

	c.passed.began = c.passed.began.Add(-2 * clockTrust) // as if so much time had passed
	require.NoError(t, c.round(context.Background(), false))
	require.NotZero(t, removed)
}

// TestPassed proves by which time segments age: the wall clock when it goes with the time that has passed, or is set back, and else what is certain.
func TestPassed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p passed
		log := slog.New(slog.DiscardHandler)
		ahead := time.Duration(0)
		now := func() time.Duration {
			wall := time.Now().Round(0).Add(ahead)
			return wall.Sub(p.now(wall, log))
		}
		require.Zero(t, now())
		for _, step := range []struct {
			wait, ahead, doubted time.Duration
		}{
			{2 * time.Hour, 0, 0},
			{time.Hour, 30 * time.Second, 0},                               // a time server corrects
			{time.Minute, 100 * time.Hour, 100*time.Hour - 30*time.Second}, // a time server is wrong
			{30 * time.Minute, 100 * time.Hour, 100*time.Hour - 30*time.Second},
			{time.Minute, 0, 0}, // and right again
			{time.Minute, 50 * time.Hour, 50 * time.Hour},
			{clockTrust, 50 * time.Hour, 0}, // the host has slept
			{time.Minute, -time.Hour, 0},    // set back
		} {
			time.Sleep(step.wait)
			ahead = step.ahead
			require.Equal(t, step.doubted, now(), step)
		}
	})
}
