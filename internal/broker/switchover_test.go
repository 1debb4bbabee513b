package broker

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// switchOver makes the slave the master, and waits until both brokers have their new roles.
func switchOver(t *testing.T, master, slave *Broker) {
	t.Helper()
	awaitInSync(t, master, 1)
	log := master.lead.Can.Promoter.(interface {
		Transfer(ctx context.Context, id string) error
	})
	// On a busy machine an attempt may run out of time.
	until(t, "the slave leads", func() bool { return slave.logLeads() || log.Transfer(t.Context(), "") == nil })
	until(t, "the roles are swapped", func() bool { return slave.lead.Writes() && master.lead.Follows() })
}

// fromJava gives a request the language of Apache's Java client.
func fromJava(req *codec.Command) *codec.Command {
	req.Language = codec.Java
	return req
}

// Proves that clients with an old route continue at each former master, and then at the new one, with their offsets and locks.
func TestSwitchOversKeepClients(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair", "slaveReadEnable=false")
	old, next := s.nodes[0], s.nodes[1]
	connect(t, old).send("T", 0, "first")
	require.NoError(t, old.meta.Groups.Put(protocol.NewSubscriptionGroupConfig("G")))
	queue := brokertest.QueuesOf(0)
	require.Equal(t, queue, old.clients.Locks.TryLockBatch("G", queue, "owner"))

	for offset := int64(1); offset <= 4; offset++ {
		switchOver(t, old, next)
		late := connect(t, old)
		late.send("T", 0, "forwarded")
		until(t, "the former master serves it", func() bool {
			return late.pull("G", "T", 0, offset, "*", 0).code == protocol.ResponseSuccess
		})
		old.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, offset+1)
		old.clients.ReturnLastOffsets(t.Context())

		until(t, "the master has the offset", func() bool { return next.clients.Offsets.Offsets("G", "T")[0] == offset+1 })
		require.Equal(t, protocol.ResponsePullNotFound, connect(t, next).pull("G", "T", 0, offset+1, "*", 0).code)
		require.Empty(t, next.clients.Locks.TryLockBatch("G", queue, "rival"))
		require.Equal(t, queue, old.clients.Locks.TryLockBatch("G", queue, "owner"))
		old, next = next, old
	}
}

// Proves that a consumer which is ahead of the log after a loss skips nothing, though it returns only after a switch-over.
func TestBoundsReachPartner(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	connect(t, s.nodes[0]).send("T", 0, "survives")
	lossAt := fmt.Appendf(nil, `[{"until":%q,"pos":%d}]`, time.Now().Add(eventually).Format(time.RFC3339), s.nodes[0].store.Max())
	require.NoError(t, s.nodes[0].tables.Save(clients.BoundsName, lossAt))
	master := s.restart(0)
	awaitInSync(t, master, 1)
	s.settle()
	connect(t, master).send("T", 0, "replaces a lost one")

	switchOver(t, master, s.nodes[1])
	got := connect(t, s.nodes[1]).pull("G", "T", 0, 2, "*", 0)
	require.Equal(t, protocol.ResponsePullOffsetMoved, got.code)
	require.EqualValues(t, 1, got.header.NextBeginOffset)
}

// Proves that a send which meets a hand-over is stored once, without a retry by its client: at the leader or through a
// follower, and whether the hand-over succeeds or fails.
func TestSendsWaitForHandOver(t *testing.T) {
	for _, via := range []int{0, 2} {
		for _, outcome := range []error{nil, errors.New("no successor")} {
			t.Run(fmt.Sprint("via n", via, " ", outcome), func(t *testing.T) {
				h := newHub()
				nodes := []*Broker{startMember(t, h, 0), startMember(t, h, 1), startMember(t, h, 2)}
				h.electMember(t, nodes[0], 0, nodes[1:]...)
				p := connect(t, nodes[via])
				p.send("T", 0, "before")

				response := make(chan *codec.Command, 1)
				_ = nodes[0].yieldHolding(func() error {
					brokertest.Spawn(t, func() { response <- p.call(fromJava(sendRequest("T", 0, "during"))) })
					until(t, "the send waits", func() bool { return nodes[via].produce.Forwarder.Parked.Load() > 0 })
					if outcome == nil {
						h.electMember(t, nodes[1], 1, nodes[0], nodes[2])
					}
					return outcome
				})
				resp := <-response
				p.require(resp, protocol.ResponseSuccess)
				require.Equal(t, "1", resp.GetString("queueOffset"))
			})
		}
	}
}

