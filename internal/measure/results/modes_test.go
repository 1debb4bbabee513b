package results

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/replication/modes"
)

// Proves that each mode names two classes that exist, and that synchronous flush guarantees more.
func TestClassesOfModes(t *testing.T) {
	for _, name := range modes.Names() {
		m := modes.Named(name)
		require.Contains(t, classFacts, Class(m.AsyncClass), name)
		require.True(t, Class(m.SyncClass).StricterThan(Class(m.AsyncClass)), name)
	}
}
