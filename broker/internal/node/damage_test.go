package node

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/vfs"
)

// Proves that I/O errors make no reader skip a message, however long they last.
func TestIOErrorsSkipNoMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{Log: slog.New(slog.DiscardHandler)}
		for range 100 {
			require.False(t, n.passOver(&engine.ReadQuery{Topic: "T"}, 0, 1, vfs.ErrIO))
			time.Sleep(10 * time.Second)
		}
		require.True(t, n.Damage.WaitsForDisk())
	})
}
