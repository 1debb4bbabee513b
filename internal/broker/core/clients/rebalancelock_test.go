package clients

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/brokertest"
	"rmq/remoting/protocol"
)

// Proves who holds a queue: the first, until it lets go or is silent for more than 60 s.
func TestRebalanceLocks(t *testing.T) {
	all, clock := testManagers(t, vfstest.NewHeap(), "")
	m := all.Locks
	q := func(ids ...int32) (out []protocol.MessageQueue) {
		out = []protocol.MessageQueue{}
		for _, id := range ids {
			out = append(out, protocol.MessageQueue{Topic: "T", BrokerName: "b", QueueID: id})
		}
		return out
	}
	require.False(t, m.HasUnexpired("g"))
	require.Equal(t, q(0, 1), m.TryLockBatch("g", q(0, 1), "a"))
	require.Equal(t, q(2), m.TryLockBatch("g", q(0, 1, 2), "b"))
	require.Equal(t, q(0, 1, 2), m.TryLockBatch("other", q(0, 1, 2), "b"), "groups do not share locks")
	clock.Advance(60 * time.Second)
	require.Equal(t, q(), m.TryLockBatch("g", q(0), "b"))
	require.Equal(t, q(0), m.TryLockBatch("g", q(0), "a"), "renewed")
	clock.Advance(time.Second)
	require.Equal(t, q(1), m.TryLockBatch("g", q(0, 1), "b"), "expired and stolen")
	m.UnlockBatch("g", q(0, 1), "b")
	require.Equal(t, q(), m.TryLockBatch("g", q(0), "b"), "only the owner unlocks")
	require.Equal(t, q(1), m.TryLockBatch("g", q(1), "c"))
	require.True(t, m.HasUnexpired("g"))
	clock.Advance(61 * time.Second)
	require.False(t, m.HasUnexpired("g"))
	m.expire()
	require.Empty(t, m.groups)
}

// Proves that the queues of a consumer which has died while the broker was away are free soon after the others are told of it, and that a
// node which does not lead draws no conclusion from the end of a connection.
func TestOwnerDiesDuringRestart(t *testing.T) {
	fs := vfstest.NewHeap()
	m, _ := testManagers(t, fs, "")
	m.Consumers.Register(ClientChannel{Conn: brokertest.NewConn(1), ClientID: "dead", Version: 401}, heartbeatOf("G", "T"))
	m.Locks.TryLockBatch("G", brokertest.QueuesOf(0), "dead")
	require.NoError(t, m.flush())

	m, clock := testManagers(t, fs, "")
	clock.Advance(ReturnLate)
	m.Locks.lose(m.Consumers.ExpireAbsent())
	require.Empty(t, m.Locks.TryLockBatch("G", brokertest.QueuesOf(0), "next"))
	clock.Advance(LostPatience)
	m.freeLostLocks()
	require.Equal(t, brokertest.QueuesOf(0), m.Locks.TryLockBatch("G", brokertest.QueuesOf(0), "next"))

	m.Locks.leads = func() bool { return false }
	m.Locks.lose([]formerMember{{"G", "next"}})
	m.Locks.leads = func() bool { return true }
	clock.Advance(LostPatience)
	require.Empty(t, m.Locks.FreeLost())
}

// Proves that a client which asks again while a save runs is not told of a lock that this save then fails to keep.
func TestLockAskedForTwiceWhileSaving(t *testing.T) {
	all, _ := testManagers(t, vfstest.NewHeap(), "")
	m, failed := all.Locks, errors.New("no majority")
	first, second := m.TryLockBatch("G", brokertest.QueuesOf(0), "c"), m.TryLockBatch("G", brokertest.QueuesOf(0), "c")
	require.Empty(t, m.confirm("G", first, "c", failed))
	require.Empty(t, m.confirm("G", second, "c", nil), "it is free again")
	require.Equal(t, brokertest.QueuesOf(0), m.TryLockBatch("G", brokertest.QueuesOf(0), "other"))
}

// Proves that a full disk keeps no consumer from its queues: what it consumes may be what fills the disk.
func TestLocksOnFullDisk(t *testing.T) {
	all, _ := testManagers(t, vfstest.NewHeap(), "")
	held := all.Locks.TryLockBatch("G", brokertest.QueuesOf(0), "c")
	require.Equal(t, brokertest.QueuesOf(0), all.Locks.confirm("G", held, "c", &engine.SpaceError{Err: syscall.ENOSPC}))
}
