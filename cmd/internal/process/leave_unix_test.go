//go:build unix

package process

import (
	"context"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// stopOnBoot signals this process when the daemon has printed its first line.
type stopOnBoot struct{}

func (stopOnBoot) Write(p []byte) (int, error) {
	if strings.HasPrefix(string(p), "boot success") {
		return len(p), syscall.Kill(os.Getpid(), syscall.SIGTERM)
	}
	return len(p), nil
}

// Proves that a second signal ends the wait for clients, and that the stop is still clean.
func TestSecondSignalEndsLeave(t *testing.T) {
	var steps []string
	r := &Running{
		Role: "broker",
		Boot: "boot success",
		Leave: func(ctx context.Context) {
			require.NoError(t, ctx.Err())
			require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
			<-ctx.Done()
			steps = append(steps, "leave")
		},
		Shutdown: func(ctx context.Context) error {
			steps = append(steps, "shut down")
			return ctx.Err()
		},
	}
	require.Equal(t, ExitOK, Main(fake(t.TempDir(), r, nil), nil, stopOnBoot{}, io.Discard))
	require.Equal(t, []string{"leave", "shut down"}, steps)
}
