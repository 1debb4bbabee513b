package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// Proves that --by takes factors and levels as run does, and names the choices otherwise.
func TestBy(t *testing.T) {
	cells, err := parsed(t, "--repl=sync,raft --link-delay=0,1ms,30ms --load=waiting,streaming --size=1KiB,2KiB --topic-kind=ordinary,lite").cells()
	require.NoError(t, err)
	run := &results.Run{Manifest: &results.Manifest{Cells: cells}}
	for _, c := range cells {
		run.Cells = append(run.Cells, &results.CellRuns{Cell: c})
	}
	for by, want := range map[string]struct {
		name, b, a string
		inA        int
	}{
		"link-delay=30ms,0":   {"link_delay", "30ms", "0s", 16},
		"link_delay=0.03s":    {"link_delay", "30ms", "0s", 32},
		"load=streaming":      {"window", "256", "1", 24},
		"repl=group,sync":     {"repl", "raft", "sync", 24},
		"size=2048":           {"size", "2KiB", "1KiB", 24},
		"topic-kind=ordinary": {"topic_kind", "", "lite", 24},
	} {
		b, a, err := splitBy(run, by)
		require.NoError(t, err, by)
		require.Equal(t, want.b, b.Cells[0].Cell.Level(want.name), by)
		require.Equal(t, want.a, a.Cells[0].Cell.Level(want.name), by)
		require.Len(t, a.Cells, want.inA, by)
	}
	_, _, err = splitBy(run, "link-delay=5ms")
	require.ErrorContains(t, err, "use one or two of 0s, 1ms, 30ms")
	_, _, err = splitBy(run, "flush=sync")
	require.ErrorContains(t, err, "it varies repl, ")
}
