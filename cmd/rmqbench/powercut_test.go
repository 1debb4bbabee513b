package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// Proves that --add replaces the rows that are played again, keeps the others in their order, and refuses another load.
func TestPowerCutAdd(t *testing.T) {
	row := func(driver string, acked int) *results.Cut {
		return &results.Cut{Cell: results.Cell{Driver: driver, Flush: "sync", Repl: "none"}, Trials: []results.CutTrial{{Acked: acked}}}
	}
	f := cutFlags{add: true}
	f.runFlags = *parsed(t, "--duration=2s")
	f.out = t.TempDir()
	_, err := f.begin(nil, time.Second)
	require.ErrorContains(t, err, "--add needs the --out of earlier power cuts")

	first := &results.PowerCuts{Command: []string{"first"}, LoadS: 1, Systems: []*results.Cut{row("kafka", 1), row("nats", 2)}}
	require.NoError(t, first.Write(f.out))
	_, err = f.begin(nil, 2*time.Second)
	require.ErrorContains(t, err, "use --duration=1s")

	run, err := f.begin([]string{"second"}, time.Second)
	require.NoError(t, err)
	run.Put(row("ours", 3))
	run.Put(row("kafka", 4))
	require.Equal(t, []*results.Cut{row("kafka", 4), row("nats", 2), row("ours", 3)}, run.Systems)
	require.Equal(t, []string{"first"}, run.Command)
	require.Equal(t, [][]string{{"second"}}, run.Added)
}

// Proves that rows which differ only in their write mode or in a key neither replace nor vouch for each other, and that
// a row of an earlier release has the default settings.
func TestPowerCutRows(t *testing.T) {
	released := results.Cell{Driver: "ours", Flush: "sync", Repl: "none"}
	pwrite, mmap := released, released
	pwrite.Write = "pwrite"
	mmap.Write = "mmap"
	keyed := pwrite.With(map[string]string{"set.messageIndexEnable": "false"})

	run := &results.PowerCuts{}
	put := func(c results.Cell) { run.Put(&results.Cut{Cell: c, Trials: []results.CutTrial{{Acked: 1, BackS: 1}}}) }
	put(released)
	require.True(t, run.Has(pwrite, 1))
	for _, c := range []results.Cell{mmap, keyed} {
		require.False(t, run.Has(c, 1))
		require.Nil(t, run.Of(c))
		put(c)
	}
	put(pwrite)
	require.Len(t, run.Systems, 3)

	var table strings.Builder
	require.NoError(t, report.NewPowerCuts(run).Markdown(&table))
	require.Contains(t, table.String(), "rmq, mmap writes")
	require.Contains(t, table.String(), "messageIndexEnable=false")
}