// Proves that the outcome of a transaction and a pop of Apache's client wait for the next leader, and reach it.
func TestOutcomesAndPopsFollowHandOver(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	old, next := s.nodes[0], s.nodes[1]
	p := connect(t, old)
	p.send("Popped", 0, "popped")
	open := p.call(half("Paid", "paid"))

	ends := make(chan *codec.Command, 1)
	require.NoError(t, old.yield(func() error {
		brokertest.Spawn(t, func() { ends <- p.call(ended(t, open, message.FlagCommit)) })
		labtest.Never(t, 50*time.Millisecond, "the commit has a response", func() bool { return len(ends) > 0 })
		switchOver(t, old, next)
		return nil
	}))
	p.require(<-ends, protocol.ResponseSuccess)
	require.Equal(t, "paid", string(connect(t, next).await("Paid", 0, 0).Body))

	got := p.pop(fromJava(popRequest("G", "Popped", time.Hour, eventually, "initMode=0")))
	require.Len(t, got, 1)
	require.Equal(t, protocol.ResponseSuccess, p.ack("G", "Popped", got[0]))
}

// Proves that an acknowledgement which meets a hand-over reaches the next leader. Apache's consumers do not repeat it.
func TestAckWaitsForHandOver(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	old, next := s.nodes[0], s.nodes[1]
	p := connect(t, old)
	p.send("T", 0, "popped")
	got := p.pop(popRequest("G", "T", time.Hour, eventually, "initMode=0"))
	require.Len(t, got, 1)

	acks := make(chan protocol.ResponseCode, 1)
	require.NoError(t, old.yieldHolding(func() error {
		brokertest.Spawn(t, func() { acks <- p.ack("G", "T", got[0]) })
		labtest.Never(t, 50*time.Millisecond, "the acknowledgement has a response", func() bool { return len(acks) > 0 })
		switchOver(t, old, next)
		return nil
	}))
	require.Equal(t, protocol.ResponseSuccess, <-acks)
	require.EqualValues(t, 1, next.receive.Pops.Table.Find(pop.Key{Group: "G", Topic: "T"}).Low())
}

// startPoppedPair starts a pair whose group G has popped all of the topic T.
func startPoppedPair(t *testing.T) (master, slave *Broker) {
	t.Helper()
	s := startReplicaSet(t, "pair")
	p := connect(t, s.nodes[0])
	p.send("T", 0, "before the group")
	require.Len(t, p.pop(popRequest("G", "T", time.Hour, eventually, "initMode=0")), 1)
	return s.nodes[0], s.nodes[1]
}

// Proves that a pop which was passed on is not rejected when the lead returns to the node that passed it on.
func TestRelayedPopFollowsLeadBack(t *testing.T) {
	t.Parallel()
	first, second := startPoppedPair(t)
	p := connect(t, first)
	switchOver(t, first, second)

	responses := make(chan *codec.Command, 1)
	brokertest.Spawn(t, func() { responses <- p.call(fromJava(popRequest("G", "T", time.Hour, eventually))) })
	until(t, "the pop waits at the leader", func() bool { return second.receive.PopHolds.Waiting("T", "G", -1) > 0 || len(responses) > 0 })
	switchOver(t, second, first)
	p.require(<-responses, protocol.ResponsePollingTimeout)
}

// Proves that the leader pops nothing for a client that has left a former master.
func TestRelayedPopEndsWithItsClient(t *testing.T) {
	t.Parallel()
	old, next := startPoppedPair(t)
	switchOver(t, old, next)
	waiting := func() int32 { return next.receive.PopHolds.Waiting("T", "G", -1) }

	leaving := connect(t, old)
	require.NoError(t, leaving.conn.Start(sendCall(fromJava(popRequest("G", "T", time.Hour, eventually)), make(chan error, 1))))
	until(t, "the pop waits at the leader", func() bool { return waiting() == 1 })
	require.NoError(t, leaving.conn.Close())
	until(t, "the pop has ended", func() bool { return waiting() == 0 })
}

