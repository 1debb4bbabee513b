package ledger

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a body of each size identifies its message and its run, and that no flipped bit goes unnoticed.
func TestSizedBodies(t *testing.T) {
	s := NewSized(7, 80, 0.5, 1)
	for size := 80; size >= LeastBytes; size-- {
		b := s.Body(size, 1<<33, 1023, 99)
		require.Len(t, b, size)
		seq, err := ParsePayload(b, 7)
		require.NoError(t, err)
		require.EqualValues(t, 1<<33, WithoutLane(seq))
		require.True(t, OfRun(b, 7))
		require.False(t, OfRun(b, 8))
		if size >= LeastTimedBytes {
			require.EqualValues(t, 99, DueOf(b))
		}
		for bit := range 8 * size {
			b[bit/8] ^= 1 << (bit % 8)
			_, err := ParsePayload(b, 7)
			require.Error(t, err, "bit %d of %d bytes", bit, size)
			b[bit/8] ^= 1 << (bit % 8)
		}
	}
}

// Proves that order is audited within the lanes that bodies name, and not across them.
func TestLanesInBodies(t *testing.T) {
	s := NewSized(7, 40, 1, 1)
	for lane, reordered := range []int64{1, 0} {
		a := NewAuditor(7, &Books{Sent: 2})
		q := a.Queue("T", 0)
		q.Body(0, s.Body(40, 1, 0, 0))
		q.Body(1, s.Body(40, 0, lane, 0))
		require.Equal(t, reordered, Outcome(a).Reordered)
	}
}
