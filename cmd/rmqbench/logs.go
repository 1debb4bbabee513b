package main

import (
	"os"
	"runtime"
	"slices"

	"github.com/spf13/cobra"

	"rmq/cmd/rmqbench/internal/logs"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

const engineGuest = "engine-guest"

// addLogs adds the drivers of the other embedded logs. Beside them the engine is killed as they are.
func addLogs(drivers map[string]harness.Driver, cells []results.Cell, home string) error {
	for _, d := range logs.Drivers(home) {
		drivers[d.Name()] = d
	}
	if runtime.GOOS != "linux" || !slices.ContainsFunc(cells, func(c results.Cell) bool { return factor.IsLog(c.Driver) }) {
		return nil
	}
	self, err := os.Executable()
	engine := logs.Engine{Program: []string{self, engineGuest}}
	drivers[engine.Name()] = engine
	return err
}

// newEngineGuestCmd makes the command in which the engine is killed.
func newEngineGuestCmd() *cobra.Command {
	return &cobra.Command{
		Use:    engineGuest,
		Short:  "Run the engine for another rmqbench",
		Hidden: true,
		Args:   args(cobra.NoArgs, "no arguments"),
		RunE:   func(cmd *cobra.Command, _ []string) error { return logs.ServeEngine(cmd.Context()) },
	}
}
