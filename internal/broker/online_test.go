package broker

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// ownPull is a pull with the subscription of the group's heartbeats.
func ownPull(group, topic string, offset int64) *codec.Command {
	return with(with(pullRequest(group, topic, 0, offset, "*", 0), "sysFlag", "0"), "subscription", "")
}

// lockOf asks for the locks of queues, and returns those that the client has.
func (p *peer) lockOf(group, client string, queues ...int32) []protocol.MessageQueue {
	p.tb.Helper()
	var body codec.LockBatchResponseBody
	p.ask(withBody(request(codec.RequestLockBatchMQ), codec.LockBatchBody{ConsumerGroup: group, ClientID: client, MQSet: brokertest.QueuesOf(queues...)}), &body)
	return body.LockOKMQSet
}

// Proves that a restart changes nothing for a group: its pulls are served before its next heartbeats, nobody who comes
// first is told that it is alone, and queues stay locked for those who had them.
func TestGroupsOutliveRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := startBroker(t, Options{Settings: settings(t, dir)})
	p, q := connect(t, b), connect(t, b)
	p.send("T", 0, "x")
	p.beat("first", "G", "T")
	q.beat("second", "G", "T")
	require.Equal(t, brokertest.QueuesOf(0, 1), p.lockOf("G", "first", 0, 1))
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: settings(t, dir)})
	p, q = connect(t, b), connect(t, b)
	p.dispatched()
	require.Len(t, parsePulled(t, p.call(ownPull("G", "T", 0))).records, 1, "no heartbeat came yet")
	p.beat("first", "G", "T")
	var list codec.GetConsumerListResponseBody
	p.ask(request(codec.RequestGetConsumerListByGroup, "consumerGroup", "G"), &list)
	require.Equal(t, []string{"first", "second"}, list.ConsumerIDList)
	require.Len(t, b.clients.Consumers.Members("G"), 1)
	require.Empty(t, q.lockOf("G", "second", 0, 1))
	require.Equal(t, brokertest.QueuesOf(0, 1), p.lockOf("G", "first", 0, 1))
}

// Proves that a node which follows after its start gives members the time until their next heartbeat, since none of them
// pulls from it: when it leads, no member is told that it is alone.
func TestFollowerWaitsForMembers(t *testing.T) {
	t.Parallel()
	h, clock, dir := newHub(), brokertest.NewClock(), t.TempDir()
	b := startBroker(t, Options{Settings: settings(t, dir), Clock: clock.Now})
	connect(t, b).beat("first", "G", "T")
	connect(t, b).beat("second", "G", "T")
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: settings(t, dir), Clock: clock.Now, Open: h.open("1")})
	clock.Advance(clients.ReturnLate - time.Second)
	h.elect("1", "127.0.0.1:1")
	awaitRole(t, b, true)
	b.clients.Consumers.ExpireAbsent()
	require.Equal(t, []string{"first", "second"}, b.clients.Consumers.ClientIDs("G"))
	clock.Advance(time.Second)
	b.clients.Consumers.ExpireAbsent()
	require.Empty(t, b.clients.Consumers.ClientIDs("G"))
}

// Proves that the node that leads next knows who holds which queue, and that one which does not lead gives none away.
func TestLocksFollowLeader(t *testing.T) {
	h := newHub()
	a, _ := startFifth(t, h, "1")
	b, _ := startFifth(t, h, "2")
	h.elect("1", "127.0.0.1:1")
	awaitRole(t, a, true)
	pa, pb := connect(t, a), connect(t, b)
	require.Equal(t, brokertest.QueuesOf(0, 1), pa.lockOf("G", "first", 0, 1))
	require.Eventually(t, func() bool { return b.clients.Locks.HasUnexpired("G") }, eventually, tick)
	require.Equal(t, brokertest.QueuesOf(0), pb.lockOf("G", "first", 0), "renewed by a client that has another route")
	require.Empty(t, pb.lockOf("G", "second", 0, 2))

	h.elect("2", "127.0.0.1:2")
	awaitRole(t, b, true)
	awaitRole(t, a, false)
	require.Equal(t, brokertest.QueuesOf(2), pb.lockOf("G", "second", 0, 1, 2))
	require.Equal(t, brokertest.QueuesOf(0, 1), pb.lockOf("G", "first", 0, 1))
}

// Proves that a client is not told of a lock that could not be saved, since the next leader gives the queue to another one.
// What it held before stays its own.
func TestUnsavedLocksAreRefused(t *testing.T) {
	h := newHub()
	a, b := startMember(t, h, 0), startMember(t, h, 1)
	h.electMember(t, a, 0, b)
	pa, pb := connect(t, a), connect(t, b)
	require.Equal(t, brokertest.QueuesOf(0), pa.lockOf("G", "first", 0))
	h.failSaves(errors.New("no majority"))
	require.Equal(t, brokertest.QueuesOf(0), pa.lockOf("G", "first", 0, 1))
	h.failSaves(nil)
	h.electMember(t, b, 1, a)
	require.Equal(t, brokertest.QueuesOf(1), pb.lockOf("G", "second", 0, 1))
}

// Proves that a client which has left its groups is not taken for a member when a heartbeat from before comes to an end, and that it
// does not lock queues again which it has given back: no other consumer could read them.
func TestLateRequests(t *testing.T) {
	b, p := startSmall(t)
	d := codec.HeartbeatData{ClientID: "gone", ProducerDataSet: []codec.ProducerData{{GroupName: "PG"}}, ConsumerDataSet: []codec.ConsumerData{{
		GroupName: "G", ConsumeType: codec.ConsumePassively, MessageModel: codec.Clustering, ConsumeFromWhere: codec.ConsumeFromLastOffset,
	}}}
	beat := withBody(request(codec.RequestHeartBeat), d)
	p.ask(beat, nil)
	require.Equal(t, []string{"gone"}, b.clients.Consumers.ClientIDs("G"))
	p.ask(request(codec.RequestUnregisterClient, "clientID", "gone", "producerGroup", "PG", "consumerGroup", "G"), nil)
	again := func(req *codec.Command) {
		b.mux.Conns.Range(func(k, _ any) bool {
			b.mux.Routes.Find(req.Code).Process(k.(*rpc.Conn).Wire, req)
			return true
		})
	}
	again(beat)
	require.Empty(t, b.clients.Consumers.ClientIDs("G"))
	require.Nil(t, b.clients.Producers.PickIf("PG", func(*clients.ClientChannel) bool { return true }))
	queues := codec.LockBatchBody{ConsumerGroup: "G", ClientID: "gone", MQSet: brokertest.QueuesOf(0, 1)}
	lock := withBody(request(codec.RequestLockBatchMQ), queues)
	p.ask(lock, nil)
	p.ask(withBody(request(codec.RequestUnlockBatchMQ), queues), nil)
	again(lock)
	require.Equal(t, brokertest.QueuesOf(0, 1), p.lockOf("G", "other", 0, 1))

	p.ask(beat, nil) // it is back
	require.Equal(t, []string{"gone"}, b.clients.Consumers.ClientIDs("G"))
}
