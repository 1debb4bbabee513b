package lead

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/env"
	"rmq/replication"
)

// scriptedLog has the status that a test gives it.
type scriptedLog struct {
	replication.Log
	status replication.Status
}

func (l *scriptedLog) Status() replication.Status { return l.status }

func leaderIn(epoch int64) replication.Status {
	return replication.Status{Mode: replication.Raft, ID: "a", Role: replication.Leader, Leader: "a", Epoch: epoch}
}

// newLead returns a node whose log leads in epoch 1.
func newLead(t *testing.T) (*Lead, *scriptedLog) {
	e := env.New(env.Machine{}, slog.New(slog.DiscardHandler), nil)
	e.Tasks = run.New(context.Background(), "test")
	t.Cleanup(func() {
		e.Tasks.Cancel()
		require.NoError(t, e.Tasks.Wait())
	})
	l, log := New(e), &scriptedLog{status: leaderIn(1)}
	l.Attach(log)
	return l, log
}

// Proves that a leader which was replaced and has returned between two looks resigns before it takes over again.
func TestNextRoleSkipsNoOtherLeader(t *testing.T) {
	l, _ := newLead(t)
	l.Write()
	l.Report(replication.Status{ID: "a", Role: replication.Follower, Leader: "b"})
	l.Report(leaderIn(0))
	require.True(t, l.NextRole().IsFollower())
	require.True(t, l.NextRole().IsLeader())
}

// Proves that a leader resigns between two of its epochs, although no report has shown another role.
func TestNextRoleBetweenEpochs(t *testing.T) {
	l, _ := newLead(t)
	l.Write()
	for range 2 {
		l.Report(leaderIn(1))
		require.Equal(t, roleOf(leaderIn(1)), l.NextRole())
	}
	l.Report(leaderIn(3))
	require.False(t, l.NextRole().IsLeader())
	require.Equal(t, roleOf(leaderIn(3)), l.NextRole())
}

// Proves that duties stop for a hand-over, resume if that fails, and never after the end of their term.
func TestDutiesEndWithTerm(t *testing.T) {
	l, _ := newLead(t)
	term := l.Begin(l.Role())
	var switched []bool
	term.Duty(func(on bool) {
		require.NoError(t, l.Fence(), "a duty may append while it starts and stops")
		switched = append(switched, on)
	})
	term.Suspend()
	term.Suspend()
	require.NoError(t, term.Context().Err())
	term.Resume()

	next := l.Begin(l.Role())
	require.Error(t, term.Context().Err())
	term.Resume()
	term.End()
	require.Equal(t, []bool{true, false, true, false}, switched)
	require.Same(t, next, l.Term())
}

// Proves that the work of a term appends nothing once its log has lost the lead, also if that leads again.
func TestFence(t *testing.T) {
	l, log := newLead(t)
	require.ErrorIs(t, l.Fence(), replication.ErrNotLeader)
	term := l.Begin(l.Role())
	require.NoError(t, l.Fence())

	log.status.Role = replication.Follower
	require.ErrorIs(t, l.Fence(), replication.ErrNotLeader)
	log.status = leaderIn(2)
	require.ErrorIs(t, l.Fence(), replication.ErrNotLeader)
	log.status = leaderIn(1)
	term.End()
	require.ErrorIs(t, l.Fence(), replication.ErrNotLeader)
}

// Proves that work in the background begins with the right to change metadata, without delay, and ends with a hand-over.
func TestGoWaitsForWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newLead(t)
		term := l.Begin(l.Role())
		started := make(chan context.Context, 1)
		term.Go("work", func(ctx context.Context) { started <- ctx })
		l.Serve()
		time.Sleep(time.Second + retryPause/2)
		require.Empty(t, started)

		l.Write()
		synctest.Wait()
		require.Len(t, started, 1)
		ctx := <-started
		require.NoError(t, ctx.Err())
		term.Suspend()
		require.Error(t, ctx.Err())
	})
}
