package harness

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a worker does not wait when a message completed just before the wait, and so woke nobody.
func TestInboxWaitSeesEarlierCompletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := newInbox(newClock())
		timer := time.NewTimer(time.Hour)
		defer timer.Stop()
		in.push(new(Op), 0)

		began := time.Now()
		in.wait(timer)
		require.Zero(t, time.Since(began))
		require.False(t, in.idle.Load())
	})
}
