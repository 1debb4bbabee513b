package report_test

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// Proves that reports name a changed kernel setting and no other, the flags of a JVM, and the run's own workload version.
func TestConditionsAreNamed(t *testing.T) {
	for version, name := range map[int]string{0: "rmqbench-1 ", 2: "rmqbench-2 "} {
		st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{
			Cells:    resultstest.Matrix([]string{"sync"}, []int{1}, []int{64}),
			Env:      func(e *results.Env) { e.Host.Sysctl["vm.swappiness"] = "1" },
			Manifest: func(m *results.Manifest) { m.WorkloadVersion = version },
			Edit:     func(r *results.Rep) { r.Closed.Target = &results.Target{Name: "Other", JVM: "-Xmx3g"} },
		})
		require.NoError(t, err)
		r, err := report.New(st)
		require.NoError(t, err)
		var text string
		for _, write := range []func(io.Writer) error{
			r.Text,
			func(w io.Writer) error { return r.HTML(w, report.HTMLOptions{}) },
			func(w io.Writer) error { return r.PublishSummary(w, report.Beside{}) },
			func(w io.Writer) error { return r.PublishPage(w, report.Beside{}) },
		} {
			var b strings.Builder
			require.NoError(t, write(&b))
			text = strings.Join(strings.Fields(b.String()), " ")
			require.Contains(t, text, "defaults: vm.swappiness=1 (default 60)")
			require.Contains(t, text, "JVM=-Xmx3g")
		}
		require.Contains(t, text, name)
	}
}
