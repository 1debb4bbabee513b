package report_test

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

type truth = resultstest.Truth

// outcome is a cell with its truth in each round; the last one repeats.
type outcome struct {
	cell   string // "flush repl", then any factor=level
	rounds []truth
}

func perS(cell string, rates ...float64) outcome {
	o := outcome{cell: cell}
	for _, rate := range rates {
		o.rounds = append(o.rounds, truth{PerS: rate * 1000})
	}
	return o
}

func p99(cell string, millis ...float64) outcome {
	o := outcome{cell: cell}
	for _, ms := range millis {
		o.rounds = append(o.rounds, truth{PerS: 1e6, P99US: ms * 1000})
	}
	return o
}

func is(cell string, rounds ...truth) outcome { return outcome{cell, rounds} }

func known(rounds int, outcomes ...outcome) resultstest.Options {
	var cells []results.Cell
	truths := map[string][]truth{}
	for _, o := range outcomes {
		words := strings.Fields(o.cell)
		c := resultstest.Replicated(words[:1], words[1:2], []int{1})[0]
		c.Driver, c.Rate = "ours", "max"
		for _, word := range words[2:] {
			switch name, level, _ := strings.Cut(word, "="); name {
			case "driver":
				c.Driver = level
			case "rate":
				c.Rate = level
			default:
				c = c.With(map[string]string{name: level})
			}
		}
		cells = append(cells, c)
		truths[c.ID()] = o.rounds
	}
	return resultstest.Known(cells, rounds, func(c results.Cell, round int) truth {
		all := truths[c.ID()]
		return all[min(round, len(all)-1)]
	})
}

func written(t *testing.T, write func(io.Writer) error) string {
	t.Helper()
	var b strings.Builder
	require.NoError(t, write(&b))
	require.NotRegexp(t, `NaN|\bInf\b|%!`, b.String())
	return b.String()
}

// said returns the sentences of a report that contain one of the words.
func said(t *testing.T, r *report.Renderer, words ...string) []string {
	t.Helper()
	written(t, r.Markdown)
	var out struct{ Sentences []string }
	require.NoError(t, json.Unmarshal([]byte(written(t, r.JSON)), &out))
	return slices.DeleteFunc(out.Sentences, func(s string) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return strings.Contains(s, word) })
	})
}

// Proves that the advice compares modes only at equal settings, names every mode that the spreads leave in the race, and
// ranks by latency where the load is given.
func TestAdviceIsTrue(t *testing.T) {
	labtest.Long(t)
	const killed, cut, dead = "To survive a killed process: async flush", "To survive a power cut: ", "To survive one dead node: async flush"
	for name, c := range map[string]struct {
		run  resultstest.Options
		want []string
	}{
		"a mode with fewer cells": {
			known(4, perS("async none", 400), perS("async async", 200), perS("async async link_delay=30ms", 10)),
			[]string{killed + ", 1 node, 400 k msg/s, 100 % of the fastest.", "Modes are compared where all have a figure: in 1 of 2 settings, no link delay."},
		},
		"a factor that one mode lacks": {
			known(4, perS("async none", 400), perS("async sync x=1", 200), perS("async sync x=2", 50)),
			[]string{dead + ", sync slave, 50 .. 200 k msg/s, 25 % of the fastest.", killed + ", 1 node, 400 k msg/s, 100 % of the fastest."},
		},
		"as many cells, but other ones": {
			known(4, perS("async none x=1", 0), perS("async none x=2", 100), perS("async none x=3", 1),
				perS("async async x=1", 900), perS("async async x=2", 50), is("async async x=3", truth{PerS: 9e5, Broken: true})),
			[]string{killed + ", 1 node, 100 k msg/s, 100 % of the fastest.", "Modes are compared where all have a figure: in 1 of 3 settings, x 2."},
		},
		"a mode without a figure": {
			known(1, perS("async none", 100), perS("async async", 50), perS("async raft", 0)),
			[]string{
				killed + ", 1 node, 100 k msg/s, 100 % of the fastest.", "Async flush, raft has no figure to compare, and is left out.",
				"A verdict needs 4 rounds: read the order as a first look.",
			},
		},
		"a lead within the spread": {
			known(4, perS("async none", 100), perS("async async", 120, 50)),
			[]string{killed + ", 1 node, 100 k msg/s, 100 % of the fastest.", killed + ", async slave, 50 k msg/s, 50 % of the fastest."},
		},
		"each wins a setting": {
			known(4, perS("async none x=1", 800), perS("async none x=2", 50), perS("async async x=1", 100), perS("async async x=2", 100)),
			[]string{killed + ", 1 node, 50 .. 800 k msg/s, 100 % of the fastest.", killed + ", async slave, 100 k msg/s, 50 % of the fastest."},
		},
		"safer and faster": {
			known(4, perS("async none", 50), perS("sync none", 100)),
			[]string{cut + "sync flush, 100 k msg/s, 100 % of the fastest."},
		},
		"only claimed to be": {
			known(4, perS("async none", 50), is("sync none", truth{PerS: 1e5, Claimed: true})),
			[]string{
				cut + "sync flush (claimed), 100 k msg/s, 100 % of the fastest.", killed + ", 50 k msg/s, 50 % of the fastest.",
				"Durability is claimed, not checked by this run: 1 node (fsync, 1 node).",
			},
		},
		"fixed rates": {
			known(4, p99("async none rate=1000", 3), p99("async async rate=1000", 1), p99("sync none rate=1000", 4),
				p99("async none rate=8000", 3), p99("async async rate=8000", 9), perS("sync none rate=8000", 2)),
			[]string{
				cut + "sync flush, 1 node, p99 latency 4 ms at 1 k msg/s, 4.00 × the lowest.",
				killed + ", async slave, p99 latency 1 ms at 1 k msg/s, 1.00 × the lowest.",
				cut + "not sync flush, 1 node, which has not sustained 8 k msg/s.",
				killed + ", 1 node, p99 latency 3 ms at 8 k msg/s, 1.00 × the lowest.",
			},
		},
		"a fixed rate beside full speed": {
			known(4, perS("async none", 100), perS("sync none", 25), p99("async none rate=1000", 1), p99("sync none rate=1000", 1)),
			[]string{cut + "sync flush, 25 k msg/s, 25 % of the fastest.", killed + ", 100 k msg/s, 100 % of the fastest."},
		},
		"too high for all": {known(1, perS("async none rate=8000", 2), perS("sync none rate=8000", 1)), []string{}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, said(t, open(t, c.run), "To survive", "compare", "first look", "claimed"))
		})
	}
}

