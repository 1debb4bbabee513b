package report_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// Proves that both forms show the parts, the causes and the unexplained rest, and that the GC pause is the broker's.
func TestBreakdown(t *testing.T) {
	o := replicated()
	o.Cells = o.Cells[6:7]
	o.Reps = 1
	s, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), o)
	require.NoError(t, err)
	run, err := s.Load()
	require.NoError(t, err)
	rep := run.Cells[0].Reps[0]
	render := func() (text, page string) {
		require.NoError(t, s.WriteResult(rep))
		r, err := report.New(s)
		require.NoError(t, err)
		var a, b strings.Builder
		require.NoError(t, r.Details(&a))
		require.NoError(t, r.HTML(&b, report.HTMLOptions{}))
		return strings.Join(strings.Fields(a.String()), " "), b.String()
	}

	res := rep.Open
	res.Resources.GCPauseMaxUS = 777e6
	text, page := render()
	require.NotContains(t, text, "Where the time went")
	require.NotContains(t, page, results.FormatUS(777e6))

	res.Resources.TargetGCPauseMaxUS = new(555e6)
	res.Breakdown = &results.Breakdown{
		Median:  results.Spent{QueueUS: 1, AppendUS: 2, WriteUS: 3, SyncUS: 4, ReplicaUS: 5, ResponseUS: 6, UnexplainedUS: 79},
		Slowest: results.Spent{SyncUS: 450e3, UnexplainedUS: 50e3},
	}
	res.Worst = []results.Sample{{ResponseUS: 5e5, Cause: "sync", During: "flush, gc", Spent: res.Breakdown.Slowest}, {Cause: "sync"}, {}}
	for i := range 100 {
		res.Events = append(res.Events, results.Event{TS: 1, Kind: results.EventGC, TookUS: float64(i), Node: "n0"})
	}
	res.Events = append(res.Events, results.Event{TS: 2, Kind: results.EventGC, TookUS: 9000, Node: "n2"})
	text, page = render()
	require.Contains(t, text, "queue append write sync replica response unexplained")
	require.Contains(t, text, "1% 2% 3% 4% 5% 6% 79% top 1% 500 ms – – – 90% – – 10%")
	for _, form := range []string{text, page} {
		require.Contains(t, form, "3 slowest messages: sync for 2, unexplained for 1. Running at the same time: flush for 1, gc for 1.")
	}
	for _, want := range []string{"79%", "sync 450 ms, unexplained 50", "on n2, took 9", results.FormatUS(555e6)} {
		require.Contains(t, page, want)
	}
}
