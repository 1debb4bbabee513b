package results_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// sidesOf returns a cell for each driver, all under one load.
func sidesOf(rate string, drivers ...string) (cells []results.Cell) {
	for _, driver := range drivers {
		c := resultstest.Replicated([]string{"async"}, []string{"none"}, []int{1})[0]
		c.Driver = driver
		c.Rate = rate
		cells = append(cells, c)
	}
	return cells
}

// Proves that verdicts.json sets rmq against each rival and its tool, and has nothing on a broken side.
func TestVerdictsFile(t *testing.T) {
	cells := sidesOf("max", "ours", "kafka", "nats")
	o := resultstest.Known(cells, 3, func(c results.Cell, round int) resultstest.Truth {
		speed := float64(1 + round) // the machine drifts, so only pairs can decide
		return resultstest.Truth{PerS: speed * map[string]float64{"ours": 2e4, "kafka": 1e4, "nats": 1e4}[c.Driver], Broken: c.Driver == "nats"}
	})
	o.Manifest = func(m *results.Manifest) {
		m.BudgetS = 60
		m.Searches = []*results.Search{{Cell: cells[1].ID(), Referee: &results.Referee{
			Tool: "perf", ToolPerS: []float64{4e4}, OursPerS: []float64{1e4}, ByRound: map[int]float64{0: 4e4, 1: 8e4, 2: 12e4},
		}}}
	}
	st := write(t, o)
	require.NoError(t, st.WriteVerdicts(load(t, st)))
	data, err := os.ReadFile(filepath.Join(st.Dir(), results.VerdictsFile))
	require.NoError(t, err)
	var all []map[string]any
	require.NoError(t, json.Unmarshal(data, &all))
	var got []string
	for _, d := range all {
		got = append(got, fmt.Sprintf("%s, %s: %s %s %.1f %.1f %.1f %g",
			d["b"], d["a"], d["metric"], d["verdict"], d["ratio"], d["low"], d["high"], d["rounds"]))
	}
	require.Equal(t, []string{
		"driver=ours, driver=kafka: throughput better 2.0 2.0 2.0 3",
		"driver=ours, driver=kafka tool=perf: throughput worse 0.5 0.5 0.5 3",
	}, got)
}

// Proves that each figure in which rmq is ranked against a rival gets rounds until it is decided.
func TestAskedOfRivals(t *testing.T) {
	for _, c := range []struct {
		rate, neighbour, other string
		want                   []string
	}{
		{"max", "", "kafka", []string{"throughput"}},
		{"1000", "", "kafka", []string{"p99", "p50"}},
		{"1000", "", "wire", []string{"p99"}},
		{"max", "1000", "kafka", []string{results.MetricNeighbourP99, "throughput"}},
		{"max", "1000", "wire", []string{results.MetricNeighbourP99}},
	} {
		cells := sidesOf(c.rate, "ours", c.other)
		for i := range cells {
			cells[i] = cells[i].With(map[string]string{results.FactorNeighbour: c.neighbour})
		}
		run := load(t, write(t, resultstest.Known(cells, 4, func(results.Cell, int) resultstest.Truth {
			return resultstest.Truth{PerS: 1000, P99US: 500, NeighbourP99US: 900}
		})))
		var asked []string
		for _, d := range run.Decisions(run.Summarize()) {
			if d.Asked {
				asked = append(asked, d.Metric)
			}
		}
		require.Equal(t, c.want, asked, "%+v", c)
	}
}

// Proves that systems are measured together load by load, and modes all at once.
func TestQuestions(t *testing.T) {
	require.Equal(t, [][]int{{0, 1}, {2, 3}}, results.Questions(append(sidesOf("max", "ours", "nats"), sidesOf("1000", "ours", "nats")...)))
	require.Equal(t, [][]int{{0, 1, 2, 3}}, results.Questions(resultstest.Matrix([]string{"async", "sync"}, []int{1, 8}, []int{1})))
}

