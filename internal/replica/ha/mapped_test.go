package ha

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a slave which catches up is served from the master's mappings.
func TestCatchUpFromMappings(t *testing.T) {
	m := master(t, func(o *Options) { o.Engine.TailCache = 1 })
	x := newSender(4)
	for m.s.Appended() < 2*m.s.Options().SegmentBytes {
		require.NoError(t, x.send(m, 100))
	}
	require.Zero(t, m.s.Stats().MappedBytes)
	s := slave(t, m, "a:1", func(*Options) {})
	caughtUp(t, m, s)
	require.Positive(t, m.s.Stats().MappedBytes)
	x.audit(s)
}
