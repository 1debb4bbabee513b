package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/results"
	"rmq/results/report"
	"rmq/results/resultstest"
)

// Proves that a page can be made again, to the letter, from the run that was written beside it.
func TestPageFromItsRun(t *testing.T) {
	var cells []results.Cell
	for _, driver := range []string{"ours", "kafka"} {
		for _, rate := range []string{"max", "1000", "4000"} {
			c := resultstest.Matrix([]string{"sync"}, []int{1}, []int{64})[0]
			c.Driver, c.Rate = driver, rate
			cells = append(cells, c)
		}
	}
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Cells: cells, Edit: func(r *results.Rep) {
		for _, part := range r.Parts() {
			if r.Cell.Driver == "kafka" {
				part.Target = &results.Target{Name: "Apache Kafka", Version: "4.4.0"}
			}
		}
	}})
	require.NoError(t, err)
	cut := &results.Cut{Cell: cells[0], Class: results.ClassD1, Target: results.Target{Name: "rmq"}, Trials: []results.CutTrial{{Acked: 9, BackS: 1}}}
	require.NoError(t, (&results.PowerCuts{Systems: []*results.Cut{cut}}).Write(st.Dir()))
	docs := t.TempDir()
	require.NoError(t, publishRun(io.Discard, st.Dir(), filepath.Join(docs, "PAGE.md")))
	page, err := os.ReadFile(filepath.Join(docs, "PAGE.md"))
	require.NoError(t, err)
	require.Contains(t, string(page), "| shown")
	samePage(t, docs, "PAGE.md", "page", nil)

	// A page without markers is replaced as a whole.
	path := filepath.Join(docs, "PAGE.md")
	require.NoError(t, os.WriteFile(path, []byte("older\n"), 0o644))
	require.NoError(t, publishRun(io.Discard, st.Dir(), path))
	samePage(t, docs, "PAGE.md", "page", nil)

	// One with markers keeps its prose.
	const begin, end = "before\n<!-- begin generated: benchmarks -->\n", "<!-- end generated: benchmarks -->\nafter\n"
	require.NoError(t, os.WriteFile(path, []byte(begin+"older\n"+end), 0o644))
	require.NoError(t, publishRun(io.Discard, st.Dir(), path))
	page, err = os.ReadFile(path)
	require.NoError(t, err)
	require.Regexp(t, "(?s)^"+begin+".*Apache Kafka 4.4.0.*"+end+"$", string(page))
	samePage(t, docs, "PAGE.md", summarySection, []byte(begin+end))

	// One that has lost a marker is left alone.
	require.NoError(t, os.WriteFile(path, []byte(begin), 0o644))
	require.ErrorContains(t, publishRun(io.Discard, st.Dir(), path), "end generated: benchmarks")
	page, err = os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, begin, string(page))
}

// Proves the same of the published comparison.
func TestPublishedPage(t *testing.T) {
	const docs = "../../docs"
	st, err := os.Stat(filepath.Join(docs, "benchmarks-run"+results.ArchiveSuffix))
	require.NoError(t, err)
	require.Less(t, st.Size(), int64(5_000_000), "everybody who clones the repository gets it")
	page, err := os.ReadFile(filepath.Join(docs, "PERFORMANCE.md"))
	require.NoError(t, err)
	prose, err := report.ReplaceSection(page, summarySection, nil)
	require.NoError(t, err)
	samePage(t, docs, "PERFORMANCE.md", summarySection, prose)
}

// samePage makes a page and its pictures from the run beside it and compares them with those that are there. The files
// beside the page begin with stem. prose is the page before it is published, nil for none.
func samePage(t *testing.T, docs, name, stem string, prose []byte) {
	t.Helper()
	archive := filepath.Join(docs, stem+"-run"+results.ArchiveSuffix)
	dirs := []string{archive}
	done, err := unpack(dirs)
	defer done()
	require.NoError(t, err)
	out := t.TempDir()
	if prose != nil {
		require.NoError(t, os.WriteFile(filepath.Join(out, name), prose, 0o644))
	}
	require.NoError(t, publishRun(io.Discard, dirs[0], filepath.Join(out, name)))
	made, err := os.ReadDir(out)
	require.NoError(t, err)
	require.Greater(t, len(made), 2, "the page, its pictures, the run")
	for _, f := range made {
		if strings.HasSuffix(f.Name(), results.ArchiveSuffix) {
			continue // another version of Go may compress it otherwise
		}
		got, err := os.ReadFile(filepath.Join(out, f.Name()))
		require.NoError(t, err)
		want, err := os.ReadFile(filepath.Join(docs, f.Name()))
		require.NoError(t, err)
		require.Equal(t, string(want), string(got), "%s is not what the run gives: `make report RUN=%s` writes it again", f.Name(), archive)
	}
}
