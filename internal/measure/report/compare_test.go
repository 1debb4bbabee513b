package report_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// against compares two made-up runs.
func against(t *testing.T, a, b resultstest.Options) *results.Comparison {
	t.Helper()
	load := func(name string, o resultstest.Options) *results.Run {
		o.DurS = 3
		s, err := resultstest.Write(filepath.Join(t.TempDir(), name), o)
		require.NoError(t, err)
		r, err := s.Load()
		require.NoError(t, err)
		r.Dir = name
		return r
	}
	return results.Compare(load("a", a), load("b", b), results.CompareOptions{})
}

// slower makes a run whose blocks are slower by different factors.
func slower(o resultstest.Options, factors ...float64) resultstest.Options {
	o.Speed = func(_ results.Cell, block int) float64 { return factors[block%len(factors)] }
	return o
}

// Proves the comparison in text, Markdown and HTML to the byte: the answer stands first, latencies are in their own
// unit, and each doubt is there once.
func TestCompare(t *testing.T) {
	t.Setenv("COLUMNS", "")
	a := resultstest.Options{Reps: 6}
	b := slower(a, 0.8, 0.85, 0.9)
	b.Cells = resultstest.Matrix([]string{"async", "sync"}, []int{1, 256}, []int{64})
	for i := range b.Cells {
		b.Cells[i].Write = "mmap"
	}
	c := against(t, a, b)
	var text, md, js, page bytes.Buffer
	require.NoError(t, report.CompareText(&text, c))
	require.NoError(t, report.CompareMarkdown(&md, c))
	require.NoError(t, report.CompareJSON(&js, c))
	require.NoError(t, report.CompareHTML(&page, c))
	golden(t, "compare.txt", text.Bytes())
	golden(t, "compare.md", md.Bytes())
	golden(t, "compare.html", page.Bytes())
	require.True(t, bytes.HasPrefix(js.Bytes(), []byte("{\n  \"schema\": 1,")))
	for what, re := range map[string]*regexp.Regexp{"address": address, "loading element": loads, "fetch": fetches} {
		require.Empty(t, re.FindAllString(page.String(), -1), what)
	}
}

// Proves the first sentence: the verdict with its ratio and interval, or why there is no comparison.
func TestCompareAnswer(t *testing.T) {
	labtest.Long(t)
	one := func(reps int) resultstest.Options {
		return resultstest.Options{Reps: reps, Cells: resultstest.Matrix([]string{"sync"}, []int{1}, []int{64})}
	}
	four := resultstest.Options{Reps: 7}
	odd := four
	odd.Speed = func(c results.Cell, _ int) float64 {
		if c.Flush == "sync" && c.Topics == 1 {
			return 0.5
		}
		return 1.3
	}
	memory, broken := one(6), one(6)
	memory.Env = func(e *results.Env) { e.Disk.FSType = "tmpfs" }
	broken.Edit = func(r *results.Rep) { r.Closed.Verify.Lost, r.Open.Verify.Lost = 1, 1 }
	far := one(6)
	far.Cells = resultstest.Matrix([]string{"sync"}, []int{8, 64}, []int{1})
	for _, c := range []struct {
		a, b resultstest.Options
		want string
	}{
		{one(6), slower(one(6), 0.8), "B is worse in throughput: 0.80 × (0.80 to 0.80), by 6 rounds."},
		{one(6), slower(one(6), 2), "B is better in throughput: 2.00 × (2.00 to 2.00), by 6 rounds."},
		{one(3), slower(one(3), 0.8), "B has 0.80 × the throughput of A, by 3 rounds."},
		{one(1), slower(one(1), 2), "B has 2.00 × the throughput of A, by 1 round."},
		{one(6), one(6), "B is tied in throughput: 1.00 × (1.00 to 1.00), by 6 rounds."},
		{one(4), one(4), "B is tied in throughput: 1.00 × (1.00 to 1.00), by 4 rounds."},
		{one(6), slower(one(6), 0.8, 1.25), "B is undecided in throughput: 1.00 × (0.67 to 1.50), by 6 rounds."},
		{four, odd, "B is tied in throughput: 1.02 × (1.02 to 1.02), by 7 rounds of 4 cells. By cell: ×0.50 to ×1.30."},
		{one(6), memory, "B is tied in throughput: 1.00 × (1.00 to 1.00), by 6 rounds. " +
			"That is a price, not a rank: A guarantees fsync, 1 node; B page cache, 1 node."},
		{one(6), broken, "No comparison: no valid round in B: verify."},
		{one(6), far, "No comparison: no cell is in both runs."},
	} {
		var b bytes.Buffer
		require.NoError(t, report.CompareMarkdown(&b, against(t, c.a, c.b)))
		require.Equal(t, c.want, strings.Split(b.String(), "\n")[2])
	}
}

// Proves that no line is wider than the terminal, however narrow it is and however much varies.
func TestCompareFitsTheTerminal(t *testing.T) {
	labtest.Long(t)
	a := resultstest.Options{Reps: 2, Cells: resultstest.Replicated([]string{"async", "sync"}, []string{"none", "raft"}, []int{1, 1024})}
	c := against(t, a, slower(a, 0.5, 0.6))
	for _, width := range []int{40, 60, 80, 200} {
		t.Setenv("COLUMNS", fmt.Sprint(width))
		var b bytes.Buffer
		require.NoError(t, report.CompareText(&b, c))
		for l := range strings.Lines(b.String()) {
			require.LessOrEqual(t, utf8.RuneCountInString(strings.TrimSuffix(l, "\n")), width, l)
		}
	}
}
