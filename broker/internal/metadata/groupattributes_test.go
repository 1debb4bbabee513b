package metadata

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a misspelt quota is rejected, but that one which is already stored can be sent back and removed.
func TestMisspeltQuota(t *testing.T) {
	stored := map[string]string{"quotas.receive.messages": "5"}
	_, err := AlterGroupAttributes(nil, stored)
	require.ErrorContains(t, err, "use quota.receive.messages")

	next, err := AlterGroupAttributes(stored, stored)
	require.NoError(t, err)
	require.Equal(t, stored, next)
	next, err = AlterGroupAttributes(stored, map[string]string{"-quotas.receive.messages": ""})
	require.NoError(t, err)
	require.Empty(t, next)
}
