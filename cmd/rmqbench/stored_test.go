package main

import (
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

var printedFigure = regexp.MustCompile(`([\d.]+) ?(k|M|µs|ms|s)?( msg/s)?$`)

// valueOf reads the figure at the end of a table's cell.
func valueOf(t *testing.T, cell string) float64 {
	t.Helper()
	m := printedFigure.FindStringSubmatch(cell)
	require.NotNil(t, m, cell)
	v, err := strconv.ParseFloat(m[1], 64)
	require.NoError(t, err)
	return v * map[string]float64{"": 1, "k": 1e3, "M": 1e6, "µs": 1e-6, "ms": 1e-3, "s": 1}[m[2]]
}

// Proves on the reports of this tree and of all releases that a ratio is that of the two figures beside it, and that a verdict
// does not point the other way without a word.
func TestStoredRatiosAgreeWithTheirFigures(t *testing.T) {
	labtest.Long(t)
	archives, err := filepath.Glob("../../test/compat/testdata/released/*/report*.tar.gz")
	require.NoError(t, err)
	checked := 0
	for _, archive := range append(archives, "../../docs/report.tar.gz") {
		var tmp scratch
		dir, err := tmp.open(archive)
		require.NoError(t, err)
		t.Cleanup(tmp.remove)
		steps, err := filepath.Glob(dir + "/*/manifest.json")
		require.NoError(t, err)
		for _, step := range steps {
			r, err := openRun(filepath.Dir(step))
			require.NoError(t, err)
			for _, c := range r.Contests() {
				printed, _, ok := strings.Cut(c.Ratio, " ×")
				if !ok {
					continue
				}
				checked++
				ratio := valueOf(t, printed)
				// Figures are rounded to three digits, and a ratio to two decimals.
				assert.InDelta(t, valueOf(t, c.Ours)/valueOf(t, c.Rival), ratio, 0.005+0.012*ratio, "%s: %+v", step, c)
				wins := ratio > 1 == strings.HasSuffix(c.Ours, "msg/s")
				if (c.Verdict == "better" || c.Verdict == "worse") && !strings.Contains(c.Ratio, "round by round") {
					assert.Equal(t, c.Verdict == "better", wins, "%s: %+v", step, c)
				}
			}
		}
	}
	require.Greater(t, checked, 50)
}
