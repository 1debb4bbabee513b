package fault_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/results"
)

// Proves that every event of rmqbench failover is a row.
func TestEvents(t *testing.T) {
	for _, name := range results.FailoverEvents() {
		require.NotNil(t, fault.Event(name), name)
	}
}
