package main

import (
	"io"
	"io/fs"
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

// Proves that a page can be made again, to the letter, from the run that was written beside it.
func TestPageFromItsRun(t *testing.T) {
	labtest.Long(t)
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
	cuts := map[string][]results.Fault{"ours": {{Acked: 9, OutageS: new(1.0)}}}
	require.NoError(t, resultstest.WriteTrials(st.Dir()+"/runs/a", results.Manifest{Tool: results.ToolPowerCut}, "sync", cuts))
	docs := t.TempDir()
	require.NoError(t, publication{page: filepath.Join(docs, "PAGE.md")}.write(io.Discard, st.Dir()))
	page, err := os.ReadFile(filepath.Join(docs, "PAGE.md"))
	require.NoError(t, err)
	require.Contains(t, string(page), "| shown")
	samePage(t, docs, "PAGE.md", "page", nil)

	// A page without markers is replaced as a whole.
	path := filepath.Join(docs, "PAGE.md")
	require.NoError(t, os.WriteFile(path, []byte("older\n"), 0o644))
	require.NoError(t, publication{page: path}.write(io.Discard, st.Dir()))
	samePage(t, docs, "PAGE.md", "page", nil)

	// One with markers keeps its prose.
	const begin, end = "before\n<!-- begin generated: benchmarks -->\n", "<!-- end generated: benchmarks -->\nafter\n"
	require.NoError(t, os.WriteFile(path, []byte(begin+"older\n"+end), 0o644))
	require.NoError(t, publication{page: path}.write(io.Discard, st.Dir()))
	page, err = os.ReadFile(path)
	require.NoError(t, err)
	require.Regexp(t, "(?s)^"+begin+".*Apache Kafka 4.4.0.*"+end+"$", string(page))
	samePage(t, docs, "PAGE.md", summarySection, []byte(begin+end))

	// A second section has a run of its own, and the overview of two pages is made from both runs.
	section := func(name string) string {
		return "<!-- begin generated: " + name + " -->\n<!-- end generated: " + name + " -->\n"
	}
	readme := filepath.Join(docs, "README.md")
	second := publication{page: path, section: "again", overview: readme}
	require.ErrorContains(t, second.write(io.Discard, st.Dir()), "add the lines <!-- begin generated: again -->")
	require.NoError(t, os.WriteFile(path, []byte(section("overview")+string(page)+section("again")+
		strings.Replace(section("failover"), "\n", "\n\nA headline.\n\nIts table.\n", 1)), 0o644))
	require.NoError(t, os.WriteFile(readme, []byte(section("overview")), 0o644))
	require.NoError(t, second.write(io.Discard, st.Dir()))
	require.FileExists(t, filepath.Join(docs, "again-run.tar.gz"))
	for _, name := range []string{path, readme} {
		page, err = os.ReadFile(name)
		require.NoError(t, err)
		require.Equal(t, 6, strings.Count(string(page), " × ("), "throughput and two latencies, in each run")
		require.Contains(t, string(page), "\n\nA headline.\n\n<!-- end generated: overview")
	}

	// One that has lost a marker is left alone.
	require.NoError(t, os.WriteFile(path, []byte(begin), 0o644))
	require.ErrorContains(t, publication{page: path}.write(io.Discard, st.Dir()), "end generated: benchmarks")
	page, err = os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, begin, string(page))
}

// Proves that the performance page, its tables, its chart and the README's figures all come from the one archive.
func TestPublishedPage(t *testing.T) {
	labtest.Long(t)
	const root = "../.."
	archives, err := filepath.Glob(filepath.Join(root, "docs", "*"+results.ArchiveSuffix))
	require.NoError(t, err)
	require.Len(t, archives, 1)
	require.Less(t, len(textOf(t, archives[0])), archiveBytes, "everybody who clones the repository gets it")

	prose, err := report.ReplaceSection([]byte(textOf(t, root, "README.md")), overviewSection, nil)
	require.NoError(t, err)
	sameFiles(t, root, publishReport(t, archives[0], string(prose)))
}

// sameFiles compares the pages and pictures below made with those of the same names below kept.
func sameFiles(t *testing.T, kept, made string) {
	t.Helper()
	var kinds []string
	require.NoError(t, fs.WalkDir(os.DirFS(made), ".", func(name string, d fs.DirEntry, err error) error {
		kinds = append(kinds, filepath.Ext(name))
		if err != nil || d.IsDir() || strings.HasSuffix(name, results.ArchiveSuffix) { // another version of Go may compress it otherwise
			return err
		}
		got, err := os.ReadFile(filepath.Join(made, name))
		require.NoError(t, err)
		want, err := os.ReadFile(filepath.Join(kept, name))
		require.NoError(t, err)
		require.Equal(t, string(want), string(got), "%s is not what its run gives: `make report RUN=ARCHIVE` writes it again", name)
		return nil
	}))
	require.Subset(t, kinds, []string{".md", ".svg", ".gz"}, "the page, its pictures, the run")
}

// samePage makes a page and its pictures from the run beside it and compares them with those that are there. The files
// beside the page begin with stem. prose is the page before it is published, nil for none.
func samePage(t *testing.T, docs, name, stem string, prose []byte) {
	t.Helper()
	archive := filepath.Join(docs, stem+"-run"+results.ArchiveSuffix)
	var tmp scratch
	defer tmp.remove()
	dir, err := tmp.open(archive)
	require.NoError(t, err)
	out := t.TempDir()
	if prose != nil {
		require.NoError(t, os.WriteFile(filepath.Join(out, name), prose, 0o644))
	}
	require.NoError(t, publication{page: filepath.Join(out, name)}.write(io.Discard, dir))
	sameFiles(t, docs, out)
}
