package watermark

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

type countingListener struct{ wakes, reactions int }

func (l *countingListener) Wake()  { l.wakes++ }
func (l *countingListener) React() { l.reactions++ }

// Proves that each change reaches each listener one way, and that Inline calls none while the owner may hold locks.
func TestListeners(t *testing.T) {
	var m Mark
	var stays, leaves countingListener
	defer Listen(&m, &stays)()
	stop := Listen(&m, &leaves)

	Inline(&m, func() {
		m.Advance(1)
		require.Zero(t, stays)
	})
	m.Advance(2)
	m.Advance(2)
	stop()
	m.Fail(io.EOF)
	require.Equal(t, countingListener{wakes: 2, reactions: 1}, stays)
	require.Equal(t, countingListener{wakes: 1, reactions: 1}, leaves)
}
