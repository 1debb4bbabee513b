package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// twoNodes is a group of two nodes, each with a name server of its own. The second one has a role.
func twoNodes(t *testing.T, role string) (c, rest *fakeCluster, first, other *fakeBroker) {
	c, rest = newFakeCluster(t, 1, "broker-a").createTopic("T", 1), newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	first, other = c.broker("broker-a"), rest.broker("broker-a")
	first.others = map[int64]string{1: other.addr.String()}
	other.setIntercept(func(req *codec.Command) *codec.Command {
		if codec.RequestCode(req.Code) != codec.RequestGetBrokerRuntimeInfo {
			return nil
		}
		if req.GetString("replicationOnly") != "true" {
			return codec.NewResponse(req, protocol.ResponseNoPermission, "users have no right to the rest")
		}
		return replyBody(req, codec.KVTable{Table: map[string]string{"replicationRole": role, "replicationEpoch": "7"}})
	})
	return c, rest, first, other
}

// silentGroup is a group of two nodes whose first one takes sends and says nothing.
func silentGroup(t *testing.T, role string) (c *fakeCluster, silent, other *fakeBroker) {
	c, _, silent, other = twoNodes(t, role)
	silent.setIntercept(func(req *codec.Command) *codec.Command {
		if codec.RequestCode(req.Code) != codec.RequestSendMessageV2 {
			return nil
		}
		return codec.NewResponse(req, never, "")
	})
	return c, silent, other
}

// Proves that sends to a broker that says nothing go to another node of its group as soon as that leads, those under way
// as well, however long the client would have waited.
func TestLeaderProbe(t *testing.T) {
	c, silent, other := silentGroup(t, "leader")
	cl := c.client(func(o *Options) {
		o.RouteInterval, o.HeartbeatInterval, o.LeaderProbe = time.Hour, time.Hour, 20*time.Millisecond
	})
	p := newProducer(t, cl, func(o *ProducerOptions) { o.Timeout = time.Hour })
	_, err := p.Send(t.Context(), text("T", "1"))
	require.NoError(t, err)
	require.Equal(t, 1, silent.count(codec.RequestSendMessageV2))
	_, err = p.Send(t.Context(), text("T", "2"))
	require.NoError(t, err)
	require.Equal(t, 1, silent.count(codec.RequestSendMessageV2))

	// Asynchronously, from a client that has a connection and has not heard of it.
	cl = c.client(func(o *Options) {
		o.RouteInterval, o.HeartbeatInterval, o.LeaderProbe = time.Hour, time.Hour, 20*time.Millisecond
	})
	p = newProducer(t, cl, func(o *ProducerOptions) { o.Timeout = time.Hour })
	done := make(chan error, 3)
	for range 3 {
		require.NoError(t, p.SendAsync(t.Context(), text("T", "x"), func(_ *SendResult, err error) { done <- err }))
	}
	for range 3 {
		require.NoError(t, <-done)
	}
	require.Len(t, other.all("T"), 5)
}

// Proves that a node of which the route says nothing is found through one that knows it.
func TestLeaderProbeNamed(t *testing.T) {
	c, _, other := silentGroup(t, "leader")
	middle := newFakeCluster(t, 1, "broker-a").broker("broker-a")
	middle.setIntercept(func(req *codec.Command) *codec.Command {
		return replyBody(req, codec.KVTable{Table: map[string]string{
			"replicationRole": "follower", "replicationEpoch": "7", "replicationLeaderAddr": other.addr.String(),
		}})
	})
	c.broker("broker-a").others = map[int64]string{1: middle.addr.String()}
	cl := c.client(func(o *Options) {
		o.RouteInterval, o.HeartbeatInterval, o.LeaderProbe = time.Hour, time.Hour, 20*time.Millisecond
	})
	_, err := newProducer(t, cl, func(o *ProducerOptions) { o.Timeout = time.Hour }).Send(t.Context(), text("T", "1"))
	require.NoError(t, err)
	require.Len(t, other.all("T"), 1)
}

// Proves that a client stays with a silent broker while no other node leads, and does not ask any where it is told not to.
func TestLeaderProbeStays(t *testing.T) {
	c, _, other := silentGroup(t, "follower")
	for _, probe := range []time.Duration{-1, 5 * time.Millisecond} {
		cl := c.client(func(o *Options) {
			o.RouteInterval, o.HeartbeatInterval, o.LeaderProbe = time.Hour, time.Hour, probe
		})
		p := newProducer(t, cl, func(o *ProducerOptions) { o.Timeout, o.Retries = 500*time.Millisecond, -1 })
		_, err := p.Queues(t.Context(), "T") // the send finds the route there
		require.NoError(t, err)
		_, err = p.Send(t.Context(), text("T", "1"))
		var u *UnknownOutcomeError
		require.ErrorAs(t, err, &u)
		if probe < 0 {
			require.Zero(t, other.count(codec.RequestGetBrokerRuntimeInfo))
		} else {
			require.Positive(t, other.count(codec.RequestGetBrokerRuntimeInfo))
		}
		require.Empty(t, other.all("T"))
	}
}

