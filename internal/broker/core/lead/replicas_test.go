package lead

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/health"
	"rmq/replication"
)

// A node without its part in replication is not ready, and says what to do.
func TestUnready(t *testing.T) {
	at := func(m replication.Mode, r replication.Role, peers ...replication.Peer) replication.Status {
		return replication.Status{Mode: m, Role: r, Peers: peers}
	}
	quiet := at(replication.Async, replication.Follower)
	quiet.Quiet = time.Minute
	never := quiet
	never.Quiet = -1
	election := at(replication.Raft, replication.ReadOnly)
	election.Why = "an election is running"
	for _, c := range []struct {
		status replication.Status
		want   string
	}{
		{at(replication.None, replication.Leader), ""},
		{at(replication.Async, replication.Leader), ""},
		{at(replication.Sync, replication.Leader, replication.Peer{InSync: true}), ""},
		{at(replication.Sync, replication.Leader), "no slave is in sync"},
		{at(replication.Sync, replication.Leader, replication.Peer{}), "no slave is in sync"},
		{at(replication.Async, replication.Follower), ""},
		{at(replication.Raft, replication.Follower), ""},
		{quiet, "heard nothing of its master for 1m0s"},
		{never, "has not found its master yet"},
		{election, "an election is running"},
	} {
		text := strings.Join(unready(c.status), "\n")
		require.Contains(t, text, c.want)
		require.Equal(t, c.want == "", text == "", text)
	}
}

// Proves that a rolling restart waits for a member that is refilled: until then the group cannot spare another one.
func TestRefillingIsNotReady(t *testing.T) {
	st := replication.Status{Mode: replication.Raft, Role: replication.Follower}
	require.Empty(t, unready(st))
	st.Refilling = true
	require.Len(t, unready(st), 1)
}

func unready(st replication.Status) []string {
	reasons, _ := health.Lines(conditionsOf(st))
	return reasons
}

// Proves that a leader names a replica that is gone, frozen or behind, and stays ready.
func TestReplicas(t *testing.T) {
	for _, c := range []struct {
		peer replication.Peer
		want health.Kind
	}{
		{replication.Peer{InSync: true, Quiet: 5 * time.Second, LagBytes: 1 << 20}, ""},
		{replication.Peer{Quiet: -1}, health.ReplicaMissing},
		{replication.Peer{Quiet: 7 * time.Second}, health.ReplicaMissing},
		{replication.Peer{InSync: true, Quiet: time.Minute}, health.ReplicaMissing},
		{replication.Peer{LagBytes: 1 << 20}, health.ReplicaBehind},
		{replication.Peer{InSync: true, LagBytes: 1 << 30}, health.ReplicaBehind},
	} {
		for _, mode := range []replication.Mode{replication.Async, replication.Raft} {
			st := replication.Status{Mode: mode, Role: replication.Leader, Peers: []replication.Peer{c.peer}}
			var got health.Kind
			for _, found := range conditionsOf(st) {
				got += found.Kind
			}
			require.Equal(t, c.want, got, "%+v", c.peer)
			require.Empty(t, unready(st))
		}
	}
}

func conditionsOf(st replication.Status) []health.Condition {
	return (&Lead{log: &scriptedLog{status: st}}).Conditions()
}
