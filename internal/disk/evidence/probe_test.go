package evidence_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/disk/evidence"
)

// The end of a long unreadable run takes few reads, and a readable offset between two runs is found too.
func TestNextKnown(t *testing.T) {
	reads := 0
	require.EqualValues(t, 777_777, evidence.NextKnown(5, 1e6, func(at int64) bool { reads++; return at >= 777_777 }))
	require.Less(t, reads, 30)
	require.EqualValues(t, 1e6, evidence.NextKnown(5, 1e6, func(int64) bool { return false }))
	require.EqualValues(t, 7, evidence.NextKnown(0, 12, func(at int64) bool { return at == 7 }))
}
