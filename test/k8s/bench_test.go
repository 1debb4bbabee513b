//go:build k8s

package k8s

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// benchInPods runs a matrix of rmqbench in the chart's pods for it, as docs/BENCHMARKING.md has it.
func benchInPods(k kube) {
	k.create(k.must("", "helm", "template", "rmq", k.chart(), "--set=bench.pods=5", "--set=bench.storage=2Gi", "-s", "templates/bench.yaml"))
	k.kubectl("rollout", "status", "statefulset/rmq-bench", "--timeout=2m")

	pods := strings.NewReplacer("#", "k8s:"+k.space+"/rmq-bench-")
	out := filepath.Join(k.TempDir(), "run")
	k.Log(k.must("", "env", "PATH="+filepath.Join(k.state, "bin")+":"+os.Getenv("PATH"), filepath.Join(k.release, "bin", "rmqbench"), "run",
		"--flush=sync", "--repl=none,sync,raft", pods.Replace("--hosts=#0,#1,#2"), pods.Replace("--load-hosts=#3,#4"), "--consumers=2",
		"--rate=max", "--reps=1", "--duration=2s", "--warmup=500ms", "--settle=0s", "--segment=16MiB", "--no-probe", "--out="+out))

	st, err := results.Open(out)
	require.NoError(k, err)
	run, err := st.Load()
	require.NoError(k, err)
	require.Len(k, run.Cells, 3)
	for _, c := range run.Cells {
		r := c.Reps[0].Closed
		require.Positive(k, r.Verify.Acked)
		require.Equal(k, r.Verify.Acked, r.Verify.ByQueue)
		require.Equal(k, r.Verify.Acked, r.Groups[0].Read)
		require.Len(k, r.Hosts, c.Cell.Mode().Nodes+2)
	}
}
