package main

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/bench/performance"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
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
	out := runMake(t, "-s", "-o", "report-peers", "report-"+step, "LOGS=", `MEASURE=printf '%s\n'`, "REPORT_DIR="+t.TempDir())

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

// Proves that each piece has rmq and one rival, under the same loads and in one durability class.
func TestPiecesHaveTwoSides(t *testing.T) {
	labtest.Needs(t, labtest.Tool("make"))
	pieces := strings.Fields(runMake(t, "-s", "--eval=pieces: ; @echo $(ALL_PIECES)", "pieces"))
	require.Greater(t, len(pieces), 15)
	for _, piece := range pieces {
		cells := plannedCells(t, piece)
		for _, question := range results.Questions(cells) {
			require.Len(t, question, 2, piece)
			rival, own := cells[question[0]], cells[question[1]]
			assert.Contains(t, piece, "vs-"+rival.Driver+".")
			assert.True(t, factor.IsRMQ(own.Driver), piece)
			assert.Equal(t, cells[0].Flush+cells[0].Repl, own.Flush+own.Repl, piece)
		}
	}
}

// Proves that a step from the last report is measured again, except for the trials of a rival whose version is the same.
func TestReportKeepsTrialsOfRivals(t *testing.T) {
	labtest.Needs(t, labtest.Tool("make"))
	version := strings.TrimSpace(runMake(t, "-s", "--eval=version: ; @echo $(call version_of,kafka)", "version"))
	for _, c := range []struct {
		driver, version string
		kept            bool
	}{{"kafka", version, true}, {"kafka", "3.0.0", false}, {"ours", version, false}} {
		dir := t.TempDir()
		step := filepath.Join(dir, "failover-systems."+c.driver)
		require.NoError(t, os.Mkdir(step, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(step, "outages.json"), []byte(`{"version": "`+c.version+`"}`), 0o644))
		require.NoError(t, os.WriteFile(filepath.Join(step, "earlier"), nil, 0o644))
		out := runMake(t, "-s", "-o", "report-peers", "report-"+filepath.Base(step), "MEASURE=echo", "REPORT_DIR="+dir)
		assert.Equal(t, c.kept, out == "", c)
	}
}

// Proves that a resumed report spends no second budget on a complete step, unless it is asked to.
func TestReportSkipsCompleteSteps(t *testing.T) {
	labtest.Needs(t, labtest.Tool("make"))
	dir := t.TempDir()
	_, err := resultstest.Write(filepath.Join(dir, "reads"), resultstest.Known(plannedCells(t, "reads")[:1], 1, knownSpeeds))
	require.NoError(t, err)
	args := []string{"-s", "-o", "report-peers", "report-reads", "MEASURE=echo", "REPORT_DIR=" + dir}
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
	case c.Driver == "nats" && c.Window == 1 && c.Repl == "none":
		t.PerS = []float64{190e3, 210e3}[round%2]
	case c.Repl == "sync" && c.Linked():
		t.PerS = 100e3
	case c.Repl == "sync":
		t.PerS = 180e3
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
	write := func(step string) *results.Store {
		st, err := resultstest.Write(filepath.Join(dir, step), resultstest.Known(plannedCells(t, step), 4, knownSpeeds))
		require.NoError(t, err)
		return st
	}
	brokers = write("vs-nats.cached")
	for _, step := range []string{
		"vs-kafka.cached", "vs-kafka.synced", "vs-nats.synced", "vs-nats.cached3", "vs-kafka.cached3", "vs-rocketmq-java.cached",
		"vs-rocketmq-java.synced", "modes-link", "modes-streaming",
	} {
		write(step)
	}

	// The steps of an earlier report stay as 1.0 wrote them.
	require.NoError(t, os.Mkdir(filepath.Join(dir, "powercut-async"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "powercut-async", "powercut.json"), []byte(`{"schema": 1, "version": "0.1.0",
		"started": "`+resultstest.Epoch.Format(time.RFC3339)+`", "sysctl": {"vm.dirty_expire_centisecs": "60000"}, "systems": [
		{"cell": {"driver": "kafka"}, "durability_class": "D1a", "target": {"name": "kafka"},
			"trials": [{"acked": 9, "missing": 8, "lost_s": 40, "back_s": 1}]},
		{"cell": {"driver": "rabbitmq"}, "durability_class": "D1a", "target": {"name": "rabbitmq"},
			"trials": [{"acked": 9, "missing": 9, "back_s": 1, "why": "cannot open `+dir+`/queue"}]}]}`), 0o644))

	for driver, outagesS := range map[string][]float64{"rocketmq-dledger": {7, 9, 8, 8}, "ours": {0.01, 0.02, 0.01, 0.02}} {
		trials := map[string][]results.Fault{}
		for _, s := range outagesS {
			trials[driver] = append(trials[driver], results.Fault{Acked: 9, OutageS: &s})
		}
		require.NoError(t, resultstest.WriteTrials(filepath.Join(dir, "failover-systems."+driver), results.Manifest{Tool: results.ToolFailover}, "async", trials))
	}
	return dir, brokers
}