// Proves that the duets of an old manifest are read, and change no verdict.
func TestDuets(t *testing.T) {
	cells := sidesOf("1000", "kafka", "ours")
	run := load(t, write(t, resultstest.Known(cells, 2, func(c results.Cell, round int) resultstest.Truth {
		return resultstest.Truth{PerS: 1e4, P99US: map[string][]float64{"kafka": {100, 900}, "ours": {900, 100}}[c.Driver][round]}
	})))
	duet := fmt.Sprintf(`{"metric": "p99", "cells": [%q, %q], "values": [10, 5]}`, cells[0].ID(), cells[1].ID())
	require.NoError(t, json.Unmarshal(fmt.Appendf(nil, `{"duets": [%s, %[1]s, %[1]s, %[1]s]}`, duet), run.Manifest))
	require.Equal(t, "undecided", run.Decisions(run.Summarize())[0].Verdict)
}

// Proves that an objective is kept only if every round counts and few of all messages were late.
func TestObjectiveChecks(t *testing.T) {
	cell := sidesOf("1000", "ours")[0].With(map[string]string{results.FactorObjective: "p99:20ms"})
	st := write(t, resultstest.Known([]results.Cell{cell}, 3, func(results.Cell, int) resultstest.Truth { return resultstest.Truth{PerS: 1e4} }))
	for name, c := range map[string]struct {
		edit func(r *results.Result, round int)
		want string
	}{
		"fast":       {func(*results.Result, int) {}, "kept"},
		"slow":       {func(r *results.Result, _ int) { r.Latency.Response.P99 = 21e3 }, "missed"},
		"overloaded": {func(r *results.Result, _ int) { r.Grade = results.GradeNotSustained }, "missed"},
		"noisy":      {func(r *results.Result, round int) { r.Latency.Response.P99 += 9e3 * float64(round) }, "undecided"},
		"many late":  {func(r *results.Result, _ int) { r.Counts.Late = 40 }, "undecided"},
		"one broken": {func(r *results.Result, round int) { r.Valid = round > 0 }, "undecided"},
	} {
		run := load(t, st)
		for _, rep := range run.Cells[0].Reps {
			c.edit(rep.Open, rep.Block)
		}
		check := run.Summarize().Objectives()[0]
		require.Equal(t, c.want, check.Verdict, "%s: %+v", name, check)
	}

	run := load(t, st)
	run.Cells[0].Cell.Extra[results.FactorObjective] = "max:1s"
	require.Equal(t, "kept", run.Summarize().Objectives()[0].Verdict)
	run.Cells[0].Reps[1].Open.Counts.Late = 1
	require.Equal(t, "missed", run.Summarize().Objectives()[0].Verdict)
}

// Proves that one round misses an objective if far too many messages are late, but not by a brief stall.
func TestGrossMiss(t *testing.T) {
	cell := sidesOf("1000", "ours")[0].With(map[string]string{results.FactorObjective: "p99:1ms"})
	run := load(t, write(t, resultstest.Known([]results.Cell{cell}, 1, func(results.Cell, int) resultstest.Truth {
		return resultstest.Truth{PerS: 1e4, P99US: 1e4}
	})))
	for _, c := range []struct {
		objective string
		late      float64 // share
		want      string
	}{
		{"p99:1ms", 1, "missed"},
		{"p99:1ms", 0.15, "missed"},
		{"p99:1ms", 0.03, "undecided"},
		{"p99.9:1ms", 0.03, "undecided"},
		{"p50:1ms", 0.55, "undecided"},
		{"p50:1ms", 0.95, "missed"},
	} {
		run.Cells[0].Cell.Extra[results.FactorObjective] = c.objective
		open := run.Cells[0].Reps[0].Open
		open.Counts.Late = int64(c.late * float64(open.Counts.Acked))
		require.Equal(t, c.want, run.Summarize().Objectives()[0].Verdict, c)
	}
}
