package repeat_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/repeat"
)

// Proves each way in which a wait ends, and that only UntilStalled outlasts its patience while there is progress.
func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		upTo20 := func() error {
			calls++
			return fmt.Errorf("at %d", min(calls, 20))
		}
		require.EqualError(t, repeat.Until(t.Context(), 3*time.Second, time.Second, upTo20), "at 5 (gave up after 3s)")
		require.ErrorIs(t, repeat.UntilStalled(t.Context(), 3*time.Second, time.Second, upTo20), repeat.ErrGaveUp)
		require.Equal(t, 24, calls)

		require.NoError(t, repeat.Until(t.Context(), 0, time.Second, func() error { return nil }))
		require.Equal(t, io.EOF, repeat.Until(t.Context(), time.Hour, time.Second, func() error { return repeat.Final(io.EOF) }))

		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, io.ErrClosedPipe)
		defer cancel()
		require.Equal(t, io.ErrClosedPipe, repeat.Until(ctx, time.Hour, time.Second, upTo20))
	})
}

// Proves that Each visits every number once, and that an error reaches the caller and cancels the other calls.
func TestEach(t *testing.T) {
	for _, n := range []int{0, 2, 3, 100} {
		visits := make([]int, n)
		require.NoError(t, repeat.Each(t.Context(), "test", 3, n, func(_ context.Context, i int) error {
			visits[i]++
			return nil
		}))
		require.Equal(t, slices.Repeat([]int{1}, n), visits)
	}

	require.ErrorIs(t, repeat.Each(t.Context(), "test", 3, 100, func(ctx context.Context, i int) error {
		if i == 2 {
			return io.EOF
		}
		<-ctx.Done()
		return ctx.Err()
	}), io.EOF)
}
