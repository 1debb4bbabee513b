package results_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// Proves that a run comes out of its archive with all its figures, whole or with as much detail as fits; that the same run gives the same
// bytes; and that a run that does not fit is refused with both sizes.
func TestArchive(t *testing.T) {
	labtest.Long(t)
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Reps: 2, DurS: 3})
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	var whole, again bytes.Buffer
	require.NoError(t, st.Archive(&whole, 1<<30))
	require.NoError(t, st.Archive(&again, 1<<30))
	require.Equal(t, whole.Bytes(), again.Bytes())
	for _, most := range []int64{1 << 30, int64(whole.Len()) - 1, int64(whole.Len()) / 2} {
		var packed bytes.Buffer
		require.NoError(t, st.Archive(&packed, most))
		require.LessOrEqual(t, int64(packed.Len()), most)
		dir := t.TempDir()
		require.NoError(t, results.Unpack(&packed, dir))
		copied, err := results.Open(dir)
		require.NoError(t, err)
		other, err := copied.Load()
		require.NoError(t, err)
		require.NoError(t, copied.Check(other))
		a, b := run.Summarize(), other.Summarize()
		for i := range a.Cells {
			require.Equal(t, a.Cells[i].Rate, b.Cells[i].Rate)
			require.Equal(t, a.Cells[i].P99, b.Cells[i].P99)
			require.Equal(t, a.Cells[i].Grade, b.Cells[i].Grade)
		}
	}
	require.ErrorContains(t, st.Archive(&again, 100), "100 B are allowed")
}

// Proves that an archive of somebody else writes nothing beside the folder.
func TestForeignArchive(t *testing.T) {
	for _, name := range []string{"../out", "/tmp/out", "a/../../out"} {
		var b bytes.Buffer
		packed := gzip.NewWriter(&b)
		out := tar.NewWriter(packed)
		require.NoError(t, out.WriteHeader(&tar.Header{Name: name, Size: 1, Mode: 0o644}))
		_, err := out.Write([]byte("x"))
		require.NoError(t, err)
		require.NoError(t, out.Close())
		require.NoError(t, packed.Close())
		require.ErrorContains(t, results.Unpack(&b, t.TempDir()), "is no file of a run")
	}
}

// Proves that an archive does not reveal where the stores were.
func TestArchiveHidesTheDataDir(t *testing.T) {
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Reps: 1, DurS: 1})
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	run.Env.Disk.Dir = filepath.Join(t.TempDir(), "stores")
	require.NoError(t, st.WriteEnv(run.Env))

	var packed bytes.Buffer
	require.NoError(t, st.Archive(&packed, 1<<30))
	dir := t.TempDir()
	require.NoError(t, results.Unpack(&packed, dir))
	unpacked, err := results.Open(dir)
	require.NoError(t, err)
	require.Equal(t, "data", load(t, unpacked).Env.Disk.Dir)
}
