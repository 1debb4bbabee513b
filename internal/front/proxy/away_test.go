package proxy

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// Proves that no message group moves while a broker is away or when it comes back, and that groups move once it counts as removed.
func TestGroupsStayWhileBrokerIsAway(t *testing.T) {
	t.Parallel()
	start := time.Now()
	next := func(old *route, after time.Duration, names ...string) *route {
		r := &route{read: start.Add(after)}
		for _, name := range names {
			r.brokers = append(r.brokers, brokerQueues{QueueData: protocol.QueueData{BrokerName: name, WriteQueueNums: 4, Perm: protocol.PermWrite}})
		}
		r.inherit(old)
		return r
	}
	places := func(r *route) (all []string) {
		for i := range 50 {
			q := r.queueOf(fmt.Sprint("group-", i))
			all = append(all, fmt.Sprint(q.broker.BrokerName, q.id))
		}
		return all
	}
	whole := next(nil, 0, "a", "b", "c")
	gone := next(whole, time.Minute, "b", "c")
	require.Equal(t, places(whole), places(gone))
	require.True(t, gone.isAway("a"))
	still := next(gone, awayTime, "c")
	require.Equal(t, places(whole), places(still))
	back := next(still, awayTime, "a", "b", "c")
	require.Equal(t, places(whole), places(back))
	require.Empty(t, back.away)
	removed := next(still, awayTime+time.Minute, "b", "c")
	require.Equal(t, places(next(nil, 0, "b", "c")), places(removed))
}
