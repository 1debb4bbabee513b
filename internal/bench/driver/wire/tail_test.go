package wire

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a steady load waits for messages which reach their queues late, and leaves those that never do to the audit.
func TestLateMessagesAreAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		groups := &tail{consumed: make([]atomic.Int64, 2)}
		const step = openTimeout * 2 / 3
		for i := range 4 { // two queues for each group
			f := &follower{lane: &lane{}}
			groups.followers = append(groups.followers, f)
			time.AfterFunc(time.Duration(i+1)*step, func() {
				f.lane.mu.Lock()
				defer f.lane.mu.Unlock()
				f.head.QueueOffset = 50
			})
		}

		began := time.Now()
		require.NoError(t, groups.passed(t.Context(), 100))
		require.WithinDuration(t, began.Add(4*step), time.Now(), time.Second)

		began = time.Now()
		require.NoError(t, groups.passed(t.Context(), 101))
		require.WithinDuration(t, began.Add(openTimeout), time.Now(), time.Second)
	})
}
