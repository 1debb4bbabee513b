package cluster_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
)

// Proves that the advice for a missing peer works with and without the source beside the program.
func TestInstallAdvice(t *testing.T) {
	require.Regexp(t, "^clone the source.*`make peers`.*RMQBENCH_PEERS", cluster.InstallAdvice(filepath.Join(t.TempDir(), "bin", "peers"), "peers"))

	source, err := filepath.Abs("../../..")
	require.NoError(t, err)
	t.Setenv("RMQBENCH_PEERS", "../../../bin/peers")
	dir, err := cluster.PeersDir()
	require.NoError(t, err)
	require.Equal(t, "run `make peers` in "+source, cluster.InstallAdvice(dir, "peers"))
}