const emptyOverview = "before\n<!-- begin generated: overview -->\n<!-- end generated: overview -->\nafter\n"

// publishReport runs the last command of make report in a new tree.
func publishReport(t *testing.T, source, readme string) (root string) {
	t.Helper()
	root = t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(root, "README.md"), []byte(readme), 0o644))
	require.NoError(t, performance.Publish(source, filepath.Join(root, "docs/PERFORMANCE.md"), filepath.Join(root, "README.md")))
	return root
}

func textOf(t *testing.T, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(b)
}

// Proves that a rival which did not take a load leaves the verdict to the others, and that rmq does not.
func TestPiecesNotSustained(t *testing.T) {
	labtest.Long(t)
	for slow, want := range map[string]string{
		"nats": `\| kafka, [\d.]+ ms \| better: rmq wins, .* \| nats: not sustained \|`,
		"ours": `\| not sustained \| nats, [\d.]+ ms \| undecided, no figure to compare \|`,
	} {
		dir := t.TempDir()
		for _, step := range []string{"vs-kafka.cached3", "vs-nats.cached3"} {
			speeds := func(c results.Cell, round int) resultstest.Truth {
				truth := knownSpeeds(c, round)
				if c.Driver == slow && step == "vs-nats.cached3" {
					truth.PerS = 500
				}
				return truth
			}
			_, err := resultstest.Write(filepath.Join(dir, step), resultstest.Known(plannedCells(t, step), 4, speeds))
			require.NoError(t, err)
		}
		page := textOf(t, publishReport(t, dir, emptyOverview), "docs/PERFORMANCE.md")
		assert.Regexp(t, want, regexp.MustCompile(`\| p99 at 1 k .*`).FindString(page))
	}
}

