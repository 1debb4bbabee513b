package ledger

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a search waits for messages that turn up late, keeps those of earlier passes, and calls nothing lost after a
// pass that failed or met retention.
func TestSearch(t *testing.T) {
	down := errors.New("no leader")
	for name, c := range map[string]struct {
		passes  [][]int64 // the messages of the first passes; later ones have none
		fails   error
		expired int64
		missing []int64
		took    time.Duration
	}{
		"complete":    {passes: [][]int64{{0, 1, 2}}},
		"late":        {passes: [][]int64{{0}, {}, {1}, {}, {2}}, took: 4 * time.Second},
		"lost":        {passes: [][]int64{{0}, {2}}, missing: []int64{1}, took: 4 * time.Second},
		"unreachable": {fails: down, missing: []int64{0, 1, 2}, took: time.Minute},
		"expired":     {passes: [][]int64{{2}}, expired: 2, missing: []int64{0, 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			books := &Books{Sent: 4}
			for seq := range int64(3) {
				books.Acked.Add(seq)
			}
			payload := NewPayload(7, HeaderBytes, 1, 0)
			read := func(_ context.Context, a *Auditor) error {
				q := a.Queue("T", 0)
				q.Expired(c.expired)
				if len(c.passes) > 0 {
					for _, seq := range c.passes[0] {
						body := payload.Body()
						payload.Fill(body, seq, 0)
						q.Body(seq, body)
					}
					c.passes = c.passes[1:]
				}
				return c.fails
			}

			began := time.Now()
			f := Search{RunID: 7, Read: read, Every: time.Second, Rest: 3 * time.Second, Patience: time.Minute}.Run(t.Context(), books)
			require.Equal(t, c.took, time.Since(began), name)
			require.Equal(t, c.missing, slices.Collect(f.Reading.Lost()), name)
			require.EqualValues(t, len(c.missing), f.Missing, name)
			require.Equal(t, c.fails != nil || c.expired > 0, f.Err != nil, name)
		})
	}
}
