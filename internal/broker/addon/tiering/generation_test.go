package tiering

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/replica/control"
	"rmq/internal/replica/ha"
)

// Proves that only generations without a record count as skipped.
func TestSkippedGenerations(t *testing.T) {
	reign := func(generation, start int64) control.Reign {
		return control.Reign{Epoch: generation*ha.PromotionStep + 1, Start: start}
	}
	require.Zero(t, skipped(nil))
	require.Zero(t, skipped([]control.Reign{reign(3, 0)}))
	require.Zero(t, skipped([]control.Reign{reign(0, 0), reign(1, 10), reign(2, 20)}))
	require.EqualValues(t, 1, skipped([]control.Reign{reign(0, 0), reign(2, 10), reign(2, 20)}))
	require.EqualValues(t, 2, skipped([]control.Reign{reign(0, 0), reign(1, 10), reign(3, 10)}))
}
