package sim

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/virtual"
	"rmq/replication/modes"
)

func TestMain(m *testing.M) {
	labtest.InMemory()
	goleak.VerifyTestMain(m)
}

// script is a cluster with a producer.
type script struct {
	*Cluster
	t    *testing.T
	sent int64
}

func newScript(t *testing.T, spec Spec) *script {
	// A busy machine must not depose a leader, nor end the wait of a send.
	spec.Conf = Conf{"flushDiskType": "SYNC_FLUSH", "syncFlushTimeout": "30000", "slaveTimeout": "30000"}
	spec.Conf.Set("raftHeartbeatTimeout=1000", "controllerHeartBeatTimeoutMills=2000")
	return &script{Cluster: For(t, spec), t: t}
}

func (s *script) leader(ignored ...*Node) *Node {
	n, err := s.Leader(s.t.Context(), ignored...)
	require.NoError(s.t, err)
	return n
}

// serves launches the nodes that have ended. Without any further wait, a send must then succeed and follow all earlier ones.
func (s *script) serves(after string) {
	s.t.Helper()
	ctx := s.t.Context()
	require.NoError(s.t, s.Launch(ctx), after)
	client, err := s.connect(ctx)
	require.NoError(s.t, err)
	defer client.Close()
	resp, err := cluster.Call(ctx, client, s.leader().Addr, virtual.SendRequest("T", 0, after, 0, nil))
	require.NoError(s.t, err, after)
	require.Equal(s.t, strconv.FormatInt(s.sent, 10), resp.GetString("queueOffset"), after)
	s.sent++

	end := s.leader().Status().Written
	require.NoError(s.t, s.CaughtUp(ctx), after)
	for _, n := range s.Nodes {
		require.GreaterOrEqual(s.t, n.Status().Written, end, "%s after %s", n.ID, after)
	}
}

func (s *script) stops() {
	s.serves("the first start")
	last := s.Nodes[len(s.Nodes)-1]
	require.NoError(s.t, last.Stop())
	require.False(s.t, last.Running())
	s.serves("a stop")
	require.NoError(s.t, s.Restart(s.t.Context()))
	s.serves("a restart")
}

func (s *script) faults() {
	old := s.leader()
	old.Kill()
	require.False(s.t, old.Running())
	if s.Spec.Mode().FailsOver() {
		require.NotSame(s.t, old, s.leader())
	}
	s.serves("a kill")

	s.leader().CutPower(labtest.Seed(s.t))
	s.serves("a power cut")

	old = s.leader()
	s.Isolate(old, true)
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err := s.Net.Host(ClientIP).Dial(ctx, old.Addr)
	require.ErrorIs(s.t, err, context.DeadlineExceeded)
	if s.Spec.Mode().FailsOver() {
		require.NotSame(s.t, old, s.leader(old))
	}
	s.Isolate(old, false)
	s.serves("a partition")
}

// Proves that one script of verbs drives every mode, and that each wait ends in a state in which a send succeeds.
// It runs on the real clock: after a fault a broker may hold a mutex until a timeout, which would stop a virtual one.
func TestVerbs(t *testing.T) {
	for _, mode := range modes.Names() {
		t.Run(mode+"/memory", func(t *testing.T) {
			if modes.Named(mode).FailsOver() {
				labtest.Long(t) // each change of the leader takes seconds
			}
			t.Parallel()
			s := newScript(t, Spec{Repl: mode})
			s.stops()
			s.faults()
		})
		t.Run(mode+"/loopback", func(t *testing.T) {
			t.Parallel()
			newScript(t, Spec{Repl: mode, Dir: t.TempDir()}).stops()
		})
	}
}
