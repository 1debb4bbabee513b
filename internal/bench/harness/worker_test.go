package harness

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that an unanswered message counts in the percentiles even if the worker stalled from warm-up to the end of
// the grace period. Recorded in the warm-up interval, it would be left out.
func TestFinishRecordsUnansweredAfterStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The measured phase was the second second, and three have passed.
		c := &clock{origin: time.Now().Add(-3 * time.Second)}
		win := newWindow(second, second)
		w := &worker{
			workers:  1,
			clock:    c,
			win:      win,
			rec:      newRecorder(true, win, 0),
			in:       newInbox(c),
			pub:      new(published),
			paced:    true,
			ops:      []Op{{busy: true, due: second, sent: second}},
			inFlight: 1,
		}
		timer := time.NewTimer(time.Hour)
		defer timer.Stop()

		w.finish(t.Context(), timer)
		require.EqualValues(t, 1, w.rec.counts.Unfinished)
		require.EqualValues(t, 1, w.rec.resp.TotalCount())
	})
}

// Proves that a target which works off its warm-up in the measured phase does not get more than the offered rate.
func TestLateWarmupAddsNoThroughput(t *testing.T) {
	win := newWindow(second, second)
	w := &worker{win: win, rec: newRecorder(true, win, 0)}
	w.rec.counts.Due = 10
	for due := int64(0); due < 2*second; due += second / 10 {
		w.rec.add(&Op{due: due, sent: due, acked: max(due, second)}, 0)
	}
	require.EqualValues(t, 10, mergeRecorders([]*worker{w}).inWindow)
}
