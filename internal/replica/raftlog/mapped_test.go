package raftlog

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
)

// Proves that a follower which catches up is served from the leader's mappings.
func TestCatchUpFromMappings(t *testing.T) {
	c, _, _ := filledCluster(t, engine.AsyncFlush)
	away := c.followers()[0].o.SelfID
	c.stop(away)
	before := c.leader().Stats().MappedBytes
	for range 3 * mendSegment / 3000 {
		c.send("t", 0, strings.Repeat("y", 3000))
	}
	c.start(away)
	c.caughtUp()
	require.Greater(t, c.leader().Stats().MappedBytes, before)
	c.same()
}
