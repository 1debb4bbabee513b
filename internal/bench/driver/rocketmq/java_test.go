package rocketmq_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/driver/rocketmq"
	"rmq/internal/measure/results"
)

// Proves that both sides of the Java clients reject a factor that would have no effect.
func TestJavaRejectsIgnoredFactors(t *testing.T) {
	plain := results.Cell{Flush: "sync", Repl: "none", Write: "pwrite", Topics: 1, Queues: 8, Producers: 64, Window: 1, Consumers: 2}
	for _, s := range []peer.System{rocketmq.JavaOnApache, rocketmq.JavaOnRMQ, rocketmq.GRPCOnApache, rocketmq.GRPCOnRMQ} {
		set, err := s.Setting(plain)
		require.NoError(t, err)
		require.Equal(t, peer.Setting{Flush: "sync", Nodes: 1}, set)

		for want, change := range map[string]func(*results.Cell){
			"--repl=raft":  func(c *results.Cell) { c.Repl = "raft" },
			"--window=256": func(c *results.Cell) { c.Window = 256 },
			"--write":      func(c *results.Cell) { c.Write = "mmap" },
			"read=pread":   func(c *results.Cell) { c.Extra = map[string]string{"read": "pread"} },
		} {
			c := plain
			change(&c)
			_, err := s.Setting(c)
			require.ErrorContains(t, err, want)
		}
	}
}

// Proves that both sides of the gRPC client reject consumers that would not all subscribe alike, or not all start.
func TestGRPCRejectsUnevenConsumers(t *testing.T) {
	for _, s := range []peer.System{rocketmq.GRPCOnApache, rocketmq.GRPCOnRMQ} {
		_, err := s.Setting(results.Cell{Repl: "none", Write: "pwrite", Topics: 100, Queues: 8})
		require.NoError(t, err)
		_, err = s.Setting(results.Cell{Repl: "none", Write: "pwrite", Topics: 100, Queues: 8, Consumers: 2})
		require.ErrorContains(t, err, "--topics=1")
		_, err = s.Setting(results.Cell{Repl: "none", Write: "pwrite", Topics: 1, Queues: 8, Consumers: 16})
		require.ErrorContains(t, err, "--queues=16")
	}
}

// Proves that both sides of the gRPC client look for what make peer-rocketmq-grpc installs, and report its versions.
func TestGRPCInstallation(t *testing.T) {
	peers := t.TempDir()
	apache := filepath.Join(peers, rocketmq.GRPCOnApache.Name())
	ours := filepath.Join(peers, rocketmq.GRPCOnRMQ.Name())
	require.Contains(t, rocketmq.GRPCOnApache.Missing(apache), "no rocketmq-proxy in "+apache)
	require.Contains(t, rocketmq.GRPCOnRMQ.Missing(ours), "no rocketmq-client-java in "+apache)

	require.NoError(t, os.MkdirAll(filepath.Join(apache, "client"), 0o755))
	for _, jar := range []string{"rocketmq-proxy-5.5.0.jar", "rocketmq-client-5.5.0.jar", "client/rocketmq-client-java-5.2.2.jar"} {
		require.NoError(t, os.WriteFile(filepath.Join(apache, jar), nil, 0o644))
	}
	cell := results.Cell{Flush: "sync", Repl: "none"}
	require.Equal(t, "5.5.0", rocketmq.GRPCOnApache.Describe(apache, cell).Version)
	for home, s := range map[string]peer.System{apache: rocketmq.GRPCOnApache, ours: rocketmq.GRPCOnRMQ} {
		config := s.Describe(home, cell).Config
		require.Equal(t, "Java 5.2.2", config["client"])
		require.Equal(t, "SYNC_FLUSH", config["flushDiskType"])
	}
}
