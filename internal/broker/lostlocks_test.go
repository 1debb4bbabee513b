package broker

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/clients"
	"rmq/internal/wire/codec"
)

// startOrdered runs a broker whose clock can be moved, and a member of group G that has locked a queue.
func startOrdered(t *testing.T) (b *Broker, shift *atomic.Int64, owner *peer) {
	t.Helper()
	shift = &atomic.Int64{}
	b = startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: func() time.Time { return time.Now().Add(time.Duration(shift.Load())) }})
	owner = connect(t, b)
	owner.ask(topicRequest("T"), nil)
	owner.beat("first", "G", "T")
	require.Equal(t, brokertest.QueuesOf(0), owner.lockOf("G", "first", 0))
	return b, shift, owner
}

// gone waits until the broker has noticed that the connection of the owner has ended.
func gone(t *testing.T, b *Broker, owner *peer) {
	t.Helper()
	require.NoError(t, owner.conn.Close())
	require.Eventually(t, func() bool { return b.clients.Locks.SomeLost.Load() }, eventually, time.Millisecond)
}

// Proves that the queues of an ordered consumer that has died are free soon after its connection has ended, and that the other members hear
// of it.
func TestDeadOwnerFreesQueues(t *testing.T) {
	t.Parallel()
	b, shift, owner := startOrdered(t)
	side := &consumerSide{}
	next := dial(t, b, b.env.Conf().ListenPort, side)
	next.beat("second", "G", "T")
	gone(t, b, owner)
	require.Empty(t, next.lockOf("G", "second", 0), "the owner may come back")
	told := len(side.of(codec.RequestNotifyConsumerIDsChanged))
	shift.Store(int64(clients.LostPatience))
	require.Eventually(t, func() bool { return len(side.of(codec.RequestNotifyConsumerIDsChanged)) > told }, eventually, time.Millisecond)
	require.Equal(t, brokertest.QueuesOf(0), next.lockOf("G", "second", 0))
}

// Proves that a client which has lost a connection and goes on keeps its queues: it is a member by another connection, it comes back with a
// heartbeat or for its lock, or it consumes.
func TestLivingOwnerKeepsQueues(t *testing.T) {
	for name, back := range map[string]func(p *peer){
		"heartbeat": func(p *peer) { p.beat("first", "G", "T") },
		"lock":      func(p *peer) { require.Equal(p.tb, brokertest.QueuesOf(0), p.lockOf("G", "first", 0)) },
		"pull":      func(p *peer) { p.pull("G", "T", 0, 0, "*", 0) },
		"commit": func(p *peer) {
			p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", "0"), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, shift, owner := startOrdered(t)
			next := connect(t, b)
			next.beat("second", "G", "T")
			gone(t, b, owner)
			back(connect(t, b))
			shift.Store(int64(clients.LostPatience))
			require.Empty(t, b.clients.Locks.FreeLost())
			require.Empty(t, next.lockOf("G", "second", 0))
		})
	}
	t.Run("other connection", func(t *testing.T) {
		b, shift, owner := startOrdered(t)
		again := connect(t, b)
		again.beat("first", "G", "T")
		require.NoError(t, owner.conn.Close())
		require.Eventually(t, func() bool { return len(b.clients.Consumers.Members("G")) == 1 }, eventually, time.Millisecond)
		shift.Store(int64(clients.LostPatience))
		require.Empty(t, b.clients.Locks.FreeLost())
		require.Empty(t, connect(t, b).lockOf("G", "second", 0))
	})
}