// Proves that sends wait for a group of which the name server knows members and no leader, and go to the one that they elect;
// that the queues of a topic which takes no messages any more, and of one whose only broker is a slave, are forgotten.
func TestSendDuringElection(t *testing.T) {
	c, silent, other := silentGroup(t, "leader")
	cl := c.client(func(o *Options) { o.RouteInterval, o.HeartbeatInterval = time.Hour, time.Hour })
	p := newProducer(t, cl, func(o *ProducerOptions) { o.Timeout = time.Hour })
	queues, err := p.Queues(t.Context(), "T")
	require.NoError(t, err)
	said := func(perm int32, addrs map[int64]string) *topicRoute {
		cl.routes.put("T", newTopicRoute("T", &protocol.TopicRouteData{
			BrokerDatas: []protocol.BrokerData{{BrokerName: "broker-a", BrokerAddrs: addrs}},
			QueueDatas:  []protocol.QueueData{{BrokerName: "broker-a", WriteQueueNums: 1, ReadQueueNums: 1, Perm: perm}},
		}))
		return cl.routes.get("T")
	}
	members := map[int64]string{1: silent.addr.String(), 2: other.addr.String()}
	require.Equal(t, queues, said(protocol.PermRead|protocol.PermWrite, members).publish)
	done := make(chan error, 20)
	for range cap(done) {
		require.NoError(t, p.SendAsync(t.Context(), text("T", "x"), func(_ *SendResult, err error) { done <- err }))
	}
	for range cap(done) {
		require.NoError(t, <-done)
	}
	require.Len(t, other.all("T"), cap(done))
	require.Empty(t, said(protocol.PermRead, members).publish)
	require.NotEmpty(t, said(protocol.PermRead|protocol.PermWrite, map[int64]string{0: silent.addr.String()}).publish)
	require.Empty(t, said(protocol.PermRead|protocol.PermWrite, map[int64]string{1: silent.addr.String()}).publish)
}

// Proves that a send waits for a master that its route lacks, whether the client knew it before or never heard of it: a name
// server that has come back empty may know the slave first.
func TestSendAwaitsMaster(t *testing.T) {
	for _, known := range []bool{true, false} {
		c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
		cl := c.client(func(o *Options) { o.RouteInterval, o.HeartbeatInterval = time.Hour, time.Hour })
		p := newProducer(t, cl)
		if known {
			_, err := p.Send(t.Context(), text("T", "1"))
			require.NoError(t, err)
		}
		listSlave := func(yes bool) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.brokers["broker-a"].slave = yes
		}
		listSlave(true)
		_, err := cl.refreshRoute(t.Context(), "T")
		require.NoError(t, err)
		done := make(chan error, 1)
		require.NoError(t, p.SendAsync(t.Context(), text("T", "2"), func(_ *SendResult, err error) { done <- err }))
		require.Eventually(t, func() bool {
			cl.routes.mu.RLock()
			defer cl.routes.mu.RUnlock()
			return len(done) > 0 || !cl.routes.asked["route of T"].IsZero()
		}, patience, time.Millisecond)
		listSlave(false)
		require.NoError(t, <-done, "known before: %v", known)
	}
}

// Proves that many sends which wait for a master ask the name server no more often than one does.
func TestSendsAwaitMasterTogether(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	c.brokers["broker-a"].slave = true
	cl := c.client(func(o *Options) { o.RouteInterval, o.HeartbeatInterval = time.Hour, time.Hour })
	p := newProducer(t, cl, func(o *ProducerOptions) { o.Timeout = 500 * time.Millisecond })
	before := c.servers[0].Stats().Requests
	done := make(chan error, 100)
	for range cap(done) {
		require.NoError(t, p.SendAsync(t.Context(), text("T", "x"), func(_ *SendResult, err error) { done <- err }))
	}
	for range cap(done) {
		require.ErrorAs(t, <-done, new(*NotWritableError))
	}
	require.LessOrEqual(t, c.servers[0].Stats().Requests-before, int64(10))
}

// Proves that a client that knew a master alone, since its slave was away when the route was asked for, finds the slave that
// was promoted once the master is dead, without waiting for its next look at the route.
func TestSendFindsPromotedSlave(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	cl := c.client(func(o *Options) { o.RouteInterval, o.HeartbeatInterval = time.Hour, time.Hour })
	p := newProducer(t, cl, func(o *ProducerOptions) { o.Timeout = time.Hour })
	_, err := p.Send(t.Context(), text("T", "1"))
	require.NoError(t, err)
	c.broker("broker-a").stop()
	_, err = p.Send(t.Context(), text("T", "2"))
	require.Error(t, err, "there is none")
	promoted := c.start("broker-a")
	c.createTopic("T", 1)
	require.Eventually(t, func() bool {
		_, err := p.Send(t.Context(), text("T", "3"))
		return err == nil
	}, patience, 5*time.Millisecond)
	require.Len(t, promoted.all("T"), 1)
}

// Proves that a send waits for the takeover of a slave that was away when the route was fetched.
func TestSendAwaitsUnknownSlave(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	cl := c.client(func(o *Options) { o.RouteInterval, o.HeartbeatInterval = time.Hour, time.Hour })
	p := newProducer(t, cl, func(o *ProducerOptions) { o.Timeout = time.Hour })
	_, err := p.Send(t.Context(), text("T", "1"))
	require.NoError(t, err)

	c.broker("broker-a").stop()
	slave := c.start("broker-a")
	c.createTopic("T", 1)
	c.mu.Lock()
	slave.slave = true
	c.mu.Unlock()
	slave.setIntercept(func(req *codec.Command) *codec.Command {
		if codec.RequestCode(req.Code) != codec.RequestGetBrokerRuntimeInfo {
			return nil
		}
		return replyBody(req, codec.KVTable{Table: map[string]string{"replicationRole": "leader", "replicationEpoch": "7"}})
	})
	_, err = p.Send(t.Context(), text("T", "2"))
	require.NoError(t, err)
	require.Len(t, slave.all("T"), 1)
}
