package plugin

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

const example = "../../examples/chain"

var programs string

func TestMain(m *testing.M) { labtest.Main(m, &programs) }

// run returns the output of a command in dir, and its error.
func run(t *testing.T, dir, name string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// Proves that a short program in another module gives a broker with a fifth mode, which the unchanged tools measure,
// report on and look after.
func TestFifthMode(t *testing.T) {
	labtest.Long(t)
	source, err := os.ReadFile(filepath.Join(example, "chain.go"))
	require.NoError(t, err)
	require.Less(t, strings.Count(string(source), "\n"), 300)

	dir := t.TempDir()
	broker := filepath.Join(dir, "chain")
	out, err := run(t, example, "go", "build", labtest.BuildFlag, "-o", broker, ".")
	require.NoError(t, err, out)
	rmqbench := filepath.Join(programs, "rmqbench")

	t.Run("report", func(t *testing.T) {
		out, err := run(t, dir, rmqbench, "run", "--broker=chain", "--repl=none,async,sync,raft,chain", "--out=run",
			"--rate=max", "--reps=1", "--producers=4", "--duration=1s", "--warmup=0s", "--settle=0s",
			"--segment=4MiB", "--no-probe")
		require.NoError(t, err, out)

		// The run describes the mode, so the report needs no broker.
		out, err = run(t, dir, rmqbench, "report", "--details", "run")
		require.NoError(t, err, out)
		require.Regexp(t, `Page cache, majority \(async flush, raft, 3 nodes; async flush, chain of 3\)`, out)

		store, err := results.Open(filepath.Join(dir, "run"))
		require.NoError(t, err)
		all, err := store.Load()
		require.NoError(t, err)
		require.Len(t, all.Manifest.Modes, 1)
		require.Equal(t, "chain", all.Manifest.Modes[0].Name)
		require.True(t, all.Manifest.Complete)
		require.Empty(t, all.Manifest.Absent)
	})

	t.Run("tools", func(t *testing.T) {
		require.NoError(t, cluster.AddModes(t.Context(), broker))
		p := cluster.Programs{Dir: programs, Broker: broker}
		c, err := cluster.Start(t.Context(), p, t.TempDir(), cluster.Spec{Flush: "sync", Repl: "chain", SegmentBytes: 1 << 20})
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Stop()) }()
		admin := func(args ...string) (string, error) {
			return p.Admin(t.Context(), append(args, "-n", c.NameServer)...)
		}

		out, err := admin("updateTopic", "-c", "DefaultCluster", "-t", "Orders")
		require.NoError(t, err, out)
		out, err = admin("sendMessage", "-t", "Orders", "-p", "hello")
		require.NoError(t, err, out)
		tail := c.Nodes[2].Addr
		client, err := remoting.NewClient(t.Context(), remoting.ClientOptions{Name: "test"})
		require.NoError(t, err)
		defer func() { require.NoError(t, client.Close()) }()
		labtest.Eventually(t, time.Minute, "the tail has the topic, which is a record of the log", func() bool {
			var topics protocol.TopicConfigWrapper
			err := cluster.Ask(t.Context(), client, tail, codec.NewRequest(codec.RequestGetAllTopicConfig), &topics)
			_, ok := topics.TopicConfigTable["Orders"]
			return err == nil && ok
		})
		out, err = admin("clusterList")
		require.NoError(t, err, out)
		require.Regexp(t, `broker-a +3 +`+tail, out)

		out, err = admin("promote", "-b", tail)
		require.Error(t, err)
		require.Contains(t, out, "replicationMode=chain, which offers no promotion")
	})

	t.Run("rejections", func(t *testing.T) {
		for want, args := range map[string][]string{
			"--repl=chain is unknown": {rmqbench, "run", "--repl=chain"},
			"--broker: ":              {rmqbench, "run", "--broker=absent"},
			"starts no mqbroker":      {rmqbench, "run", "--broker=chain", "--driver=embedded"},
			"has no such mode":        {filepath.Join(programs, "mqbroker"), "--replicationMode=chain", "-p"},
			"use one of dLegerPeers":  {broker, "--replicationMode=chain", "--dLegerPeers=n0-a:1;n1-b:1;n2-c:1", "-p"},
			"needs 3 nodes":           {broker, "--replicationMode=chain", "--dLegerPeers=n0-127.0.0.1:1", "--dLegerSelfId=n0", "-p"},
			"it selects raft":         {broker, "--replicationMode=chain", "--enableDLegerCommitLog=true", "-p"},
			"use brokerRole=SYNC_":    {broker, "--replicationMode=sync", "-p"},
		} {
			out, err := run(t, dir, args[0], args[1:]...)
			var exit *exec.ExitError
			require.ErrorAs(t, err, &exit, args)
			require.Equal(t, 2, exit.ExitCode(), out)
			require.Contains(t, out, want)
			require.Equal(t, 1, strings.Count(out, "\n"), out)
		}
	})
}
