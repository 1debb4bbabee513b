package client

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// Proves that unread topics stop pulling within the client's limit of unpacked bytes, leave room for another consumer, and
// return all their memory.
func TestIntakeBoundsMemory(t *testing.T) {
	const queues, each = 16, 8
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", queues).createTopic("U", 1)
	prod := newProducer(t, c.client(), func(o *ProducerOptions) { o.Compression = protocol.CompressionZstd })
	for range queues * each {
		_, err := prod.Send(t.Context(), &Message{Topic: "T", Body: make([]byte, 1<<20)})
		require.NoError(t, err)
	}
	cl := c.client()
	p := newPuller(t, cl)
	require.NoError(t, p.Subscribe(t.Context(), "T", Expression{}))
	require.Eventually(t, func() bool {
		cl.intake.mu.Lock()
		defer cl.intake.mu.Unlock()
		return len(cl.intake.waiting) >= queues/2
	}, patience, time.Millisecond)
	cached := 0
	for _, q := range p.runningInfo().MQTable {
		cached += int(q.CachedMsgCount)
	}
	require.LessOrEqual(t, cached<<20, maxIntakeBytes)

	s := newSink(nil)
	startConsumer(t, cl, "U", Expression{}, s.handle)
	require.Equal(t, sendAll(t, prod, "U", 0, 5), sorted(s.wait(t, 5)))
	for n := 0; n < queues*each; {
		n += len(poll(t, p, 1))
	}
	require.Eventually(t, func() bool {
		cl.intake.mu.Lock()
		defer cl.intake.mu.Unlock()
		return cl.intake.used == 0
	}, patience, time.Millisecond)
}

// Proves that a window settles at what its link moves in about a round trip and the tolerated delay, from above and from below.
func TestWindowFollowsLink(t *testing.T) {
	const roundTrip = 50 * time.Millisecond
	w := window{bytes: firstWindow, delay: pullDelay}
	now := time.Now()
	for _, rate := range []int{10_000_000, 200_000, 2_000_000} {
		for range 10 {
			from := w.mark(now)
			now = now.Add(roundTrip + time.Duration(w.bytes)*time.Second/time.Duration(rate))
			w.observe(from, w.bytes, now, 0, true)
		}
		require.InEpsilon(t, float64(rate)*pullDelay.Seconds(), w.bytes, 0.2, fmt.Sprint(rate))
	}
}
