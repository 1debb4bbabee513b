package node

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// pairLog is the log of a master or a slave.
type pairLog struct {
	replication.Promoter
	role replication.Role
}

func (l pairLog) Role() replication.Role { return l.role }

// Proves that senders get a code that counts as stored only from a master that will keep the message.
func TestStoredCodesNeedLastingMaster(t *testing.T) {
	for _, c := range []struct {
		mode   replication.Mode
		role   replication.Role
		stored bool
	}{
		{replication.Sync, replication.Leader, true},
		{replication.Sync, replication.Follower, false},
		{replication.SyncFailover, replication.Leader, false},
	} {
		n := New(Environment{}, slog.New(slog.DiscardHandler), nil)
		n.FirstRole(replication.Status{Mode: c.mode})
		n.Can.Promoter = pairLog{}
		n.Can.Roles = pairLog{role: c.role}
		for _, err := range []error{engine.ErrIndeterminate, replication.ErrReplicaTimeout, replication.ErrNoReplica} {
			code := n.RefusalOf(err, true).Code
			require.Equal(t, c.stored, code.Stored(), "%v: %v", c, err)
			require.Equal(t, !c.stored, code == protocol.ResponseServiceNotAvailable)
		}
	}
}

// Proves that a leader which was replaced and has returned between two looks resigns before it takes over again.
func TestNextRoleSkipsNoOtherLeader(t *testing.T) {
	n := New(Environment{}, slog.New(slog.DiscardHandler), nil)
	n.SetStage(Writing)
	n.ReportRole(replication.Status{ID: "a", Role: replication.Follower, Leader: "b"})
	n.ReportRole(replication.Status{ID: "a", Role: replication.Leader, Leader: "a"})
	require.Equal(t, replication.Follower, n.NextRole().Role)
	require.Equal(t, replication.Leader, n.NextRole().Role)
}

// Proves that a leader resigns between two of its epochs, although no report has shown another role.
func TestNextRoleBetweenEpochs(t *testing.T) {
	n := New(Environment{}, slog.New(slog.DiscardHandler), nil)
	n.SetStage(Writing)
	st := replication.Status{ID: "a", Role: replication.Leader, Leader: "a", Epoch: 1}
	for range 2 {
		n.ReportRole(st)
		require.Equal(t, st, n.NextRole())
	}
	st.Epoch = 3
	n.ReportRole(st)
	require.NotEqual(t, replication.Leader, n.NextRole().Role)
	require.Equal(t, st, n.NextRole())
}
