package console

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that guesses are slowed even if they come at once, that the right password still gets in, and that other
// names give an address only a few more lanes.
func TestGuessesAreSlowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle()
		l := th.laneOf(netip.MustParseAddr("192.0.2.1"), "ann")
		began := time.Now()
		var guesses sync.WaitGroup
		for range 100 {
			guesses.Go(func() { l.try(t.Context(), func() bool { return false }) })
		}
		guesses.Wait()
		require.Greater(t, time.Since(began), 90*time.Second)

		for _, want := range []time.Duration{time.Second, 0} {
			began = time.Now()
			require.Zero(t, l.try(t.Context(), func() bool { return true }))
			require.Equal(t, want, time.Since(began))
		}
		time.Sleep(forgetAfter)
		require.Equal(t, 1, l.try(t.Context(), func() bool { return false }))

		lanes := map[*lane]bool{}
		for i := range 1000 {
			lanes[th.laneOf(netip.MustParseAddr(fmt.Sprint("2001:db8::", i)), fmt.Sprint(i))] = true
		}
		require.Len(t, lanes, 8)
	})
}
