package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// Proves that the driver rmq gives the cells and the recorded flag of its stored name.
func TestDriverRMQ(t *testing.T) {
	plan := func(args string) ([]results.Cell, string) {
		var f runFlags
		f.declare(pflag.NewFlagSet("run", pflag.ContinueOnError))
		require.NoError(t, f.all.Parse(strings.Fields(args)))
		f.chooseDriver()
		cells, err := f.allCells()
		require.NoError(t, err)
		return cells, f.effective()["driver"]
	}
	for _, args := range []string{"--driver=rmq", "--driver=rmq,kafka", "--driver=wire --also=--driver=rmq"} {
		cells, flag := plan(args)
		wantCells, wantFlag := plan(strings.ReplaceAll(args, "rmq", "ours"))
		require.Equal(t, wantCells, cells, args)
		require.Equal(t, wantFlag, flag, args)
	}
}