// Proves the sentences on outliers and on figures that must not be used.
func TestTroublesAreTrue(t *testing.T) {
	labtest.Long(t)
	const cell = "async none rate=8000 x="
	lost := truth{PerS: 1e5, P99US: 9e6, Broken: true}
	run := known(2, p99(cell+"a", 1, 5), is(cell+"b", lost, truth{PerS: 1e5}), is(cell+"c", truth{PerS: 2000, P99US: 9e6}))
	require.Equal(t, []string{
		"Highest latency on a schedule, of all rounds: 10 ms with x a.",
		"X c, open loop: not sustained: took 2 k of 8 k msg/s; 12000 messages had no response.",
		"X b, open loop: 1 of 2 rounds broken and left out: 1 lost of 16000 acknowledged.",
	}, said(t, open(t, run), "Highest", "open loop"))

	for want, edit := range map[string]func(*results.Result){
		"BROKEN: the disk was full.": func(r *results.Result) { r.Counts.Failed = map[string]int64{"no space left on device": 1} },
		"a node made 3 syncs":        func(r *results.Result) { r.Syncs.Leader = new(int64(3)) },
		"the disk wrote 2.0 bytes":   func(r *results.Result) { r.Resources.DevFinalBytes = new(2 * r.Resources.LogBytes) },
		"Other work took over a quarter": func(r *results.Result) {
			r.Resources.ForeignCPUS = new(r.MeasuredS)
		},
		"Some limits are unknown": func(r *results.Result) { r.Throughput.AckedPerS *= 2 },
	} {
		o := oneCell()
		o.Reps = 1
		require.NotContains(t, written(t, open(t, o).Markdown), want)
		o.Edit = func(r *results.Rep) { edit(r.Closed) }
		require.Contains(t, written(t, open(t, o).Markdown), want)
	}
}

// Proves that the work of the simulated drive is not blamed on a busy machine.
func TestDriveIsNoOtherWork(t *testing.T) {
	for fault, blamed := range map[string]bool{results.FaultKill: true, results.FaultPowerCut: false} {
		o := oneCell()
		o.Cells[0] = o.Cells[0].With(map[string]string{results.FactorFault: fault})
		o.Edit = func(r *results.Rep) { r.Closed.Resources.ForeignCPUS = new(r.Closed.MeasuredS) }
		require.Equal(t, blamed, len(open(t, o).Run().Distortions()) > 0, fault)
	}
}

