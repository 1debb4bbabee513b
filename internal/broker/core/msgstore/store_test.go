package msgstore

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/lead"
	"rmq/internal/replica/control"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// pairLog is the log of a master or a slave.
type pairLog struct {
	control.Promoter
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
		e := env.New(env.Machine{}, slog.New(slog.DiscardHandler), nil)
		l := lead.New(e)
		l.Report(replication.Status{Mode: c.mode})
		l.Can.Promoter = pairLog{}
		l.Can.Roles = pairLog{role: c.role}
		n := New(e, l)
		for _, err := range []error{engine.ErrIndeterminate, replication.ErrReplicaTimeout, replication.ErrNoReplica} {
			code := n.RefusalOf(err, true).Code
			require.Equal(t, c.stored, code.Stored(), "%v: %v", c, err)
			require.Equal(t, !c.stored, code == protocol.ResponseServiceNotAvailable)
		}
	}
}
