package metadata_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/metadata"
)

// Proves that a misspelt quota is rejected, but that one which is already stored can be sent back and removed.
func TestMisspeltQuota(t *testing.T) {
	stored := map[string]string{"quotas.receive.messages": "5"}
	_, err := metadata.AlterGroupAttributes(nil, stored)
	require.ErrorContains(t, err, "use quota.receive.messages")

	next, err := metadata.AlterGroupAttributes(stored, stored)
	require.NoError(t, err)
	require.Equal(t, stored, next)
	next, err = metadata.AlterGroupAttributes(stored, map[string]string{"-quotas.receive.messages": ""})
	require.NoError(t, err)
	require.Empty(t, next)
}
