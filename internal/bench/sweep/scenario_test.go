package sweep

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
)

var programs string

func TestMain(m *testing.M) { labtest.Main(m, &programs) }

// Proves that each scenario runs on a real broker, passes its own checks of the messages, leaves no store, and is printed
// again without a second measurement.
func TestScenarios(t *testing.T) {
	labtest.Long(t)
	for _, c := range []struct {
		sweep     *Sweep
		row, want string
	}{
		{timersSweep, "burst", `100 messages that were due at once came within \d`},
		{timersSweep, "precision", `late by +\d`},
		{transactionsSweep, "transactions", `\d+ [µm]s +[\d.]+ [µm]s`},
		{invisibleSweep, "invisible", `all acknowledged +[\d.]+ MiB`},
		{liteSweep, "lite", `with an offset each +-?\d+ B`},
	} {
		t.Run(c.row, func(t *testing.T) {
			t.Parallel()
			o := &Options{Program: filepath.Join(programs, "rmqbench"), Out: t.TempDir(), Only: []string{c.row}, Budget: time.Hour, Messages: 100}
			var first, second, log strings.Builder
			require.NoError(t, c.sweep.Run(t.Context(), o, &first, io.Discard))
			require.Regexp(t, c.want, first.String())
			left, err := filepath.Glob(filepath.Join(o.Out, c.row, "*"))
			require.NoError(t, err)
			require.Equal(t, []string{filepath.Join(o.Out, c.row, scenarioFile)}, left)

			require.NoError(t, c.sweep.Run(t.Context(), o, &second, &log))
			require.Equal(t, first.String(), second.String())
			require.Empty(t, log.String())
		})
	}
}

// Proves that a scenario whose broker dies ends with an error and saves no figures.
func TestScenarioFails(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	s := scenarioSweep("dies", "", "", scenario{"dies", client.ProducerOptions{}, func(b *broker, n int) table {
		b.node.Kill()
		return liteTopics(b, n)
	}})
	o := &Options{Program: filepath.Join(programs, "rmqbench"), Out: t.TempDir(), Budget: time.Hour, Messages: 100}
	require.ErrorContains(t, s.Run(t.Context(), o, io.Discard, io.Discard), "dies: ")
	require.NoFileExists(t, filepath.Join(o.Out, "dies", scenarioFile))
}
