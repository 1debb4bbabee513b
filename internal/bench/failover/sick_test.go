package failover_test

import (
	"context"
	"errors"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/failover"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// Proves that each fault of a sick leader reaches the clients, that the cluster is healed for the next trial, and that every
// acknowledged message is read back. It asserts only times that a busy machine cannot shorten.
func TestSickLeader(t *testing.T) {
	labtest.Long(t)
	o := options(t)
	o.Events = []string{results.FailMTU, results.FailSlowLeaderDisk, results.FailSlowAllDisks}
	o.Repl = "raft"
	o.Flush = "sync"
	o.Size = 1024
	o.Sick = 3 * time.Second
	o.FaultsDir = t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", labtest.BuildFlag, "-tags", "faults", "-o", o.FaultsDir+"/", "rmq/cmd/mqbroker")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)

	f, err := failover.Run(t.Context(), o)
	require.NoError(t, err)
	require.Zero(t, f.Broken())
	require.Len(t, f.Trials, 3)
	least := map[string]time.Duration{
		results.FailMTU:            200 * time.Millisecond, // less than any election timeout
		results.FailSlowLeaderDisk: fault.LeaderSyncDelay,
		results.FailSlowAllDisks:   fault.AllSyncDelay,
	}
	for _, trial := range f.Trials {
		require.True(t, trial.Audited)
		require.NotNil(t, trial.Elections)
		c := trial.Clients[0]
		require.NotNil(t, c.Latency)
		require.GreaterOrEqual(t, c.MaxMS, float64(least[trial.Event].Milliseconds()), trial.Event)
	}
}

// Proves that a caller's own cluster is not struck with the faults of a sick leader, which it may not implement.
func TestSickLeaderNeedsOurBrokers(t *testing.T) {
	o := options(t)
	o.Start = func(context.Context, string, bool) (failover.Target, error) { return nil, errors.New("not reached") }
	o.Events = []string{results.FailMTU}
	require.ErrorContains(t, o.Check(), "mtu: it takes brokers that the run starts itself")
	o.Events = results.FailoverEvents()
	require.NoError(t, o.Check())
}
