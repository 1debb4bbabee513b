package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/drive"
	"rmq/internal/lab/labtest"
)

// Proves that --resume measures only the missing rows, that --add replaces those that it measures, and that neither takes
// another load.
func TestPowerCutsAddUp(t *testing.T) {
	labtest.Needs(t, labtest.Need{What: "a drive", Missing: drive.Missing})
	out := t.TempDir()
	powercut := func(want int, flags string) string {
		cmd := exec.CommandContext(t.Context(), "rmqbench", strings.Fields("powercut --disk=512MiB --segment=4MiB --rate=500 --out="+out+" "+flags)...)
		printed, err := cmd.CombinedOutput()
		require.Equal(t, want, cmd.ProcessState.ExitCode(), "%v\n%s", err, printed)
		return string(printed)
	}
	runs := func() map[string]string {
		run, err := powerCutsIn(out)
		require.NoError(t, err)
		ids := map[string]string{}
		for rep := range run.Measurements {
			require.NotContains(t, ids, rep.Cell.Flush)
			ids[rep.Cell.Flush] = rep.RunID
		}
		return ids
	}

	require.Contains(t, powercut(exitUsage, "--add"), "--add needs the --out of earlier power cuts")
	require.Regexp(t, `powercut .* 0 +kept`, powercut(exitOK, "--flush=sync --duration=500ms"))
	first := runs()
	require.Contains(t, powercut(exitUsage, "--flush=sync"), "use --add or --resume")
	require.Contains(t, powercut(exitUsage, "--add --duration=2s"), "use --duration=0.5s")

	powercut(exitOK, "--resume")
	resumed := runs()
	require.Equal(t, first["sync"], resumed["sync"])
	require.NotEmpty(t, resumed["async"])

	powercut(exitOK, "--flush=sync --add")
	require.NotEqual(t, first["sync"], runs()["sync"])
	require.Equal(t, resumed["async"], runs()["async"])
}
