package report_test

import (
	"encoding/xml"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/results"
)

// Proves that the durability chart takes its speed only from the cells without a fault, counts the loss of a broken round,
// and never shows an unknown loss, a lucky trial or a missing one as a plain zero.
func TestDurability(t *testing.T) {
	o := known(2,
		perS("async async", 80), perS("async async fault=kill", 33), perS("async async fault=powercut", 33),
		perS("sync none", 20), perS("sync none fault=kill", 33), perS("sync none fault=powercut", 33),
		perS("sync raft", 10), perS("sync raft fault=kill", 33))
	exact := o.Edit
	o.Edit = func(r *results.Rep) {
		exact(r)
		if r.Cell.Fault() == "" {
			return
		}
		f := &results.Fault{Kind: r.Cell.Fault(), Acked: 500, OutageS: new(0.25)}
		switch {
		case r.Block > 0:
		case f.Kind == results.FaultPowerCut:
			f.Lost = 7
			f.LostS = 0.4
		case r.Cell.Repl == "none":
			f = &results.Fault{Kind: f.Kind, Acked: 500, Unread: 500, Why: "it did not <start>"}
		}
		r.Closed.Fault = f
	}
	r := open(t, o)

	t.Setenv("COLUMNS", "120")
	text := written(t, r.Text)
	for _, row := range []string{
		`async slave +80 k +500 µs +1 ms\n`,
		`async slave +7 of 1 k +250 ms +2\n`,
		`async slave +0\* of 1 k`,
		`1 node +7 of 1 k`,
		`1 node +0 \+ unknown of 1 k +1 of 2 back`,
		`3 nodes +not measured`,
		`3 nodes +0 of 1 k`,
	} {
		require.Regexp(t, row, text)
	}
	require.Contains(t, text, "Not guaranteed")
	require.NotContains(t, written(t, r.Details)+written(t, r.JSON)+written(t, r.PublishMatrix), "33 k", "neither the advice nor the matrix has the simulated drive")
	require.Regexp(t, `^# [^#]*## What durability costs`, written(t, r.Markdown))
	require.Contains(t, chartOf(t, r, "What durability"), ">of 1 k in 2 trials<")

	image := written(t, r.Durability)
	require.NoError(t, xml.Unmarshal([]byte(image), new(struct{})))
	require.Equal(t, 1, strings.Count(image, `"value kept"`))
	require.Regexp(t, `>7 lost<.*>last 400 ms<.*>not measured<.*promotes.*restarts.*did not &lt;start`, image)
	require.Empty(t, written(t, open(t, known(1, perS("sync none", 20))).Durability))
}
