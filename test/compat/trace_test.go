package compat

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/shape"
)

// checkTrace checks that each row of a trace is read as it was written, and that the trace keeps the id by which compare
// and --resume match it with the runs of the release.
func checkTrace(t *testing.T, dir string) {
	t.Helper()
	file := dir + "/trace.csv"
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	rows := strings.Fields(string(text))[1:]
	require.Greater(t, len(rows), 100)

	trace, err := shape.FindTrace(file)
	require.NoError(t, err)
	r, err := trace.Open()
	require.NoError(t, err)
	defer r.Close()
	for _, row := range rows {
		m, err := r.Next()
		require.NoError(t, err)
		require.Equal(t, row, fmt.Sprintf("%d,%d,%d,%d,%d", m.At.Milliseconds(), m.SizeBytes, m.Topic, m.Queue, m.Producer))
	}
	_, err = r.Next()
	require.ErrorIs(t, err, io.EOF)

	manifest, err := os.ReadFile(dir + "/run/manifest.json")
	require.NoError(t, err)
	require.Contains(t, string(manifest), trace.ID())
}
