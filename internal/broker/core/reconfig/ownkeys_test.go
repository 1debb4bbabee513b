package reconfig

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/conf"
)

// Proves that each key which may be left to a machine is a live key, so that a renamed one does not become shared by mistake.
func TestOwnKeys(t *testing.T) {
	live := map[string]bool{}
	for _, k := range conf.KnownKeys() {
		live[k.Name] = k.Live
	}
	for _, key := range ownKeys {
		require.True(t, live[key], key)
		require.Empty(t, sharedKeys()[key], key)
	}
	for _, key := range []string{"authenticationEnabled", "authorizationEnabled", "anonymousAdminFrom", "fileReservedTime", "writeForwardingEnable"} {
		require.Equal(t, key, sharedKeys()[key])
	}
}
