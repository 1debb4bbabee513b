package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that a client with an external route translates the leader that a node names, and fetches its routes again for
// one that the route lacks.
func TestExternalHints(t *testing.T) {
	c, _, _, other := twoNodes(t, "leader")
	middle := newFakeCluster(t, 1, "broker-a").broker("broker-a")
	middle.setIntercept(func(req *codec.Command) *codec.Command {
		return replyBody(req, codec.KVTable{Table: map[string]string{"replicationRole": "follower", "replicationLeaderAddr": "127.0.0.3:2"}})
	})
	cl := c.client(func(o *Options) { o.RouteInterval = time.Hour })
	_, err := newProducer(t, cl).Send(t.Context(), text("T", "x"))
	require.NoError(t, err)
	require.Equal(t, "127.0.0.3:9", cl.reachable("broker-a", "127.0.0.3:9"), "an internal route takes any hint")

	cl.routes.put("T", newTopicRoute("T", &protocol.TopicRouteData{BrokerDatas: []protocol.BrokerData{{
		BrokerName:    "broker-a",
		BrokerAddrs:   map[int64]string{1: middle.addr.String(), 2: other.addr.String()},
		InternalAddrs: map[int64]string{1: "127.0.0.3:1", 2: "127.0.0.3:2"},
	}}}))
	leader, _ := cl.whoLeads(t.Context(), "broker-a", []string{middle.addr.String()}, "", time.Minute)
	require.Equal(t, other.addr.String(), leader)

	before := c.lookUpsOf("T")
	require.Empty(t, cl.reachable("broker-a", "127.0.0.3:9"))
	require.Eventually(t, func() bool { return c.lookUpsOf("T") > before }, time.Minute, time.Millisecond)
}
