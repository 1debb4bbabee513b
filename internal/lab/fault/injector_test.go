package fault_test

import (
	"errors"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
)

// Proves that a node which does not end when it is asked to is an error of the event, and is killed: nothing waits for it for ever.
func TestNodeThatDoesNotStop(t *testing.T) {
	p, err := cluster.Launch(t.TempDir(), "hangs", exec.CommandContext(t.Context(), "sh", "-c", "trap '' TERM; echo up; exec sleep 60"))
	require.NoError(t, err)
	defer p.Kill()
	require.NoError(t, p.Await(t.Context(), time.Minute, func() error {
		if p.Output() == "" {
			return errors.New("it is not up")
		}
		return nil
	}))
	x := fault.Injector{Cluster: &cluster.Cluster{Spec: cluster.Spec{Repl: "raft"}}, Wait: 10 * time.Millisecond}
	require.ErrorIs(t, x.Replace(t.Context(), &cluster.Node{Process: p}), cluster.ErrKilled)
	require.False(t, p.Running())
}
