package turns

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a side with a third of the turns has them spread over all cycles.
func TestEvery(t *testing.T) {
	var others int
	var seen []int
	Alternate(2, rand.New(rand.NewPCG(1, 1)), func(i int, s *Side) {
		every := 1 + 2*i
		s.Every(every)
		for range 9 / every {
			s.Await()
			if i == 0 {
				others++
			} else {
				seen = append(seen, others/3)
			}
		}
		s.Finish()
	})
	require.Equal(t, []int{0, 1, 2}, seen)
}
