package broker

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/lead"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// idleProducer connects as a Java producer that has sent only a heartbeat.
func idleProducer(t *testing.T, b *Broker) *peer {
	p := connect(t, b)
	req := codec.NewRequest(codec.RequestHeartBeat)
	req.Body = codec.EncodeBody(codec.HeartbeatData{ClientID: "idle"})
	p.ask(fromJava(req), nil)
	return p
}

// startDrain returns a function that reports whether the drain has ended.
func startDrain(ctx context.Context, t *testing.T, b *Broker) (ended func() bool) {
	running, end := context.WithCancel(t.Context())
	brokertest.Spawn(t, func() {
		defer end()
		b.Drain(ctx)
	})
	return func() bool { return running.Err() != nil }
}

// Proves that a draining node forwards for a client with an old route, and what ends its wait.
func TestDrainWaitsForClients(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"the client leaves", "a second signal", "the master stops"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			s := startReplicaSet(t, "pair")
			old := s.nodes[0]
			p := idleProducer(t, old)
			old.noteRouted(time.Now())
			switchOver(t, old, s.nodes[1])

			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			ended := startDrain(ctx, t, old)
			until(t, "it is not ready", func() bool { return old.env.Draining.Load() && len(old.Ready()) > 0 })
			p.send("T", 0, "forwarded")
			require.False(t, ended())

			switch end {
			case "the client leaves":
				require.NoError(t, p.conn.Close())
			case "a second signal":
				interrupt()
			default:
				s.stop(1)
			}
			require.Eventually(t, ended, lead.RouteLife/2, time.Millisecond)
		})
	}
}

// Proves that a stop waits neither for rmq's client, tools and other nodes, nor where that would help no client.
func TestDrainWithoutWait(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	master, slave := s.nodes[0], s.nodes[1]
	connect(t, master).send("T", 0, "rmq's client")
	connect(t, master).ask(fromJava(topicRequest("U")), nil)
	forwarded := fromJava(sendRequest("T", 0, "another node"))
	forwarded.Add(codec.ExtForwardedFor, "127.0.0.1:1")
	connect(t, master).ask(forwarded, nil)
	require.Zero(t, master.staying(time.Now().Add(lead.RouteLife)))

	for _, b := range []*Broker{master, slave} {
		idleProducer(t, b)
		require.Eventually(t, startDrain(t.Context(), t, b), lead.RouteLife/2, time.Millisecond)
	}
	require.True(t, master.Leads())
}

// Proves that an operator cannot give the lead to a raft member that is about to stop.
func TestDrainingMemberGetsNoLead(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "raft")
	awaitInSync(t, s.nodes[s.leader()], 2)
	member := s.nodes[s.follower()]
	member.Drain(t.Context())
	transfer := request(codec.RequestTransferLeader, "peer", member.Config().DLegerSelfID)
	require.Contains(t, s.root().refused(transfer, protocol.ResponseSystemError), "is stopping")
}

// Proves that the key ends a drain long before an idle client's route expires, and that the leader hands over even without time.
func TestDrainEndsInTime(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "raft", "drainTimeoutMillis=0")
	old := s.nodes[s.leader()]
	awaitInSync(t, old, 2)
	idleProducer(t, old)
	require.Eventually(t, startDrain(t.Context(), t, old), lead.RouteLife/2, time.Millisecond)
	awaitRole(t, old, false)
}
