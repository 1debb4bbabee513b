package proxy

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
)

// Proves who waits for a server, and for how long, while it responds, freezes, returns and loses the key.
func TestMemo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trip, frozen, gone = time.Millisecond, -1, -2
		tasks := run.New(t.Context(), "test")
		var m memo[int64]
		var server, fetches atomic.Int64
		fetch := func(_ context.Context, old int64) (int64, error) {
			fetches.Add(1)
			value := server.Load()
			time.Sleep(trip)
			switch value {
			case frozen:
				time.Sleep(routeWait)
				return old, errSilent
			case gone:
				return old, errNoTopic
			}
			return value, nil
		}

		for _, step := range []struct {
			name             string
			server, want     int64
			after, age, wait time.Duration
			fetches          int64
		}{
			{name: "unknown", server: 1, want: 1, age: routeAge, wait: trip, fetches: 1},
			{name: "fresh", server: 2, want: 1, age: routeAge},
			{name: "outdated", server: 2, want: 1, after: routeAge, age: routeAge, fetches: 1},
			{name: "during the refresh", server: 2, want: 1, age: routeAge},
			{name: "newest, during the refresh", server: 3, want: 3, after: trip / 2, wait: trip + trip/2, fetches: 1},
			{name: "long unused", server: 4, want: 4, after: time.Hour, age: routeAge, wait: trip, fetches: 1},
			{name: "just frozen", server: frozen, want: 4, after: time.Second, wait: refreshWait, fetches: 1},
			{name: "overdue", server: frozen, want: 4},
			{name: "known to be silent", server: frozen, want: 4, after: 30 * time.Second, fetches: 1},
			{name: "back", server: 5, want: 4, after: routeAge + trip, age: routeAge, fetches: 1},
			{name: "refreshed", server: 5, want: 5, after: time.Second, age: routeAge},
			{name: "deleted", server: gone, want: gone, wait: trip, fetches: 1},
			{name: "created again", server: 6, want: 6, age: routeAge, wait: trip, fetches: 1},
		} {
			time.Sleep(step.after)
			server.Store(step.server)
			began := time.Now()
			got, err := m.get(t.Context(), tasks, "key", step.age, fetch)
			if err != nil {
				require.ErrorIs(t, err, errNoTopic, step.name)
				got = gone
			}
			require.Equal(t, step.want, got, step.name)
			require.Equal(t, step.wait, time.Since(began), step.name)
			synctest.Wait()
			require.Equal(t, step.fetches, fetches.Swap(0), step.name)
		}
		require.NoError(t, tasks.Wait())
	})
}

// Proves that a panic in a refresh does not end the process, and that the next call fetches the value again.
func TestMemoSurvivesPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m memo[int]
		tasks := run.New(t.Context(), "test")
		fetches := 0
		fetch := func(context.Context, int) (int, error) {
			if fetches++; fetches == 2 {
				panic("planted")
			}
			return fetches, nil
		}
		for _, want := range []int{1, 1, 3} {
			got, err := m.get(t.Context(), tasks, "key", time.Second, fetch)
			require.NoError(t, err)
			require.Equal(t, want, got)
			time.Sleep(1500 * time.Millisecond)
		}
		require.NoError(t, tasks.Wait())
	})
}
