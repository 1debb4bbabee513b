package reconfig

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a member's switch binds the leader only if it is still on, and the member has all changes of the group.
func TestTurnedOn(t *testing.T) {
	key := switchKeys[0]
	others := []replica{{id: "n1", keys: map[string]string{key: "true"}, standing: standing{ConfigApplied: 1}}}
	d := &configDifference{key: key, there: "true", node: others[0].name()}
	require.True(t, turnedOn(others, d, 1))
	require.False(t, turnedOn(others, d, 2))
	others[0].keys[key] = "false"
	require.False(t, turnedOn(others, d, 1))
}
