package report_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// golden compares got with testdata/name.
func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile(path, got, 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err, "run with -update to write it")
	if !bytes.Equal(want, got) {
		t.Errorf("%s differs; run with -update and read the diff.\ngot:\n%s", path, got)
	}
}

func open(t *testing.T, o resultstest.Options) *report.Renderer {
	t.Helper()
	s, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), o)
	require.NoError(t, err)
	r, err := report.New(s)
	require.NoError(t, err)
	return r
}

func oneCell() resultstest.Options {
	return resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1}, []int{64}), Reps: 5}
}

func quick() resultstest.Options { return resultstest.Options{Label: "smoke", DurS: 3} }

func replicated() resultstest.Options {
	return resultstest.Options{Cells: resultstest.Replicated([]string{"async", "sync"}, []string{"none", "async", "sync", "raft"}, []int{1, 256}), DurS: 3}
}

// Proves the terminal screens, of one cell and of matrices, to the byte; cells of different durability classes never
// stand in one table.
func TestText(t *testing.T) {
	one := replicated()
	one.Cells = one.Cells[6:7]
	for name, o := range map[string]resultstest.Options{"one": oneCell(), "quick": quick(), "replicated": replicated(), "onereplicated": one} {
		t.Run(name, func(t *testing.T) {
			var b bytes.Buffer
			require.NoError(t, open(t, o).Text(&b))
			golden(t, name+".txt", b.Bytes())
		})
	}
}

// Proves that the JSON form parses, begins with the schema and carries sentences and cells.
func TestJSON(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, open(t, quick()).JSON(&b))
	require.True(t, bytes.HasPrefix(b.Bytes(), []byte("{\n  \"schema\": 1,")))
	var v struct {
		Sentences []string
		Summary   struct{ Cells []map[string]any }
	}
	require.NoError(t, json.Unmarshal(b.Bytes(), &v))
	require.Len(t, v.Summary.Cells, 8)
	require.NotEmpty(t, v.Sentences)
}

// Proves the Markdown report to the byte.
func TestMarkdown(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, open(t, quick()).Markdown(&b))
	golden(t, "quick.md", b.Bytes())
}

// Proves that a load which the target did not take is never shown as taken: what was offered stands beside what came of it, and no
// latency.
func TestTextOfLoadNotTaken(t *testing.T) {
	cells := resultstest.Matrix([]string{"async", "sync"}, []int{1}, []int{64})
	for n, want := range map[int][]string{
		1: {"Not sustained: ", "not sustained: took 10 of 50 k msg/s, 99980 messages without a response", "SYSTEM_BUSY"},
		2: {"Works: ", "1 of 2 settings did not take their load", "10 of 50 k not sustained"},
	} {
		st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Cells: cells[:n], Reps: 1, DurS: 2, Edit: func(r *results.Rep) {
			r.Closed = nil
			if r.Cell.Flush == "sync" {
				return
			}
			r.Open.Throughput.OfferedPerS, r.Open.Throughput.AckedPerS = 50_000, 10
			r.Open.Counts = results.Counts{Due: 100_000, Acked: 20, Unfinished: 99_980, Failed: map[string]int64{"SYSTEM_BUSY": 3}}
		}})
		require.NoError(t, err)
		r, err := report.New(st)
		require.NoError(t, err)
		var b bytes.Buffer
		require.NoError(t, r.Text(&b))
		text := strings.Join(strings.Fields(b.String()), " ")
		for _, w := range want {
			require.Contains(t, text, strings.Join(strings.Fields(w), " "))
		}
		require.NotContains(t, text, "0 µs")
	}
}

// Proves that a run of which no figure may be used does not begin with praise.
func TestTextOfBrokenRun(t *testing.T) {
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Cells: resultstest.Matrix([]string{"async"}, []int{1}, []int{64}), Reps: 1, DurS: 1, Edit: func(r *results.Rep) {
		r.Closed, r.Open.Counts.Unfinished = nil, 3
	}})
	require.NoError(t, err)
	r, err := report.New(st)
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, r.Text(&b))
	require.Contains(t, b.String(), "broken: 3 messages had no response")
	require.NotContains(t, b.String(), "Works")
}

// Proves that one setting takes about ten lines, and has the rest on request.
func TestOneSettingIsBrief(t *testing.T) {
	t.Setenv("COLUMNS", "80")
	r := open(t, resultstest.Options{Cells: resultstest.Replicated([]string{"sync"}, []string{"raft"}, []int{1}), DurS: 1})
	text := written(t, r.Text)
	require.LessOrEqual(t, strings.Count(text, "\n"), 10, text)
	for _, detail := range []string{"Fsync, majority", "limited by", "p99.9", "of CPU", "not copied"} {
		require.NotContains(t, text, detail)
		require.Contains(t, written(t, r.Details), detail)
	}
}

// atEqualLoad is a run of two flush modes with 40 and 20 k msg/s, and a p50 of 0.3 and 2 ms at 10 k msg/s.
func atEqualLoad(topics ...int) resultstest.Options {
	return resultstest.Options{Cells: resultstest.Matrix([]string{"async", "sync"}, topics, []int{64}), Reps: 3, DurS: 1, Edit: func(r *results.Rep) {
		full, p50 := 40e3, 300.0
		if r.Cell.Flush == "sync" {
			full, p50 = 20e3, 2000
		}
		r.Closed.Throughput.AckedPerS = full
		r.Open.Load.RatePerS, r.Open.Load.RateFrom = 10e3, results.RateEqual
		r.Open.Throughput = results.Throughput{OfferedPerS: 10e3, AckedPerS: 10e3}
		r.Open.Latency.Response.P50, r.Open.Latency.Response.P99 = p50, 3*p50
	}}
}

// Proves that a matrix begins with throughput, p50 and p99 of each cell, and names the load of the latencies.
func TestLoadIsNamed(t *testing.T) {
	labtest.Long(t)
	t.Setenv("COLUMNS", "200")
	with := func(edit func(*results.Rep)) string { return written(t, open(t, edited(atEqualLoad(1), edit)).Text) }
	require.Regexp(t, `^.*\n\nasync flush +40 k\n.*\n +p50 300 µs\n +p99 900 µs\n(?s:.*)at an offered load of 10 k msg/s`, with(func(*results.Rep) {}))
	require.Contains(t, with(func(r *results.Rep) { r.Open.Load.RateFrom = "50% of closed" }), "half of each setting's own")
	require.Regexp(t, `(?s)at 4 k\n.*at 2 k\n`, with(func(r *results.Rep) { r.Open.Load.RatePerS = r.Closed.Throughput.AckedPerS / 10 }))
}
