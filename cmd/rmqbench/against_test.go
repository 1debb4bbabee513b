package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// Proves that lots decide which build begins a turn: neither does one always begin, nor do they take turns at it.
func TestAgainstDrawsLots(t *testing.T) {
	labtest.Long(t)
	const seed = "--seed=1"
	t.Log(seed)
	dir := filepath.Join(t.TempDir(), "run")
	out, err := exec.CommandContext(t.Context(), "rmqbench", "run", "--against=rmqbench", "--driver=null", "--rate=max",
		"--duration=20ms", "--warmup=0s", "--settle=0s", "--reps=6", seed, "--out="+dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	turns := func(side string) []*results.Rep {
		st, err := results.Open(filepath.Join(dir, side))
		require.NoError(t, err)
		run, err := st.Load()
		require.NoError(t, err)
		return run.Cells[0].Reps
	}
	a, b := turns("a"), turns("b")
	first := ""
	for i := range a {
		if a[i].Closed.Started.Before(b[i].Closed.Started) {
			first += "A"
		} else {
			first += "B"
		}
	}
	require.Len(t, first, 6)
	require.NotContains(t, []string{"AAAAAA", "BBBBBB", "ABABAB", "BABABA"}, first)
}

// Proves that both programs get the flags that a command has filled in for the user.
func TestAgainstPassesGivenFlagsOn(t *testing.T) {
	f := parsed(t, "--against=other --quick --duration=90s")
	f.quickly()
	require.Subset(t, flagsForTurns(f.all), []string{"--topics=1,256", "--duration=90s"})
}
