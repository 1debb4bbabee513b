package ledger

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Bodies without a number are counted: too few are a loss, and too many or changed ones are corruption.
func TestAnonymousBodies(t *testing.T) {
	for _, c := range []struct {
		bodies                   []string
		lost, unacked, corrupted int64
	}{
		{bodies: []string{"c", "counted"}},
		{bodies: []string{"c"}, lost: 1},
		{bodies: []string{"c", "c", "c"}, unacked: 1},
		{bodies: []string{"c", "c", "c", "c"}, unacked: 1, corrupted: 2},
		{bodies: []string{"c", "x"}, lost: 1, corrupted: 2},
	} {
		// Message 0 has no acknowledgement, and only message 3 has a number.
		books := &Books{Sent: 4, Lane: func(int64) int { return 0 }}
		for n := range int64(3) {
			books.Anonymous.Add(n)
			books.Acked.Add(n + 1)
		}
		numbered := NewSized(7, HeaderBytes, 1, 1).Body(LeastBytes, 3, NoLane, 0)
		a := NewAuditor(7, books)
		q := a.Queue("T", 0)
		for i, body := range append([]string{string(numbered)}, c.bodies...) {
			q.Body(int64(i), []byte(body))
			a.Scan(int64(i), []byte(body))
		}
		v := Outcome(a)
		require.Equal(t, []int64{c.lost, c.unacked, c.corrupted, 0}, []int64{v.Lost, v.Unacked, v.Corrupted, v.Reordered}, "%q", c.bodies)
	}
}
