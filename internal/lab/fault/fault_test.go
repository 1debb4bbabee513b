package fault_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/replication/modes"
)

// Proves that each mode of the registry has its own columns, with a guarantee in every row.
func TestEveryMode(t *testing.T) {
	for _, name := range modes.Names() {
		repl, _ := fault.Levels(fault.Mode(name, "sync"))
		require.Equal(t, name, repl, "give the mode its own letter in Mode")
		require.Contains(t, fault.PopKills, name)
	}
	for _, row := range fault.Matrix {
		require.Len(t, row.Promises, 2*len(modes.Names()), row.ID)
	}
}
