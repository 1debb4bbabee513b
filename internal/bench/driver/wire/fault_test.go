package wire_test

import (
	"context"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/host"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/wire/remoting"
)

// strike ends a short load on a cluster with a fault.
func strike(t *testing.T, kind, repl string) *results.Fault {
	t.Helper()
	return strikeWith(t, wire.Driver{BinDir: programs}, "async", repl, map[string]string{results.FactorFault: kind})
}

func strikeWith(t *testing.T, d wire.Driver, flush, repl string, factors map[string]string) *results.Fault {
	t.Helper()
	p := plan(t, d, results.Cell{Flush: flush, Topics: 2, Producers: 2, Window: 4, Consumers: 1})
	w := p.Base
	w.Cell = p.Cells[0].With(factors)
	w.Cell.Repl = repl
	w.Duration = 100 * time.Millisecond
	task := harness.Task{Workload: w, Part: results.PartClosed}
	if d.OtherClients {
		task.Part, task.RatePerS = results.PartOpen, 500
	}
	out, err := task.Run(t.Context(), d, t.TempDir(), harness.Hooks{})
	require.NoError(t, err)
	require.Positive(t, out.Result.Fault.Acked)
	return out.Result.Fault
}

// Proves that sends resume after a kill under load, by a restart, a promotion or an election, and that nothing is lost.
func TestKilledLeader(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, repl := range []string{"none", "sync", "raft"} {
		t.Run(repl, func(t *testing.T) {
			t.Parallel()
			f := strike(t, results.FaultKill, repl)
			require.Equal(t, &results.Fault{Kind: results.FaultKill, Acked: f.Acked, OutageS: f.OutageS}, f)
			require.Positive(t, *f.OutageS)
		})
	}
}

// Proves that every client gets through a planned change of the leader, and that the load goes on and loses nothing.
func TestPlannedFaults(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, c := range [][2]string{{results.FaultStop, "raft"}, {results.FaultHandover, "sync-failover"}, {results.FaultHandover, "sync"}} {
		t.Run(c[0]+" "+c[1], func(t *testing.T) {
			t.Parallel()
			factors := map[string]string{results.FactorFault: c[0], factor.After: "200ms", factor.Prefill: "1MiB"}
			f := strikeWith(t, wire.Driver{BinDir: programs, OtherClients: true}, "async", c[1], factors)
			require.Empty(t, f.Why)
			require.Zero(t, f.Lost+f.Unread+f.Corrupted)
			require.Len(t, f.Clients, 2)
			for _, client := range f.Clients {
				require.NotNil(t, client.OutageS, client.Client)
			}
		})
	}
}

// Proves that each fault of a sick leader reaches the clients, and that every acknowledged message is read back. It asserts
// only times that a busy machine cannot shorten.
func TestSickLeader(t *testing.T) {
	labtest.Long(t)
	d := wire.Driver{BinDir: programs, FaultsDir: t.TempDir(), OtherClients: true}
	build := exec.CommandContext(t.Context(), "go", "build", labtest.BuildFlag, "-tags", "faults", "-o", d.FaultsDir+"/", "rmq/cmd/mqbroker")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)

	for kind, least := range map[string]time.Duration{
		results.FaultMTU:            200 * time.Millisecond, // less than any election timeout
		results.FaultSlowLeaderDisk: fault.LeaderSyncDelay,
		results.FaultSlowAllDisks:   fault.AllSyncDelay,
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f := strikeWith(t, d, "sync", "raft", map[string]string{results.FactorFault: kind, factor.FaultTime: "5s"})
			require.Empty(t, f.Why)
			require.Zero(t, f.Lost+f.Unread+f.Corrupted)
			require.NotNil(t, f.Elections)
			require.NotNil(t, f.Latency.BeforeS)
			require.GreaterOrEqual(t, *f.OutageS, least.Seconds())
		})
	}
}

var losesMachines = labtest.Need{What: "the sockets of child processes", Missing: cluster.MachineMissing}

// Proves that a lost machine takes all messages of a single node and none that a replica has confirmed, and that a failover
// has to wait for a timeout.
func TestLostMachine(t *testing.T) {
	labtest.Needs(t, losesMachines)
	t.Parallel()
	for _, repl := range []string{"none", "sync", "sync-failover", "raft"} {
		t.Run(repl, func(t *testing.T) {
			t.Parallel()
			f := strike(t, results.FaultMachine, repl)
			want := &results.Fault{Kind: results.FaultMachine, Acked: f.Acked}
			switch repl {
			case "none":
				want.Lost = f.Acked
				want.LostS = f.LostS
			case "sync-failover", "raft":
				require.Greater(t, *f.OutageS, 0.2)
				want.OutageS = f.OutageS
			}
			require.Equal(t, want, f)
		})
	}
}

// Proves that the bytes which the kernel holds for a slave are lost with the master's machine, and that clients get no
// reset, neither on an open connection nor on a new one.
func TestLostMachineIsSilent(t *testing.T) {
	labtest.Needs(t, losesMachines)
	t.Parallel()
	ctx := t.Context()
	c, err := wire.Start(ctx, wire.Driver{BinDir: programs}, t.TempDir(), cluster.Spec{Flush: "async", Repl: "async", SegmentBytes: 16 << 20, Machines: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Stop()) }()
	master, slave := c.Nodes[0], c.Nodes[1]
	client, err := remoting.NewClient(ctx, remoting.ClientOptions{})
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	require.NoError(t, cluster.Topics{Client: client, Names: []string{"T"}, Queues: 1}.Make(ctx, master.Addr, ""))
	require.NoError(t, c.CaughtUp(ctx))

	// A frozen slave leaves the log in its receive buffer, and then in the send buffer of the master.
	require.NoError(t, slave.Freeze())
	const size = 64 << 10
	for range 100 {
		require.NoError(t, cluster.Ask(ctx, client, master.Addr, wire.SendTo("T", 0, make([]byte, size)), nil))
	}
	m, err := c.MachineOf(master)
	require.NoError(t, err)
	require.NoError(t, m.Lose())
	master.Kill()
	require.NoError(t, slave.Signal(host.SIGCONT))

	soon, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err = cluster.RuntimeInfo(soon, client, master.Addr)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	_, err = (&net.Dialer{Timeout: 200 * time.Millisecond}).DialContext(ctx, "tcp", master.Addr)
	require.True(t, os.IsTimeout(err), "%v", err)

	status, _, ok := c.Status(ctx, slave)
	require.True(t, ok)
	require.Less(t, status.Written, int64(size))
}
