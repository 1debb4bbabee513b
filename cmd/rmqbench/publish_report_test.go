package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/cmd/rmqbench/internal/outage"
	"rmq/cmd/rmqbench/internal/performance"
	"rmq/internal/factor"
	"rmq/internal/lab/labtest"
	"rmq/results"
	"rmq/results/resultstest"
)

// runMake returns the output of make at the root of the repository.
func runMake(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.Command("make", args...)
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "MAKELEVEL=")
	out, err := cmd.Output()
	require.NoError(t, err)
	return string(out)
}

// plannedCells returns the cells that make report measures in a step.
func plannedCells(t *testing.T, step string) []results.Cell {
	t.Helper()
	out := runMake(t, "-s", "-o", "report-peers", "report-"+step, "STEPS="+step, `MEASURE=printf '%s\n'`, "REPORT_DIR="+t.TempDir())

	var f runFlags
	f.declare(pflag.NewFlagSet(step, pflag.ContinueOnError))
	require.NoError(t, f.all.Parse(strings.Split(out, "\n")))
	f.imply()
	drivers, err := f.checkVariants()
	require.NoError(t, err)
	require.NoError(t, f.chooseSearch(drivers))
	cells, err := f.allCells()
	require.NoError(t, err)
	return cells
}

// Proves that make report measures no cell twice beside other systems.
func TestReportMeasuresEachCellOnce(t *testing.T) {
	labtest.Needs(t, labtest.Tool("make"))
	steps := map[string]string{}
	for _, step := range []string{"java", "brokers", "brokers-durable", "batching", "steady", "engine", "reads"} {
		cells := plannedCells(t, step)
		require.NotEmpty(t, cells, step)
		for _, c := range cells {
			assert.Empty(t, steps[c.ID()], "%s has %s too", step, c.ID())
			steps[c.ID()] = step
		}
	}
}

// Proves that a resumed report spends no second budget on a complete step, unless it is asked to.
func TestReportSkipsCompleteSteps(t *testing.T) {
	labtest.Needs(t, labtest.Tool("make"))
	dir := t.TempDir()
	_, err := resultstest.Write(filepath.Join(dir, "java"), resultstest.Known(plannedCells(t, "java")[:1], 1, knownSpeeds))
	require.NoError(t, err)
	args := []string{"-s", "-o", "report-peers", "report-java", "MEASURE=echo", "REPORT_DIR=" + dir}
	assert.Empty(t, runMake(t, args...))
	assert.Contains(t, runMake(t, append(args, "BUDGET=1h")...), "--budget=1h")
}

// Proves that make report puts a single run into a section, so that it cannot replace the performance page.
func TestReportOfOneRun(t *testing.T) {
	run := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(run, results.ManifestFile), nil, 0o644))
	for variables, want := range map[string]string{
		"RUN=docs/report.tar.gz":             "",
		"RUN=" + run:                         "--section=benchmarks",
		"RUN=" + run + " SECTIONS=modes":     "--section=modes",
		"RUN=" + run + " PAGE=P.md":          "",
		"RUN=streaming-run.tar.gz PAGE=P.md": "--section=streaming",
	} {
		commands := runMake(t, strings.Fields("-n -o build report "+variables)...)
		assert.Equal(t, want, regexp.MustCompile(`--section\S*`).FindString(commands), variables)
	}
}

// knownSpeeds has rmq at twice the throughput of its rivals and half their latency, but for the cases below.
func knownSpeeds(c results.Cell, round int) resultstest.Truth {
	t := resultstest.Truth{PerS: 100e3, P99US: 2000}
	if factor.IsRMQ(c.Driver) {
		t = resultstest.Truth{PerS: 200e3, P99US: 1000}
	}
	switch {
	case c.Driver == "kafka" && c.Flush == "sync" && c.Repl == "none":
		t.PerS = 400e3
	case c.Driver == "nats" && c.Flush == "async" && c.Repl == "raft" && round%2 == 1:
		t.PerS = 210e3 // its spread reaches rmq
	case c.Driver == "pulsar":
		t.PerS = 40e3
	case c.Repl == "sync" && c.Linked():
		t.PerS = 100e3
	case c.Repl == "sync":
		t.PerS = 180e3
	case c.Masters() > 1:
		t.PerS = 160e3
	}
	if c.NeighbourPerS() > 0 {
		t.NeighbourP99US = t.P99US
		if c.Driver == "ours" {
			t.NeighbourFailed = 1
		}
	}
	return t
}

