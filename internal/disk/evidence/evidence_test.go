package evidence_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/disk/evidence"
)

// No error counts as a loss unless its origin has proven it, and one source without proof outweighs the others.
func TestOnlyProofIsGone(t *testing.T) {
	gone := evidence.Proven(fs.ErrNotExist)
	require.ErrorIs(t, gone, fs.ErrNotExist)
	for want, errs := range map[evidence.Outcome][]error{
		evidence.Here:    {nil},
		evidence.Gone:    {gone, fmt.Errorf("object 7: %w", gone), errors.Join(gone, gone)},
		evidence.Unknown: {fs.ErrNotExist, io.EOF, errors.Join(gone, io.EOF), fmt.Errorf("all: %w", errors.Join(io.EOF, gone))},
	} {
		for _, err := range errs {
			require.Equal(t, want, evidence.Of(err), "%v", err)
		}
	}
	require.Equal(t, evidence.Here, evidence.Unknown.Or(evidence.Here))
}

// Acts are counted through derived loggers, also when the level hides their line.
func TestActsAreCounted(t *testing.T) {
	var out strings.Builder
	log := evidence.Counting(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn})))
	evidence.DeleteSegment.Record(log.WithGroup("store"), 2).Info("expired")
	evidence.DeleteSegment.Record(log.With("node", 1), 3).Warn("disk full")

	require.EqualValues(t, 5, evidence.DeleteSegment.Total(log))
	require.Zero(t, evidence.Fill.Total(log))
	require.Contains(t, out.String(), `msg="disk full" node=1 act=delete_segment count=3`)
}
