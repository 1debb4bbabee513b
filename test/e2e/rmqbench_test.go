package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// noValidMeasurement is the exit code after a busy machine has spoilt a measurement. Lost messages and early
// acknowledgements exit with 1.
const noValidMeasurement = 3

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

	if cmd.ProcessState.ExitCode() != noValidMeasurement {
		require.NoError(t, err)
	}
	require.Regexp(t, `none\s+lost`, string(out))
	require.FileExists(t, filepath.Join(dir, "run", "report.html"))
}

// Proves that both of Apache's Java clients load Apache's broker and rmq: no send fails, every message is read back, and
// each consumer group gets it once. No figure is judged.
func TestInstalledJavaClients(t *testing.T) {
	if os.Getenv("RMQBENCH_PEERS") == "" {
		t.Skip("run make suite NAME=java-clients")
	}
	bin := t.TempDir()
	require.NoError(t, labtest.Programs(t.Context(), bin))
	for _, driver := range []string{"rocketmq-java", "ours-java", "rocketmq-grpc", "ours-grpc"} {
		t.Run(driver, func(t *testing.T) {
			const load = "run --flush=sync --rate=20 --consumers=3 --groups=2 --reps=2 --duration=2s --server-warmup=0s --settle=0s --no-probe --out=run"
			cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "rmqbench"), append(strings.Fields(load), "--driver="+driver)...)
			cmd.Dir = t.TempDir()
			out, err := cmd.CombinedOutput()
			t.Logf("%s", out)
			if cmd.ProcessState.ExitCode() != noValidMeasurement {
				require.NoError(t, err)
			}

			store, err := results.Open(filepath.Join(cmd.Dir, "run"))
			require.NoError(t, err)
			all, err := store.Load()
			require.NoError(t, err)
			require.Empty(t, all.Manifest.Absent)
			require.Len(t, all.Cells[0].Reps, 2)
			for _, rep := range all.Cells[0].Reps {
				r := rep.Open
				require.True(t, r.Verify.OK(), r.Verify.Said())
				require.Positive(t, r.Verify.Acked)
				require.Zero(t, r.Counts.Failed)
				once := results.GroupRead{Read: r.Verify.Acked}
				require.Equal(t, []results.GroupRead{once, once}, r.Groups)
			}
		})
	}
}
