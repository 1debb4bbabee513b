package results_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// Proves that runs of a block each become one run with all blocks, in order and readable to the last file, and that it
// pairs with another one made so. Runs of another matrix, and no runs at all, are refused.
func TestJoin(t *testing.T) {
	labtest.Long(t)
	dir := t.TempDir()
	joined := func(name string, speed float64) *results.Run {
		var parts []*results.Store
		for seed := range 8 {
			o := smallest()
			o.Seed, o.Speed = int64(seed+1), func(results.Cell, int) float64 { return speed * (0.3 + 0.1*float64(seed)) }
			parts = append(parts, write(t, o))
		}
		st, err := results.Join(filepath.Join(dir, name), parts)
		require.NoError(t, err)
		run, err := st.Load()
		require.NoError(t, err)
		require.NoError(t, st.Check(run))
		require.Equal(t, 8, run.Manifest.Reps)
		require.True(t, run.Manifest.Complete)
		require.Len(t, run.Cells[0].Reps, 8)
		for i, rep := range run.Cells[0].Reps {
			require.Equal(t, i, rep.Block)
		}
		require.Greater(t, run.Cells[0].Reps[7].Closed.Throughput.AckedPerS, 2*run.Cells[0].Reps[0].Closed.Throughput.AckedPerS)
		return run
	}
	// The machine gets three times faster meanwhile; pairs of blocks do not mind.
	c := results.Compare(joined("a", 1), joined("b", 0.8), results.CompareOptions{})
	code, why := c.SlowerBy(0.05)
	require.Equal(t, 1, code, why)
	require.True(t, c.Cells[0].Ratio.Paired)

	_, err := results.Join(filepath.Join(dir, "none"), nil)
	require.ErrorIs(t, err, results.ErrNoRun)
	_, err = results.Join(filepath.Join(dir, "mixed"), []*results.Store{write(t, smallest()), write(t, resultstest.Options{Reps: 1})})
	require.ErrorContains(t, err, "only runs of one matrix can be joined")
}

// Proves that a system that fails in a later turn leaves a run that can be read, and that remarks are not repeated.
func TestJoinKeepsALaterAbsence(t *testing.T) {
	o := smallest()
	o.Manifest = func(m *results.Manifest) { m.Notes = []string{"one", "two"} }
	first, second := write(t, o), write(t, o)
	m, err := second.Manifest()
	require.NoError(t, err)
	m.Absent = []results.Absent{{Cell: m.Cells[0], Why: "it has crashed"}}
	require.NoError(t, second.WriteManifest(m))
	require.NoError(t, os.Remove(filepath.Join(second.RepDir(m.Cells[0], 0), results.ResultFile)))

	st, err := results.Join(t.TempDir(), []*results.Store{first, second, second})
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	require.Equal(t, m.Absent, run.Manifest.Absent)
	require.Equal(t, m.Notes, run.Manifest.Notes)
}

// Proves that joining, archiving and gathering keep the curves and the floors of all parts.
func TestCurvesAndFloorsAreKept(t *testing.T) {
	o := smallest()
	o.Edit = func(r *results.Rep) { r.Curve = []results.LoadPoint{{OfferedPerS: 100}} }
	o.Manifest = func(m *results.Manifest) { m.Floors = []results.Floor{{Cells: []string{m.Cells[0].ID()}}} }
	a, b := write(t, o), write(t, o)
	joined, err := results.Join(filepath.Join(t.TempDir(), "joined"), []*results.Store{a, b})
	require.NoError(t, err)

	var packed bytes.Buffer
	dir := t.TempDir()
	require.NoError(t, joined.Archive(&packed, 1<<20))
	require.NoError(t, results.Unpack(&packed, dir))
	unpacked, err := results.Open(dir)
	require.NoError(t, err)

	for _, st := range []*results.Store{joined, unpacked, results.Gather(filepath.Dir(dir), load(t, a), load(t, b))} {
		run := load(t, st)
		last := run.Cells[len(run.Cells)-1]
		require.Len(t, run.Manifest.Floors, 2)
		require.Equal(t, []string{last.Cell.ID()}, run.Manifest.Floors[1].Cells)
		require.Len(t, last.Reps[0].Curve, 1)
	}
}
