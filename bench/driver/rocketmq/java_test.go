package rocketmq_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/bench/driver/peer"
	"rmq/bench/driver/rocketmq"
	"rmq/results"
)

// Proves that both sides of the Java client reject a factor that would have no effect.
func TestJavaRejectsIgnoredFactors(t *testing.T) {
	plain := results.Cell{Flush: "sync", Repl: "none", Write: "pwrite", Producers: 64, Window: 1, Consumers: 2}
	for _, s := range []peer.System{rocketmq.JavaOnApache, rocketmq.JavaOnRMQ} {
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
