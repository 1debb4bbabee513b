package report_test

import (
	"bytes"
	"encoding/xml"
	"image/color"
	"image/png"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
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
		`power cut +lost in 2 trials +outage\n`,
		`async slave +7 of 1 k +250 ms\n`,
		`async slave +0\* of 1 k +until an operator acts\n`,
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
	require.Regexp(t, `>7 lost<.*>last 400 ms<.*>not measured<.*>operator acts<.*restarts.*did not &lt;start`, image)
	require.Empty(t, written(t, open(t, known(1, perS("sync none", 20))).Durability))
}

// lostMachines is a run with equal loads, in which a single node loses everything and raft fails over.
func lostMachines(t *testing.T) *report.Renderer {
	t.Helper()
	both := truth{PerS: 1e4, SearchedPerS: 5000} // a closed and an open part
	o := known(4, is("sync none", both), perS("sync none fault=machine", 10), is("sync raft", both), perS("sync raft fault=machine", 10))
	exact := o.Edit
	o.Edit = func(r *results.Rep) {
		exact(r)
		switch {
		case r.Cell.Fault() == "":
			r.Open.Load.RateFrom = results.RateEqual
		case r.Cell.Repl == "none":
			r.Closed.Fault = &results.Fault{Kind: results.FaultMachine, Acked: 500, Lost: 500, LostS: 1}
		default:
			r.Closed.Fault = &results.Fault{Kind: results.FaultMachine, Acked: 500, OutageS: new(0.8)}
		}
	}
	return open(t, o)
}

// Proves that the chart names its load, has two lines of footnotes, and shows no time for an outage that an operator ends.
func TestDurabilityOfLostMachines(t *testing.T) {
	r := lostMachines(t)
	t.Setenv("COLUMNS", "80")
	text := written(t, r.Details)
	require.Regexp(t, `1 node, sync flush +all of 2 k +until an operator acts\n.*3 nodes, sync flush +0 of 2 k +800 ms\n`, text)
	require.NotContains(t, text, "never")

	image := written(t, r.Durability)
	require.Regexp(t, `>Latency at 5 k msg/s<.*>Machine lost<.*>all lost<.*>0 lost<.*>operator acts<.*>800 ms<`, image)
	require.NotRegexp(t, `>Machine lost<.*>–<`, image)
	_, below, _ := strings.Cut(image, ">800 ms<")
	require.Equal(t, 2, strings.Count(below, "<text"), below)
	require.NotContains(t, image, "Leader killed")

	for _, d := range r.Run().Decisions(r.Summary()) {
		require.NotEqual(t, results.MetricOutage, d.Metric, "%+v", d)
		require.True(t, d.Metric != results.MetricLost || d.Verdict == "better", "%+v", d)
	}
}

// Proves that images have a title, their background and their colours in librsvg, which lacks the variables of CSS.
func TestImagesInLibrsvg(t *testing.T) {
	labtest.Needs(t, labtest.Tool("rsvg-convert"))
	lines := func(w io.Writer) error {
		return report.RateLines(w, "topics", []report.Line{{Name: "rmq", X: []float64{1, 100}, Rate: []float64{10, 10}}})
	}
	for want, draw := range map[color.RGBA]func(io.Writer) error{
		{0x0b, 0x5e, 0xa8, 0xff}: lines,                      // the line of rmq
		{0xa5, 0x20, 0x1a, 0xff}: lostMachines(t).Durability, // a loss
	} {
		svg := written(t, draw)
		require.Contains(t, svg, `<text class="headline"`)
		cmd := exec.CommandContext(t.Context(), "rsvg-convert", "--zoom=2", "--background-color=black")
		cmd.Stdin = strings.NewReader(svg)
		out, err := cmd.Output()
		require.NoError(t, err)
		img, err := png.Decode(bytes.NewReader(out))
		require.NoError(t, err)

		pixels := map[color.Color]int{}
		for y := range img.Bounds().Dy() {
			for x := range img.Bounds().Dx() {
				pixels[color.RGBAModel.Convert(img.At(x, y))]++
			}
		}
		require.Greater(t, pixels[want], 200, want)
		require.Greater(t, pixels[color.RGBA{0xff, 0xff, 0xff, 0xff}], img.Bounds().Dx()*img.Bounds().Dy()/2)
	}
}
