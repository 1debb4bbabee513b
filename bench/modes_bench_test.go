package bench_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/bench/driver/embedded"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// BenchmarkMatrix is flush × replication × topics on broker processes over loopback. 4 producers have 256 messages of
// 1 KiB in flight each. They send no batches, whose size would depend on the number of topics.
func BenchmarkMatrix(b *testing.B) {
	programs := b.TempDir()
	build := exec.CommandContext(b.Context(), "go", "build", "-o", programs+"/", "rmq/cmd/mqbroker", "rmq/cmd/mqnamesrv")
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // as make build does
	out, err := build.CombinedOutput()
	require.NoError(b, err, "%s", out)

	for _, flush := range factor.Flushes {
		for _, repl := range []string{"none", "async", "sync", "raft"} {
			for _, topics := range []int{1, 256} {
				b.Run(fmt.Sprintf("flush=%s/repl=%s/topics=%d", flush, repl, topics), func(b *testing.B) {
					measure(b, wire.Driver{BinDir: programs},
						results.Cell{Flush: flush, Repl: repl, Write: "pwrite", Topics: topics, Producers: 4, Window: 256})
				})
			}
		}
	}
}

// BenchmarkWrite is the ways to write, on the engine in this process, with 64 synchronous producers of 1 KiB.
func BenchmarkWrite(b *testing.B) {
	for _, flush := range factor.Flushes {
		for _, write := range factor.Writes {
			b.Run(fmt.Sprintf("flush=%s/write=%s", flush, write), func(b *testing.B) {
				if write == "direct" && !labtest.HasDirectIO(b) {
					b.Skip("the temporary directory has no direct I/O")
				}
				measure(b, embedded.Driver{},
					results.Cell{Flush: flush, Repl: "none", Write: write, Topics: 1, Producers: 64, Window: 1})
			})
		}
	}
}

// measure runs a cell at full speed as rmqbench does, and reads every message back. An iteration is one second on a new
// store. The figures are medians of the iterations, and an op is one message.
func measure(b *testing.B, driver harness.Driver, cell results.Cell) {
	cell.Driver = driver.Name()
	cell.Queues = harness.DefaultQueues
	cell.SizeBytes = 1024
	cell.Rate = "max"
	cell.Arrival = "uniform"
	cell.Keys = "uniform"
	cell.Entropy = 1

	var throughput, p50, p99 []float64
	bill, err := results.ParseMetrics("stored,written,read,cpu,node-memory")
	require.NoError(b, err)
	costs := map[string][]float64{}
	for b.Loop() {
		store, err := harness.Run(b.Context(), harness.Plan{
			Cells: []results.Cell{cell}, Reps: 1, OutDir: filepath.Join(b.TempDir(), "run"),
			Base: harness.Workload{
				Duration: time.Second, Warmup: 300 * time.Millisecond, Grace: 10 * time.Second, SegmentBytes: 64 << 20, Seed: 1,
			},
			Drivers: map[string]harness.Driver{cell.Driver: driver},
		})
		require.NoError(b, err)
		run, err := store.Load()
		require.NoError(b, err)
		r := run.Cells[0].Reps[0].Closed
		require.Zero(b, r.Counts.FailedTotal(), "%v", r.Counts.Failed)
		require.True(b, r.Verify.OK(), r.Verify.Said())
		throughput = append(throughput, r.RatePerS())
		p50 = append(p50, r.Latency.Response.P50*1e3)
		p99 = append(p99, r.Latency.Response.P99*1e3)
		for _, m := range bill {
			if v, ok := m.Measure(r); ok {
				costs[m.Column] = append(costs[m.Column], v)
			}
		}
	}
	for unit, values := range costs {
		b.ReportMetric(results.Median(values), unit)
	}
	report(b, results.EstimateOf(throughput).Median, results.EstimateOf(p50).Median, results.EstimateOf(p99).Median)
}

func report(b *testing.B, perSecond, p50Nanos, p99Nanos float64) {
	b.ReportMetric(1e9/perSecond, "ns/op")
	b.ReportMetric(perSecond, "msg/s")
	b.ReportMetric(p50Nanos, "p50-ns")
	b.ReportMetric(p99Nanos, "p99-ns")
}
