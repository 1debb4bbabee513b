package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/traffic"
)

// withTraffic changes into a directory with traces and a workload, and returns a function that runs rmqbench there.
func withTraffic(t *testing.T) func(flags string) (string, error) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"t.csv":     traffic.Header + "\n0,3,0,0,0\n5,20,1,2,1\n9,2000000,0,1,0\n",
		"sheet.csv": "\ufeff" + traffic.Header + "\r\n\"0\",3,0,0,0\r\n5,20,1,2,1\r\n9,2000000,0,1,0",
		"export.csv": "timestamp,bytes,topic,partition,client_id\n2026-11-27T18:00:00.009Z,2000000,orders,1,web\n" +
			"2026-11-27T18:00:00Z,3,orders,0,web\n2026-11-27T18:00:00.005Z,20,mails,2,cron\n",
		"other.csv": traffic.Header + "\n0,3,0,0,0\n6,20,1,2,1\n9,2000000,0,1,0\n",
		"day.csv":   traffic.Header + "\n0,50,0,0,0\n86400000,50,0,0,0\n",
		"bad.csv":   traffic.Header + "\n0,50,0,0,0\n1,x,0,0,0\n",
		"w.yaml":    "topics: 1\npartitionsPerTopic: 1\nproducersPerTopic: 1\nmessageSizeDistribution: {0-256: 9, 1kb-3KB: 1, 4KB-1MB: 0}\n",
	} {
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	return func(flags string) (string, error) {
		var out strings.Builder
		cmd := newRootCmd(&out, io.Discard)
		cmd.SetArgs(strings.Fields("run --no-probe --segment=4MiB --settle=0s --reps=1 --out=out " + flags))
		err := cmd.ExecuteContext(t.Context())
		return out.String(), err
	}
}

// Proves that a shape which cannot be sent gets one line, and writes nothing.
func TestShapesRejected(t *testing.T) {
	run := withTraffic(t)
	for flags, want := range map[string]string{
		"--replay=bad.csv":                           "line 3",
		"--replay=.":                                 "not a regular file",
		"--replay=t.csv --duration=5s":               "leave --duration out",
		"--replay=t.csv --rate=100":                  "leave --rate out",
		"--replay=t.csv --speed=0":                   "is not a speed",
		"--replay=t.csv --max-bytes=1MiB":            "of log, above --max-bytes",
		"--replay=day.csv --objective=p99:1s --keep": "name a --speed",
		"--replay=t.csv --hosts=local":               "one machine only",
		"--speed=2":                                  "needs a trace",
		"--rate=5x":                                  "is no rate",
		"--rate=1k+2k":                               "for each stage",
		"--rate=10%..90%":                            "is no ramp",
		"--rate=0..0":                                "below 1 msg/s",
		"--rate=1k:1s+90M:24h":                       "of disk",
		"--size=2KiB..1KiB":                          "is not a mix",
		"--size=100B:999+5MiB:1":                     "out of range",
		"--size=100B+1KiB --path=log":                "repeat one body",
	} {
		_, err := run(flags)
		require.ErrorContains(t, err, want, flags)
		require.NotContains(t, err.Error(), "\n", flags)
		require.NoDirExists(t, "out", flags)
	}
}

// Proves that the values of a trace decide its run: the length, and whether a run can be resumed with it.
func TestTraceDecidesTheRun(t *testing.T) {
	run := withTraffic(t)
	out, err := run("--replay=day.csv --speed=1,4 --dry-run")
	require.NoError(t, err)
	require.Contains(t, out, "about 30h0m")

	out, _ = run("--replay=t.csv") // a busy machine may not sustain it
	require.Contains(t, out, "3 messages written and read back")
	require.Contains(t, out, "the audit only counts them")
	html, err := os.ReadFile("out/report.html")
	require.NoError(t, err)
	require.Contains(t, string(html), "Latency over time")
	require.Contains(t, string(html), "--replay=t.csv --speed=1")

	for _, same := range []string{"sheet.csv", "export.csv"} {
		out, _ = run("--resume --replay=" + same)
		require.Contains(t, out, "3 messages written and read back", same)
	}
	_, err = run("--replay=other.csv --resume")
	require.ErrorContains(t, err, "another trace")
}

// Proves that the ranges of a workload file become their midpoints.
func TestSizeDistribution(t *testing.T) {
	withTraffic(t)
	w, err := readWorkload("w.yaml")
	require.NoError(t, err)
	cells, err := parsed(t, "--size="+w.sizes).cells()
	require.NoError(t, err)
	require.Equal(t, "128B:9+2KiB:1", cells[0].Sizes)
	require.Equal(t, 320, cells[0].SizeBytes)
}
