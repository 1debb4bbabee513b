package server

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/cmd/internal/process"
	"rmq/engine"
)

// Proves that a disk which fails while the broker stops gives the exit code of a disk failure.
func TestDiskFailsDuringShutdown(t *testing.T) {
	var coder process.ExitCoder
	require.ErrorAs(t, withDiskFailure(fmt.Errorf("close: %w", engine.ErrPoisoned), nil), &coder)
	require.Equal(t, 5, coder.ExitCode())
	require.NotErrorAs(t, withDiskFailure(os.ErrClosed, nil), &coder)
	require.NoError(t, withDiskFailure(nil, nil))
}