// Proves that a user's quota applies to pops that a former master passes on, whichever user they name.
func TestRelayedPopHasItsUser(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair", "authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"r"}`,
		`innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"n"}`)
	old, next := s.nodes[0], s.nodes[1]
	root := connectAs(t, old, "root", "r")
	root.ask(withBody(request(codec.RequestAuthCreateUser, "username", "alice"),
		codec.UserInfo{Password: "a", Attributes: "+quota.receive.bytes=100"}), nil)
	root.send("T", 0, hugeDebt)
	root.send("T", 0, hugeDebt)
	switchOver(t, old, next)

	alice := connectAs(t, old, "alice", "a")
	pop := func() *codec.Command {
		return with(fromJava(popRequest("G", "T", time.Hour, 0, "initMode=0")), codec.ExtForwardedUser, "root")
	}
	require.Len(t, alice.pop(pop()), 1)
	require.Contains(t, alice.refused(pop(), protocol.ResponseFlowControl), "the user alice")
}

// Proves that a relayed pop which waits at a master takes no message after a switch-over: its way back is about to close.
func TestRelayedPopEndsWithTheLead(t *testing.T) {
	t.Parallel()
	old, next := startPoppedPair(t)
	p := connect(t, old)

	relayed := fromJava(popRequest("G", "T", time.Hour, eventually))
	relayed.Add(rpc.ExtRelayed, "true")
	ends := make(chan *codec.Command, 1)
	brokertest.Spawn(t, func() { ends <- p.call(relayed) })
	until(t, "the pop waits at the master", func() bool { return old.receive.PopHolds.Waiting("T", "G", -1) == 1 })

	switchOver(t, old, next)
	direct := connect(t, next)
	direct.send("T", 0, "second")
	require.Error(t, (<-ends).Err())
	require.Len(t, direct.pop(popRequest("G", "T", time.Hour, eventually)), 1)
}

// Proves that each new master continues the pops, transactions and timers of its predecessor, and repeats none.
func TestSwitchOversKeepWork(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	old, next := s.nodes[0], s.nodes[1]
	const rounds = 4
	for round := range int64(rounds) {
		body := fmt.Sprint(round)
		p := connect(t, old)
		p.send("Popped", 0, body)
		got := p.pop(popRequest("G", "Popped", time.Hour, eventually, "initMode=0"))
		require.Len(t, got, 1)
		require.Equal(t, body, got[0].body)
		open := p.call(half("Paid", body))
		p.ask(sendRequest("Timed", 0, body, "TIMER_DELAY_MS", "20"), nil)

		switchOver(t, old, next)
		q := connect(t, next)
		require.Empty(t, q.pop(popRequest("G", "Popped", time.Hour, 0)))
		require.Equal(t, protocol.ResponseSuccess, p.ack("G", "Popped", got[0]), "by the old route")
		p.ask(ended(t, open, message.FlagCommit), nil)
		q.ask(ended(t, open, message.FlagCommit), nil)
		require.Equal(t, body, string(q.await("Paid", 0, round).Body))
		require.Equal(t, body, string(q.await("Timed", 0, round).Body))
		old, next = next, old
	}
}

// Proves that a new leader lists the consumers that have not found it yet, so that no other member takes their queues.
func TestSuccessorHasAllMembers(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	require.NoError(t, s.nodes[0].meta.Groups.Put(protocol.NewSubscriptionGroupConfig("G")))
	until(t, "the slave has the group", func() bool { return s.nodes[1].meta.Groups.Get("G") != nil })
	join := func(b *Broker, id string) {
		req := codec.NewRequest(codec.RequestHeartBeat)
		req.Body = codec.EncodeBody(codec.HeartbeatData{ClientID: id, ConsumerDataSet: []codec.ConsumerData{{GroupName: "G"}}})
		connect(t, b).ask(req, nil)
	}
	join(s.nodes[0], "late")
	join(s.nodes[0], "prompt")
	join(s.nodes[1], "prompt")

	switchOver(t, s.nodes[0], s.nodes[1])
	require.ElementsMatch(t, []string{"late", "prompt"}, s.nodes[1].clients.Consumers.ClientIDs("G"))
	join(s.nodes[1], "late")
	require.ElementsMatch(t, []string{"late", "prompt"}, s.nodes[1].clients.Consumers.ClientIDs("G"))
}