// Proves that the page finds the cells that make report measures, draws the conclusions that are known to be right,
// and can be made again from its archive.
func TestReportOfKnownResults(t *testing.T) {
	labtest.Long(t)
	dir, brokers := knownReport(t)
	root := publishReport(t, dir, emptyOverview)
	page := textOf(t, root, "docs/PERFORMANCE.md")
	for _, want := range []string{
		"| async | sync | 180 k (180–180) | 1 ms | 100 k (100–100) |",
		"| throughput, 4 × 256 | page cache, 1 node | 200 k msg/s | kafka, 100 k msg/s | better: rmq wins, 2.00 × (2.00 to 2.00) |",
		"| throughput, 4 × 256 | fsync, 1 node | 200 k msg/s | kafka, 400 k msg/s | worse: rmq loses, 0.50 × (0.50 to 0.50) |",
		"| throughput, 4 × 256 | page cache, majority | 200 k msg/s | nats, 155 k msg/s | undecided, 1.29 ×",
		"| throughput, 64 × 1 | page cache, 1 node | 200 k msg/s | nats, 200 k msg/s | within 20 %, 1.00 ×",
		"| p99 of the low-rate producer | page cache, 1 node | failed | kafka, 2 ms | undecided, no figure to compare |",
		"| p50 at 1 k msg/s | fsync, 1 node | 500 µs | kafka, 1 ms | better: rmq wins, 0.50 ×",
		"| throughput, 64 × 1 | fsync, 1 node | 200 k msg/s | rocketmq-java, 100 k msg/s | better: rmq wins, 2.00 ×",
		"| p99 at 1,000 msg/s | `bin/rmqbench --driver=kafka,ours --load=waiting --rate=1000 --max-rounds=30",
		"| rocketmq-dledger | 8 s | 9 s | 0 | 4 | better |",
		"| kafka | lost 40 s | – | – |",
		"| rabbitmq | not readable | – | – |",
		"60000, 20 times Linux's default",
	} {
		assert.Contains(t, page, want)
	}
	archive := filepath.Join(root, "docs", performance.ArchiveFile)
	printed := func(path string) string {
		var stdout, stderr strings.Builder
		require.Equal(t, exitOK, realMain([]string{"report", path}, &stdout, &stderr), stderr.String())
		return stdout.String()
	}
	assert.Contains(t, printed(archive), "cannot open queue", "without the directory")
	assert.Contains(t, textOf(t, root, "docs", performance.TablesFile), "| `vs-nats.synced` | 4 rounds of ")
	assert.Equal(t, exitUsage, realMain([]string{"report", archive + "/none"}, io.Discard, io.Discard))
	assert.Equal(t, 1, strings.Count(page, "| throughput, 4 × 256 | fsync, 1 node |"), "one row for both rivals")
	assert.Contains(t, printed(archive+"/vs-nats.synced"), "2.00 ×")
	assert.Regexp(t, `(?s)^before\n.*64 threads \| 200 k msg/s \| rocketmq-java, 100 k msg/s.*bulk job \| failed.*\nafter\n$`, textOf(t, root, "README.md"))
	assert.Regexp(t, `p99 at 1,000 msg/s \| 1 ms \| kafka, 2 ms \| 0.50 × .* better`, textOf(t, root, "README.md"))
	sameFiles(t, root, publishReport(t, archive, emptyOverview))

	// A piece of another build is named in the rows that it decides, and an incomplete one writes nothing.
	out := filepath.Join(t.TempDir(), "PAGE.md")
	m, err := brokers.Manifest()
	require.NoError(t, err)
	m.Version = "0.2.0"
	require.NoError(t, brokers.WriteManifest(m))
	page = textOf(t, publishReport(t, dir, emptyOverview), "docs/PERFORMANCE.md")
	assert.Regexp(t, `within 20 %.*build 0.2.0 \|`, page)
	assert.Equal(t, 1, strings.Count(page, "0.2.0"))
	m.Complete = false
	require.NoError(t, brokers.WriteManifest(m))
	require.ErrorContains(t, performance.Publish(dir, out, ""), "step vs-nats.cached: it is incomplete")
	require.NoFileExists(t, out)
}

// Proves that the archive keeps the settings that a piece has used for its rival, and no others.
func TestArchiveKeepsSettings(t *testing.T) {
	labtest.Long(t)
	dir, piece := knownReport(t)
	m, err := piece.Manifest()
	require.NoError(t, err)
	rival := m.Cells[0].ID()
	m.Searches = []*results.Search{{Cell: rival, Tries: []results.Try{{}}}}
	require.NoError(t, piece.WriteManifest(m))
	const settings = "cache/rmqbench/settings"
	for name, run := range map[string]string{"used.json": m.RunID, "older.json": "another run"} {
		text, err := json.Marshal(results.Search{Cell: rival, FromRun: run})
		require.NoError(t, err)
		require.NoError(t, results.WriteFileAtomic(filepath.Join(dir, settings, name), text))
	}

	root := publishReport(t, dir, emptyOverview)
	next := filepath.Join(t.TempDir(), "report")
	require.NoError(t, os.MkdirAll(next+"-bin/programs", 0o755))
	for _, name := range []string{"rmqbench", "programs/rmqbench", "programs/mqbroker"} {
		require.NoError(t, os.WriteFile(next+"-bin/"+name, nil, 0o755))
	}
	runMake(t, "-s", "-o", "build", "report-peers", "SYSTEMS=ours", "LOGS=", "BIN="+next+"-bin", "REPORT_DIR="+next,
		"PAGE="+filepath.Join(root, "docs/PERFORMANCE.md"))
	require.FileExists(t, filepath.Join(next, settings, "used.json"))
	require.NoFileExists(t, filepath.Join(next, settings, "older.json"))
	require.FileExists(t, filepath.Join(next, "vs-nats.cached/earlier"))
	sameFiles(t, root, publishReport(t, next, emptyOverview))
}
