package status_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/replica/status"
	"rmq/replication"
)

// told is a log that says one thing.
type told struct {
	replication.Log
	status replication.Status
	timers status.HopTimers
}

func (t *told) Status() replication.Status { return t.status }
func (t *told) Hops() status.Hops          { return t.timers.Hops() }

// Proves that the runtime information of a broker holds the whole state of its log.
func TestInfoIsReadBack(t *testing.T) {
	l := &told{status: replication.Status{
		Mode: replication.Raft, Role: replication.Leader, ID: "n0#2", Epoch: 7, Leader: "n0#2", Client: "127.0.0.1:30911", Confirm: 4096, Written: 8192, Durable: 6000,
		Peers: []replication.Peer{
			{ID: "n1#1", Addr: "127.0.0.1:40911", Client: "127.0.0.1:30921", Written: 8000, Durable: 4096, InSync: true, Voter: true, Quiet: 12 * time.Millisecond, LagBytes: 192, BytesOut: 9000},
			{ID: "n2#1", Quiet: -time.Millisecond, LagBytes: 8192, Stock: true},
		},
		Why: "it waits",
	}}
	l.timers.Send.Add(3 * time.Millisecond)
	l.timers.Send.Add(time.Millisecond)
	s, h, ok := status.ParseInfo(status.Info(l))
	require.True(t, ok)
	require.Equal(t, l.status, s)
	require.Equal(t, l.Hops(), h)
	require.Equal(t, status.Hop{Count: 2, Nanos: int64(4 * time.Millisecond)}, h.Send)
	_, _, ok = status.ParseInfo(map[string]string{"brokerVersionDesc": "V5_4_0"})
	require.False(t, ok)
}

// Proves that hops which were never taken are left out.
func TestHopsTaken(t *testing.T) {
	var timers status.HopTimers
	timers.Ack.Add(time.Second)
	timers.Append.Add(time.Second)
	var names []string
	timers.Hops().Each(func(name string, _ status.Hop) { names = append(names, name) })
	require.Equal(t, []string{"append", "ack"}, names)
}
