//go:build linux

package hosts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

func load(t *testing.T, dir string) *results.Run {
	t.Helper()
	st, err := results.Open(dir)
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	return run
}

func TestOverSSH(t *testing.T) {
	labtest.Needs(t, labtest.Root, labtest.Tool("ip"), labtest.Tool("nsenter"), labtest.Tool("ssh"), labtest.Tool("/usr/sbin/sshd"))
	n := newNetwork(t, "a", "b", "c", "d", "e")
	all := []string{"--hosts=a,b,c=10.40.0.4", "--load-hosts=d,e"}
	sub := func(name string, test func(*testing.T, *network)) {
		t.Run(name, func(t *testing.T) {
			own := *n
			own.T = t
			test(t, &own)
		})
	}

	// Proves that a matrix runs on hosts that have no programs, with every message accounted for.
	sub("Matrix", func(t *testing.T, n *network) {
		p := n.start("matrix", append(all, "--flush=sync", "--repl=none,async,sync,raft", "--consumers=2", "--duration=1s", "--rate=max", "--probe-budget=2s")...)
		require.Zero(t, n.ended(p))
		require.Empty(t, n.left())
		run := load(t, filepath.Join(n.dir, "matrix"))
		require.Len(t, run.Manifest.Machines, 5)
		require.Equal(t, "10.40.0.3", run.Manifest.Machines[1].Address)
		require.NotNil(t, run.Manifest.Machines[2].Probe)
		require.Len(t, run.Cells, 4)
		for _, c := range run.Cells {
			r := c.Reps[0].Closed
			require.True(t, r.Verify.OK(), r.Verify.Said())
			require.Positive(t, r.Counts.Acked)
			require.Equal(t, r.Verify.Acked, r.Verify.ByQueue)
			require.Equal(t, r.Verify.Acked, r.Groups[0].Read)
			require.Equal(t, r.Counts.Acked, r.Latency.Response.N)
			require.Equal(t, 64, r.Load.Outstanding)
			require.Len(t, r.Hosts, c.Cell.Mode().Nodes+2)
			for _, h := range r.Hosts {
				require.Positive(t, h.OwnCPUS, h.Name)
			}
		}
		require.NoFileExists(t, filepath.Join(n.home("a"), "oops"))
	})

	// measuring starts a long run, and returns when its messages flow.
	measuring := func(t *testing.T, n *network, flags ...string) *cluster.Process {
		p := n.start(filepath.Base(t.Name()), append(append(all, "--repl=raft", "--duration=10m", "--rate=2000", "--retain=64MiB", "--consumers=2", "--no-probe"), flags...)...)
		labtest.Eventually(t, patience, "messages flow", func() bool {
			require.True(t, p.Running(), p.Output())
			return strings.Contains(p.Output(), "msg/s")
		})
		require.Contains(t, n.left(), "mqbroker")
		return p
	}
	clean := func(t *testing.T, n *network) {
		labtest.Eventually(t, patience, "nothing is left", func() bool { return len(n.left()) == 0 })
	}
	sub("Interrupted", func(t *testing.T, n *network) {
		p := measuring(t, n)
		require.NoError(t, p.Signal(syscall.SIGINT))
		require.Equal(t, 130, n.ended(p))
		require.Empty(t, n.left(), "rmqbench has waited for the clean-up")
	})
	sub("Killed", func(t *testing.T, n *network) {
		measuring(t, n).Kill()
		clean(t, n)
	})
	sub("Lost", func(t *testing.T, n *network) {
		p := measuring(t, n, "--host-timeout=10s")
		n.must(in(n.hub, "ip", "link", "set", "to-b", "down")...) // taken off the bridge, the port may still pass what b sends
		require.Equal(t, 1, n.ended(p))
		require.Regexp(t, `cell .*raft.*: host b is lost: it has not responded for 10s`, p.Output())
		clean(t, n) // b too, which nothing could tell
	})
	sub("Unreachable", func(t *testing.T, n *network) {
		p := n.start("unreachable", "--hosts=a,10.41.0.1", "--repl=sync")
		require.Equal(t, 1, n.ended(p))
		require.Regexp(t, `^rmqbench: host 10.41.0.1: ssh: .*unreachable\n$`, p.Output())
		require.NoDirExists(t, filepath.Join(n.dir, "unreachable"))
		clean(t, n)
	})
}

// Proves that the link lies between the replicas and nowhere else, and that its delay and its limit hold.
func TestLink(t *testing.T) {
	labtest.Needs(t, labtest.Root)
	measure := func(flags ...string) *results.Run {
		out := filepath.Join(t.TempDir(), "run")
		usual := []string{"run", "--reps=1", "--duration=1s", "--warmup=300ms", "--settle=0s", "--segment=16MiB", "--no-probe", "--rate=max", "--out=" + out}
		printed, err := exec.CommandContext(t.Context(), filepath.Join(programs, "rmqbench"), append(usual, flags...)...).CombinedOutput()
		require.NoError(t, err, "%s", printed)
		return load(t, out)
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		t.Fatal("it needs /dev/net/tun")
	}

	run := measure("--repl=none,async,sync,raft", "--link-delay=50ms", "--producers=4")
	require.Len(t, run.Cells, 4)
	for _, c := range run.Cells {
		r := c.Reps[0].Closed
		require.True(t, r.Verify.OK())
		require.Equal(t, c.Cell.Mode().Replicated(), c.Cell.Linked())
		if c.Cell.Mode().Waits() {
			require.GreaterOrEqual(t, r.Latency.Response.Min, 49_900.0, c.Cell.Repl)
			require.Less(t, r.Latency.Response.Min, 100_000.0, "one round trip")
		} else {
			require.Less(t, r.Latency.Response.Min, 50_000.0, c.Cell.Repl)
		}
	}

	r := measure("--repl=sync", "--link-rate=1MiB").Cells[0].Reps[0].Closed
	require.Positive(t, r.Throughput.AckedPerS)
	require.Less(t, r.Throughput.BodyBytesPerS, float64(1<<20))
}
