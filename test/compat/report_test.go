package compat

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/bench/performance"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// publishedFigures has, by release and step of its report, figures that the release has published.
// Verdicts and the layout of the pages may change, so they are left out.
var publishedFigures = map[string]map[string][]string{
	"889325c": {
		"brokers":          {"24.2 k", "83.9 k", "25.3 ms"},
		"batching":         {"587 k", "79.6 ms"},
		"engine":           {"344 k", "585 µs"},
		"reads":            {"176 k", "58.7 ms"},
		"topics":           {"139 k", "346 MiB"},
		"failover-systems": {"10.7 s", "5.29 s"},
		"failover-raft":    {"98.8 ms"},
		"failover-slave":   {"188 ms"},
		"powercut-async":   {"467 k", "2.44 k"},
		"powercut-sync":    {"67.6 k"},
		"powercut-group":   {"65.8 k"},
	},
	"1d9181f": {
		"java":             {"27.2 k", "9.25 ms"},
		"modes-waiting":    {"40.0 k", "16.4 k"},
		"modes-link":       {"20.6 k"},
		"modes-streaming":  {"557 k", "19.3 ms"},
		"brokers":          {"40.4 k", "421 k", "18.8 ms"},
		"brokers-durable":  {"312 k", "73.6 k"},
		"batching":         {"1.23 M", "764 k"},
		"engine":           {"541 k", "443 µs"},
		"reads":            {"326 k", "68.2 ms"},
		"topics":           {"229 k", "42.1 k"},
		"failover-systems": {"15.9 ms", "8.98 s"},
		"failover-raft":    {"80.8 ms"},
		"failover-slave":   {"15.4 k"},
		"powercut-async":   {"39.4 s", "57.6 ms"},
	},
	"0722e09": {
		"modes-streaming":         {"579 k", "15.9 ms"},
		"modes-link":              {"41.3 k"},
		"vs-rocketmq-java.cached": {"24.9 k", "3.63 ms"},
		"vs-rocketmq-grpc.cached": {"9.96 k"},
		"vs-kafka.cached":         {"608 k", "2.14 M"},
		"vs-nats.synced3":         {"35.3 k"},
		"vs-pebble.log":           {"577 k"},
		"engine":                  {"500 k", "441 µs"},
		"reads":                   {"238 k", "43.4 ms"},
		"failover-systems.kafka":  {"13.1 s"},
		"powercut-async.nats":     {"38.6 s"},
	},
}

// checkReport has today's rmqbench show the figures in the archive of a release's `make report`.
func checkReport(t *testing.T, release, archive string) {
	t.Helper()
	require.NotEmpty(t, publishedFigures[release], "add the release to publishedFigures")
	dir := t.TempDir()
	require.NoError(t, labtest.Programs(t.Context(), dir+"/bin"))
	text, err := exec.CommandContext(t.Context(), dir+"/bin/rmqbench", "report", archive).CombinedOutput()
	require.NoError(t, err, "%s", text)
	require.NotContains(t, string(text), "Not shown")
	require.NoError(t, performance.Publish(archive, dir+"/docs/PERFORMANCE.md", ""))

	checkSteps(t, dir, release, archive)

	for step, figures := range publishedFigures[release] {
		for _, figure := range figures {
			found := strings.Contains(string(text), figure)
			assert.True(t, found, "the report lacks %s of step %s", figure, step)
		}
	}
}

// exportedFields has, by release and step, a pattern for a line of its CSV.
var exportedFields = map[string]map[string]string{
	"889325c": {
		"topics":           `,kafka,.*,308599\.5,`,
		"failover-systems": `,kafka,async,raft,.*,kill,.*,8\.?609706`,
		"failover-slave":   `,wire,async,async,.*,probe,kill,4,`,
		"powercut-sync":    `,kafka,sync,none,.*,powercut,.*,14\.?980369`,
	},
	"1d9181f": {
		"main":             `,wire,sync,raft,.*,32386,.*,4263\.935,`,
		"durability":       `,wire,async,none,.*,93323\.5,`,
		"topics":           `,kafka,.*,203479\.5,`,
		"failover-systems": `,kafka,async,raft,.*,kill,.*,16\.045239`,
		"powercut-group":   `,kafka,sync,raft,.*,powercut,.*,20\.342764`,
	},
	"0722e09": {
		"main":                   `,wire,sync,raft,.*,24302,.*,5586\.943,`,
		"vs-kafka.cached":        `,kafka,async,none,.*,25268\.5,`,
		"failover-systems.kafka": `,kafka,async,raft,.*,kill,.*,15\.394205`,
		"powercut-group.kafka":   `,kafka,sync,raft,.*,powercut,.*,19\.128770`,
	},
}

// checkSteps has the rmqbench in dir export and compare each kind of directory in the archive.
func checkSteps(t *testing.T, dir, release, archive string) {
	t.Helper()
	packed, err := os.ReadFile(archive)
	require.NoError(t, err)
	require.NoError(t, results.Unpack(bytes.NewReader(packed), dir+"/steps"))
	rmqbench := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), dir+"/bin/rmqbench", args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	for step, line := range exportedFields[release] {
		path := filepath.Join(dir, "steps", step)
		assert.Regexp(t, line, rmqbench("export", path))
		assert.Regexp(t, `1\.00 `, rmqbench("compare", path, path, "--metric=tput,outage"))
	}
}
