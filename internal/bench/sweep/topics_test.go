package sweep

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// makeUp writes the run of a point.
func makeUp(t *testing.T, o *Options, p topicRun, perS float64, searches ...*results.Search) {
	t.Helper()
	cells := resultstest.Matrix([]string{"async"}, []int{p.topics}, []int{4})
	store, err := resultstest.Write(filepath.Join(o.Out, p.String()), resultstest.Options{Cells: cells, Reps: 1, Edit: func(r *results.Rep) {
		r.Closed.Throughput.AckedPerS = perS
		r.Closed.Phases = []results.Phase{{Name: results.PhaseRestart, StartS: 3, EndS: 4.5}}
	}})
	require.NoError(t, err)
	run, err := store.Load()
	require.NoError(t, err)
	for _, s := range searches {
		s.Cell = cells[0].ID()
	}
	run.Manifest.Searches = searches
	require.NoError(t, store.WriteManifest(run.Manifest))
}

// Proves that the page compares turn by turn and says where each system stopped, and that no point is measured which is there or
// lies beyond such an end.
func TestCurve(t *testing.T) {
	dir := t.TempDir()
	nats, rabbit := systems[3], systems[6]
	o := &Options{
		Program: filepath.Join(dir, "missing"), Out: dir, Page: filepath.Join(dir, "PAGE.md"), Only: []string{"lite", "ordinary"},
		Most: 10, Reps: 2, Seed: 1, Budget: time.Hour, Patience: time.Minute,
	}
	const empty = "Before.\n<!-- begin generated: topics -->\n<!-- end generated: topics -->\nAfter.\n"
	require.NoError(t, os.WriteFile(o.Page, []byte(empty), 0o644))
	for turn, machine := range []float64{100e3, 300e3} {
		makeUp(t, o, topicRun{oursOrdinary, 1, turn}, machine)
		makeUp(t, o, topicRun{oursLite, 1, turn}, machine/2)
		makeUp(t, o, topicRun{oursLite, 10, turn}, machine/4)
	}
	require.ErrorContains(t, topicsSweep.measure(t.Context(), o, io.Discard), "ordinary-10-0", "the only point that is missing")
	stopped := filepath.Join(dir, "ordinary-10-0")
	require.NoError(t, os.MkdirAll(stopped, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(stopped, StoppedFile), []byte("too slow\n"), 0o644))
	require.NoError(t, topicsSweep.measure(t.Context(), o, io.Discard))

	makeUp(t, o, topicRun{rabbit, 1000, 0}, 5e3, &results.Search{
		Tries: []results.Try{{}, {Setting: map[string]string{"queue": "stream"}}}, Won: 1,
		Referee: &results.Referee{Tool: "its tool", ToolPerS: []float64{10e3}, OursPerS: []float64{5e3}},
	})
	// Another broker that cannot be started is tried once, and is no error.
	o.Only = append(o.Only, nats.id)
	var log strings.Builder
	require.NoError(t, topicsSweep.Run(t.Context(), o, io.Discard, &log))
	require.Equal(t, 1, strings.Count(log.String(), "nats is left out"))
	page, err := os.ReadFile(o.Page)
	require.NoError(t, err)
	for _, want := range []string{
		"topics -->\n\nThe throughput of a broker with 10 lite topics, as a share of that with one topic: 0.25 (0.25–0.25), worse.",
		"| one ordinary topic | 0.25 (0.25–0.25), worse |",
		"| one lite topic | 0.50 (0.50–0.50), worse |",
		"| rmq, ordinary topics | 200 k | ✗ | ✗ |",
		"| rmq, ordinary topics | 10 | ✗ too slow |",
		"The search chose for RabbitMQ, quorum queues: `queue=stream` at 1,000.\nRabbitMQ, quorum queues at 1,000: rmqbench got only 0.50 of the 10 k msg/s that its tool got.\n",
		"| RabbitMQ, quorum queues |  |  |  | 5 k | ✗ | ✗ | ✗ |",
		" | 1.50 s | ",
		"Before.\n",
		"After.\n",
		"| RabbitMQ, quorum queues | 10,000 | ✗ not tried: ",
	} {
		require.Contains(t, string(page), want)
	}
	require.NotContains(t, string(page), nats.name)
	require.FileExists(t, filepath.Join(dir, "topics.svg"))
}