// knownReport writes some steps of a report.
func knownReport(t *testing.T) (dir string, brokers *results.Store) {
	t.Helper()
	dir = t.TempDir()
	write := func(step string, more ...results.Cell) *results.Store {
		st, err := resultstest.Write(filepath.Join(dir, step), resultstest.Known(append(plannedCells(t, step), more...), 4, knownSpeeds))
		require.NoError(t, err)
		return st
	}
	brokers = write("brokers")
	// As in older archives, one table has rmq at full speed and its rivals only at a fixed rate.
	synced := plannedCells(t, "modes-waiting")[0]
	synced.Flush = "sync"
	write("brokers-durable", synced)
	for _, step := range []string{"java", "modes-waiting", "modes-link", "modes-streaming"} {
		write(step)
	}

	cuts := results.PowerCuts{Version: "0.1.0", Started: resultstest.Epoch, Sysctl: map[string]string{"vm.dirty_expire_centisecs": "60000"}}
	for name, trial := range map[string]results.CutTrial{
		"kafka":    {Acked: 9, Missing: 8, LostS: 40, BackS: 1},
		"rabbitmq": {Acked: 9, Missing: 9, BackS: 1, Why: "cannot open " + dir + "/queue"},
	} {
		cuts.Put(&results.Cut{
			Cell: results.Cell{Driver: name}, Class: results.ClassD1a, Target: results.Target{Name: name}, Trials: []results.CutTrial{trial},
		})
	}
	require.NoError(t, os.Mkdir(filepath.Join(dir, "powercut-async"), 0o755))
	require.NoError(t, cuts.Write(filepath.Join(dir, "powercut-async")))

	kills := outage.Run{Version: "0.1.0", Started: resultstest.Epoch, Systems: []outage.System{
		{Driver: "rocketmq-dledger", Target: results.Target{Name: "DLedger"}, NextUS: []float64{7e6, 9e6, 8e6}},
	}}
	require.NoError(t, os.Mkdir(filepath.Join(dir, "failover-systems"), 0o755))
	require.NoError(t, kills.Write(filepath.Join(dir, "failover-systems")))
	return dir, brokers
}

const emptyOverview = "before\n<!-- begin generated: overview -->\n<!-- end generated: overview -->\nafter\n"

// publishReport runs the last command of make report in a new tree.
func publishReport(t *testing.T, source, readme string) (root string) {
	t.Helper()
	root = t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(root, "README.md"), []byte(readme), 0o644))
	var stderr strings.Builder
	args := []string{"report", source, "--publish", filepath.Join(root, "docs/PERFORMANCE.md"), "--overview", filepath.Join(root, "README.md")}
	require.Equal(t, exitOK, realMain(args, io.Discard, &stderr), stderr.String())
	return root
}

func textOf(t *testing.T, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(b)
}

