package msgstore

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/env"
)

// Proves that I/O errors make no reader skip a message, however long they last.
func TestIOErrorsSkipNoMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(&env.Env{Log: slog.New(slog.DiscardHandler)}, nil)
		for range 100 {
			require.False(t, n.passOver(&engine.ReadQuery{Topic: "T"}, 0, 1, vfs.ErrIO))
			time.Sleep(10 * time.Second)
		}
		require.True(t, n.Damage.WaitsForDisk())
	})
}

// Proves that lost messages are counted once, wherever readers enter their range.
func TestLostRangeIsCountedOnce(t *testing.T) {
	n := New(&env.Env{Log: slog.New(slog.DiscardHandler)}, nil)
	for _, offset := range []int64{500, 700, 100, 101, 500} {
		require.True(t, n.passOver(&engine.ReadQuery{Topic: "T", Offset: offset}, offset*200, 1000-offset, &engine.CorruptionError{}))
	}
	require.EqualValues(t, 900, n.Damage.Passed.Load())
}
