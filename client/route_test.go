package client

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func noRouteUpdates(o *Options) { o.RouteInterval = time.Hour }

// Proves that sends which wait for the route of a missing topic share one request to the name server.
func TestSendsShareLookUp(t *testing.T) {
	c := newFakeCluster(t, 1)
	p := newProducer(t, c.client(noRouteUpdates))
	turn := p.c.routes.lock("T")
	require.NoError(t, turn.enter(t.Context()))
	const n = 20
	outcomes := sendEach(t, p, bodies(n))
	require.Eventually(t, func() bool { return strings.Count(stacks(), "client.gate.enter(") >= n }, patience, time.Millisecond)
	turn.leave()
	for range n {
		require.ErrorIs(t, receive(t, outcomes).err, ErrNoRoute)
	}
	require.Equal(t, 1, c.lookUpsOf("T"))

	c.start("broker-a")
	c.createTopic("T", 1)
	sendAll(t, p, "T", 0, 1)
	require.False(t, p.c.routes.get("T").template, "a later send fetches the route again")
}

// Proves that rejections which leave the route as it is, such as those of access control, delay sends only now and then.
func TestRouteDoubt(t *testing.T) {
	var r topicRoute
	first := time.Now()
	require.Equal(t, first, r.doubt(first))
	require.Equal(t, first, r.doubt(first.Add(doubtMemory-1)))
	require.Equal(t, first.Add(doubtMemory), r.doubt(first.Add(doubtMemory)))
}