// Proves that a system is better only if it beats each rival, that rivals share the risk of a loss,
// and that a latency counts only if it was sustained.
func TestWinsAreTrue(t *testing.T) {
	labtest.Long(t)
	const ours, kafka, nats, fixed = "async none", "async none driver=kafka", "async none driver=nats", " rate=8000"
	quickButRejecting := truth{PerS: 2000, P99US: 10}
	for _, c := range []struct {
		fastest, overview string
		outcomes          []outcome
	}{
		{`rmq +\| +100 k msg/s \| better`, "better: rmq wins, 1.25 ×", []outcome{perS(ours, 100), perS(kafka, 80), perS(nats, 12, 10)}},
		{`rmq +\| +100 k msg/s \| undecided`, "nats, 10 k msg/s | undecided", []outcome{perS(ours, 100), perS(kafka, 80), perS(nats, 110, 10)}},
		{`kafka .*\| better`, "| worse: rmq loses, 0.50 ×", []outcome{perS(ours, 100), perS(kafka, 156, 200, 256, 200)}},
		{`kafka .*\| better`, "among 2 rivals may be chance", []outcome{perS(ours, 100), perS(kafka, 156, 200, 256, 200), perS(nats, 10)}},
		{`kafka +\| +1 ms \| better`, "worse: rmq loses, 3.00 ×", []outcome{p99(ours+fixed, 3), p99(kafka+fixed, 1)}},
		{`kafka +\| +5 ms \| undecided`, "undecided, no figure", []outcome{is(ours+fixed, quickButRejecting), p99(kafka+fixed, 5)}},
		{`rmq +\| +5 ms \| undecided`, "undecided, no figure", []outcome{p99(ours+fixed, 5), is(kafka+fixed, quickButRejecting)}},
	} {
		secondClass := p99(c.outcomes[0].cell[1:], 1) // a page with one class names no fastest
		r := open(t, known(4, append(c.outcomes, secondClass)...))
		require.Regexp(t, c.fastest, written(t, func(w io.Writer) error { return r.PublishPage(w, report.Beside{}) }))
		require.Contains(t, written(t, func(w io.Writer) error { return report.Overview(w, []*report.Renderer{r}, nil) }), c.overview)
	}
}

// Proves that synchronous dual write is called cheap neither by the offered load nor within the spread.
func TestDualWriteIsTrue(t *testing.T) {
	fixed := open(t, known(2, p99("async async rate=1000", 1), p99("async sync rate=1000", 9)))
	require.NotContains(t, written(t, fixed.PublishMatrix), "at most")
	noisy := open(t, known(4, perS("async async", 100), perS("async sync", 50, 95)))
	require.Contains(t, written(t, noisy.PublishMatrix), "at most 15 % in no setting. It is undecided with")
}

// Proves that compare names the reason for a missing ratio, and takes few rounds for no proof of anything.
func TestComparisonsAreTrue(t *testing.T) {
	const cell = "async none rate=8000 x="
	c := against(t, known(2, p99(cell+"a", 2), p99(cell+"b", 2), p99(cell+"c", 2), p99(cell+"d", 2)),
		known(2, p99(cell+"a", 1, 4), perS(cell+"b", 2), p99(cell+"c", -1), is(cell+"d", truth{PerS: 1e5, Broken: true})))
	t.Setenv("COLUMNS", "200")
	text := written(t, func(w io.Writer) error { return report.CompareText(w, c) })
	require.Regexp(t, `^B has 1.25 × the latency p99 of A, .* leaves out 3 cells`, text)
	require.Regexp(t, `b +2 ms +– +– +not sustained *\n *c +2 ms +– +– +no samples *\n *d .* broken`, text)
	require.Contains(t, written(t, func(w io.Writer) error { return report.CompareHTML(w, c) }), `"verdict">not sustained<`)
	require.Contains(t, written(t, func(w io.Writer) error { return report.CompareJSON(w, c) }), `"label": "response p99"`)
}

// Proves that no export turns a latency without samples into one of zero.
func TestExportsWithoutSamples(t *testing.T) {
	r := open(t, known(2, p99("async none rate=10", -1), p99("sync none rate=10", -1, 4)))
	for format, want := range map[string]string{"benchstat": " 4000000 p99-ns", "bencher": `"value": 4000000`, "github-action-latency": `"value": 4000,`} {
		var b bytes.Buffer
		require.NoError(t, r.Export(&b, format))
		require.Contains(t, b.String(), want)
		require.NotRegexp(t, ` 0 p\d\d-ns|value": 0\b`, b.String())
	}
}