// Proves that the page finds the cells that make report measures, draws the conclusions that are known to be right,
// and can be made again from its archive.
func TestReportOfKnownResults(t *testing.T) {
	labtest.Long(t)
	dir, brokers := knownReport(t)
	root := publishReport(t, dir, emptyOverview)
	page := textOf(t, root, "docs/PERFORMANCE.md")
	for _, want := range []string{
		"| async | sync | 180 k (180–180) | 1 ms | 180 k (180–180) | 1 ms | 100 k (100–100) |",
		"| throughput, 4 × 256 | page cache, 1 node | 200 k msg/s | kafka, 100 k msg/s | better: rmq wins, 2.00 × (2.00 to 2.00) |",
		"| throughput, 4 × 256 | fsync, 1 node | 200 k msg/s | kafka, 400 k msg/s | worse: rmq loses, 0.50 × (0.50 to 0.50) |",
		"| throughput, 4 × 256 | page cache, majority | 200 k msg/s | nats, 155 k msg/s | undecided, 1.38 ×",
		"| p99 of the low-rate producer | page cache, 1 node | failed | kafka, 2 ms | undecided, no figure to compare |",
		"0.90 (0.90–0.90) at 64 × 1, 0.50 (0.50–0.50) over a 1 ms link | holds; over the link not reproduced |",
		"| throughput, 64 × 1 | fsync, 1 node | 200 k msg/s | rocketmq-java, 100 k msg/s | better: rmq wins, 2.00 ×",
		"two of rmq have 0.80 (0.80–0.80)",
		"pulsar, sync flush: 40 k (40.0–40.0) at 4 × 256, p50 1 ms; a lower bound | undecided |",
		"| DLedger | 8 s | 9 s | 0 | 3 |",
		"| kafka | lost 40 s | – | – |",
		"| rabbitmq | not readable | – | – |",
		"60000, 20 times Linux's default",
		"but not RocketMQ | – | not measured |",
	} {
		assert.Contains(t, page, want)
	}
	tables := textOf(t, root, "docs", performance.TablesFile)
	assert.Contains(t, tables, "cannot open queue", "without the directory")
	assert.Contains(t, tables, "| pulsar | – | – |", "at 64 × 1 it has only a fixed rate, which is not its throughput")
	assert.Regexp(t, `(?s)^before\n.*64 threads \| 200 k msg/s \| rocketmq-java, 100 k msg/s.*bulk job \| failed.*\nafter\n$`, textOf(t, root, "README.md"))
	assert.Regexp(t, `p99 at 1,000 msg/s \| \d.*--load=waiting --rate=1000`, textOf(t, root, "README.md"))
	sameFiles(t, root, publishReport(t, filepath.Join(root, "docs", performance.ArchiveFile), emptyOverview))

	// A report that is not one whole measurement writes nothing.
	out := publication{page: filepath.Join(t.TempDir(), "PAGE.md")}
	m, err := brokers.Manifest()
	require.NoError(t, err)
	m.Version = "0.2.0"
	require.NoError(t, brokers.WriteManifest(m))
	require.ErrorContains(t, out.writeReport(io.Discard, dir), "measure all with one build")
	m.Complete = false
	require.NoError(t, brokers.WriteManifest(m))
	require.ErrorContains(t, out.writeReport(io.Discard, dir), "step brokers: it is incomplete")
	require.NoFileExists(t, out.page)
}

// Proves that a rival's point of another build is named, and that one of rmq is rejected.
func TestPointOfAnotherBuild(t *testing.T) {
	labtest.Long(t)
	dir, _ := knownReport(t)
	point := filepath.Join(dir, "topics", "kafka-1-0")
	st, err := resultstest.Write(point, resultstest.Known(plannedCells(t, "batching")[:1], 1, knownSpeeds))
	require.NoError(t, err)
	m, err := st.Manifest()
	require.NoError(t, err)
	m.Version = "0.2.0"
	require.NoError(t, st.WriteManifest(m))
	page := textOf(t, publishReport(t, dir, emptyOverview), "docs/PERFORMANCE.md")
	require.Contains(t, page, "0.2.0, measured these points of rivals: `kafka-1-0`.")

	require.NoError(t, os.Rename(point, filepath.Join(dir, "topics", "lite-1-0")))
	out := publication{page: filepath.Join(t.TempDir(), "PAGE.md")}
	require.ErrorContains(t, out.writeReport(io.Discard, dir), "measure all with one build")
}
