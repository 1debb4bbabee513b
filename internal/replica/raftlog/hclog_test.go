package raftlog

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Hazard H17: proves that an error of the library names a member without reading its address.
func TestErrorOmitsAddress(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	log := newBridge(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	log.Error("failed to pipeline appendEntries", "peer", raft.Server{ID: "n1#1", Address: "torn"})
	require.Contains(t, out.String(), "peer=n1#1\n")
}
