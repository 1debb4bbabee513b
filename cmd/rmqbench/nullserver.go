package main

import (
	"github.com/spf13/cobra"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/measure/factor"
)

// newNullServerCmd makes the command that the driver null-server starts as a child process.
func newNullServerCmd() *cobra.Command {
	var addr string
	cmd := &cobra.Command{
		Use:    factor.NullServer,
		Short:  "Acknowledge sends without storing them",
		Hidden: true,
		Args:   args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return wire.ServeNull(cmd.Context(), addr)
		},
	}
	cmd.Flags().StringVar(&addr, "listen", "127.0.0.1:0", "address")
	return cmd
}
