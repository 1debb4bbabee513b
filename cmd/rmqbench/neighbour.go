package main

import (
	"os"

	"github.com/spf13/cobra"

	"rmq/internal/bench/harness"
)

const neighbourCmd = "neighbour"

// neighbourCommand returns the command line of that process, or nil if this program cannot be found.
func neighbourCommand() []string {
	self, err := os.Executable()
	if err != nil {
		return nil
	}
	return []string{self, neighbourCmd}
}

// newNeighbourCmd makes the command that a cell with --neighbour starts as a child process.
func newNeighbourCmd() *cobra.Command {
	return &cobra.Command{
		Use:    neighbourCmd,
		Short:  "Send beside the load of another rmqbench, over standard input and output",
		Hidden: true,
		Args:   args(cobra.NoArgs, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			drivers, err := remoteDrivers()
			if err != nil {
				return err
			}
			return harness.ServeNeighbour(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout(), drivers)
		},
	}
}
