package ledger

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that the tally finds exactly the planted losses and duplicates, whether deliveries come before or after the
// acknowledgement, and that it forgets what all groups have.
func TestTally(t *testing.T) {
	seed := labtest.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	const senders, n = 3, 3*4*pageMessages + 77
	tally := NewTally(senders, 2)
	var acked int64
	want := make([]int64, 2)
	for seq := range int64(n) {
		ok, early := rnd.IntN(1000) > 0, rnd.IntN(2) == 0
		if ok {
			acked++
		}
		if !early {
			tally.Answered(seq, ok)
		}
		for g := range want {
			switch lost := g == 1 && seq > n-1000 && rnd.IntN(10) == 0; {
			case lost && ok:
				want[g]++
			case ok && !tally.Received(g, seq):
				t.Fatalf("message %d counts as a duplicate", seq)
			}
		}
		if early {
			tally.Answered(seq, ok)
		}
		if ok && seq%999 == 0 {
			require.False(t, tally.Received(0, seq))
		}
	}
	require.LessOrEqual(t, len(tally.senders[0].pages), 2)
	require.False(t, tally.Received(0, 5), "of a closed page")

	got, missing, gaveUp := tally.Close()
	require.Equal(t, acked, got)
	require.Equal(t, want, missing)
	require.False(t, gaveUp)
}

// Proves that a group which receives nothing costs no more memory than the bound, and that every message counts as missing.
func TestTallyIsBounded(t *testing.T) {
	tally := NewTally(1, 1)
	tally.most = 2
	const n = 5 * pageMessages
	for seq := range int64(n) {
		tally.Answered(seq, true)
	}
	require.Len(t, tally.senders[0].pages, 2)
	acked, missing, gaveUp := tally.Close()
	require.Equal(t, []int64{n, n}, []int64{acked, missing[0]})
	require.True(t, gaveUp)
}
