//go:build seaweedfs

package seaweed

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that the tests of buckets, which use an S3 server in the process, pass against a real one too.
func TestSuite(t *testing.T) {
	program, err := Program("../../../bin/peers")
	require.NoError(t, err)
	program, err = filepath.Abs(program)
	require.NoError(t, err)
	s, err := Start(t.Context(), program, t.TempDir())
	require.NoError(t, err)
	defer s.Kill()

	for _, args := range [][]string{
		{"rmq/internal/disk/objectstore"},
		{"rmq/internal/broker/addon/tiering/tier", "-run", "FaultyBucket|Outage|OtherBucket|DeletedTopic"},
		{"rmq/internal/broker", "-run", "^TestTier|^TestRestore"},
	} {
		cmd := exec.CommandContext(t.Context(), "go", append([]string{"test", "-count=1"}, args...)...)
		cmd.Env = append(os.Environ(), "RMQ_TEST_S3="+s.URL)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s\nSeaweedFS:\n%s", out, s.LastLines())
	}
}
