package main

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/remoting"
)

// startMaster starts a broker at the name server of beside, or at a new one.
func startMaster(t *testing.T, beside *cluster.Cluster, name string, conf ...string) *cluster.Cluster {
	program, err := exec.LookPath("mqbroker")
	require.NoError(t, err)
	conf = append(conf, "flushIntervalCommitLog=10", "flushCommitLogThoroughInterval=10") // a run waits for the last flush
	spec := cluster.Spec{Flush: "async", SegmentBytes: 1 << 20, Beside: beside, Name: name, Conf: conf}
	c, err := wire.Start(t.Context(), wire.Driver{BinDir: filepath.Dir(program)}, t.TempDir(), spec)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Stop()) })
	return c
}

// figureOf returns a number of a master's runtime information.
func figureOf(t *testing.T, c *cluster.Cluster, key string) int {
	client, err := remoting.NewClient(t.Context(), remoting.ClientOptions{})
	require.NoError(t, err)
	defer client.Close()
	info, err := cluster.RuntimeInfo(t.Context(), client, c.Nodes[0].Addr)
	require.NoError(t, err)
	n, err := strconv.Atoi(info[key])
	require.NoError(t, err)
	return n
}

const (
	puts     = "putMessageTimesTotal"
	shortRun = "run --duration=200ms --warmup=0s --settle=0s --search=0s --no-probe --rate=500 --producers=1 --open-window=16 --reps=1 "
)

// onTarget runs a command against the name server of c, checks its exit code, and returns its output.
func onTarget(t *testing.T, c *cluster.Cluster, code int, command string) string {
	t.Helper()
	more := []string{"--target=" + c.NameServer, "--out=" + filepath.Join(t.TempDir(), "run")}
	cmd := exec.CommandContext(t.Context(), "rmqbench", slices.Concat(strings.Fields(command), more)...)
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	require.Equal(t, code, cmd.ProcessState.ExitCode(), "%s: %v\n%s", command, err, out)
	return string(out)
}

// Proves that of two clusters at one name server only the chosen one gets load, and none without a choice.
func TestTargetCluster(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	staging := startMaster(t, nil, "s", "brokerClusterName=Staging")
	production := startMaster(t, staging, "p", "brokerClusterName=Production", "flushDiskType=SYNC_FLUSH")

	for _, command := range []string{shortRun, shortRun + "--driver=rocketmq --dry-run"} {
		require.Contains(t, onTarget(t, staging, exitUsage, command), "Production, Staging: choose one with --cluster")
		require.Regexp(t, "^rmqbench: --cluster=x is unknown: .* Production, Staging\n$", onTarget(t, staging, exitUsage, command+" --cluster=x"))
	}
	for _, flags := range []string{"--dry-run", "--driver=wire,rocketmq", "--load-hosts=local"} {
		require.Contains(t, onTarget(t, staging, exitOK, shortRun+"--cluster=Staging "+flags), "cluster Staging with 1 master: s (")
	}
	require.Positive(t, figureOf(t, staging, puts))
	require.Zero(t, figureOf(t, production, puts))
}

// Proves that one producer loads both masters evenly, and that one consumer reads both, by pull and by pop.
func TestTargetMasters(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	a := startMaster(t, nil, "a")
	b := startMaster(t, a, "b")
	for _, flags := range []string{"--driver=wire", "--batch=2 --ack=batch", "--driver=ours", "--driver=ours --window=16"} {
		toA, toB := figureOf(t, a, puts), figureOf(t, b, puts)
		require.Contains(t, onTarget(t, a, exitOK, shortRun+"--consumers=1 "+flags), "none lost")
		require.Greater(t, figureOf(t, a, puts)-toA, 10, flags)
		require.Greater(t, figureOf(t, b, puts)-toB, 10, flags)
	}
}

// Proves that no load takes a broker to the point where it deletes messages: a known one is rejected, and others stop.
func TestTargetRoom(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	const full = shortRun + "--rate=max --size=16KiB --duration=5s "
	for _, command := range []string{
		full + "--max-bytes=1MiB --reps=20",
		full + "--driver=rocketmq",
		full + "--producers=2 --load-hosts=local,local",
	} {
		c := startMaster(t, nil, "a", "fileReservedSize=4M")
		require.Regexp(t, "^rmqbench: the run writes .* has room for .*fileReservedSize", onTarget(t, c, exitUsage, shortRun+"--reps=100"))
		onTarget(t, c, exitOK, shortRun+"--reps=100 --disposable-target --dry-run")
		require.Zero(t, figureOf(t, c, puts))

		require.Contains(t, onTarget(t, c, exitFailed, command), "stopped to protect the target's other topics: broker a")
		require.Less(t, figureOf(t, c, "commitLogMaxOffset"), 4<<20, command)
	}
}
