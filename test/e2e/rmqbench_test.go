package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that README's main command works with the real programs, outside the checkout: it starts a raft group, loads
// it, reads every message back and writes its report. No figure is judged.
func TestMainCommand(t *testing.T) {
	labtest.Long(t)
	dir := t.TempDir()
	require.NoError(t, labtest.Programs(t.Context(), filepath.Join(dir, "bin")))

	const briefly = " --reps=1 --duration=500ms --warmup=0s --settle=0s --no-probe --segment=4MiB --max-bytes=64MiB --out=run"
	cmd := exec.CommandContext(t.Context(), filepath.Join(dir, "bin", "rmqbench"), strings.Fields("--flush=sync --repl=raft"+briefly)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)

	// A busy machine can spoil a measurement. Lost messages and early acknowledgements exit with 1.
	const noValidMeasurement = 3
	if cmd.ProcessState.ExitCode() != noValidMeasurement {
		require.NoError(t, err)
	}
	require.Regexp(t, `none\s+lost`, string(out))
	require.FileExists(t, filepath.Join(dir, "run", "report.html"))
}
