package performance

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// rowsOf returns the rows of all steps of a kind.
func (r *Report) rowsOf(kind string) (all []report.FaultRow) {
	for _, step := range r.stepsOf(kind) {
		all = append(all, r.trials[step].FaultRows()...)
	}
	return all
}

// failoverRows has the kills of each system's leader, the fastest first.
func (r *Report) failoverRows() (t rows) {
	all := r.rowsOf(failoverSystems)
	var own []float64
	if i := slices.IndexFunc(all, func(s report.FaultRow) bool { return factor.IsRMQ(s.Cell.Driver) }); i >= 0 {
		own = all[i].OutagesUS
	}
	rank := func(s report.FaultRow) float64 {
		if len(s.OutagesUS) == 0 {
			return math.Inf(1)
		}
		return results.Median(s.OutagesUS)
	}
	slices.SortStableFunc(all, func(a, b report.FaultRow) int { return cmp.Compare(rank(a), rank(b)) })
	for _, s := range all {
		if len(s.OutagesUS) == 0 {
			t.add(s.Name, notMeasured, none, none, "0", none)
			continue
		}
		trials := fmt.Sprint(len(s.OutagesUS))
		if s.Absent || s.SlowestUS == 0 {
			trials += ", then it failed"
		}
		outcome := none
		if !factor.IsRMQ(s.Cell.Driver) && min(len(own), len(s.OutagesUS)) >= verdict.FirstLook {
			outcome = string(verdict.Rule{Lower: true, Rivals: true}.Unpaired(logs(s.OutagesUS), logs(own)).Outcome)
		}
		t.add(s.System, results.FormatUS(rank(s)), results.FormatUS(slices.Max(s.OutagesUS)), fmt.Sprint(s.Lost), trials, outcome)
	}
	return t
}

func logs(values []float64) (all []float64) {
	for _, v := range values {
		all = append(all, math.Log(v))
	}
	return all
}

// loadedFailover is a sentence on the slowest client of a raft group under load.
func (r *Report) loadedFailover() string {
	if r.trials[failoverRaft] == nil {
		return "A failover under load was not measured."
	}
	return r.trials[failoverRaft].FaultHeadline()
}

// cutOutcome returns the loss of a driver in the power cuts of a kind.
func (r *Report) cutOutcome(kind, driver string) string {
	for _, row := range r.rowsOf(kind) {
		if row.Cell.Driver == driver {
			return strings.Replace(row.Outcome, "shown", "lost nothing", 1)
		}
	}
	return none
}

func (r *Report) cutRows() (t rows) {
	seen := map[string]bool{}
	for _, row := range slices.Concat(r.rowsOf(cutAsync), r.rowsOf(cutGroup), r.rowsOf(cutSync)) {
		if driver := row.Cell.Driver; !seen[driver] {
			seen[driver] = true
			t.add(row.Name, r.cutOutcome(cutAsync, driver), r.cutOutcome(cutSync, driver), r.cutOutcome(cutGroup, driver))
		}
	}
	return t
}

// firstCuts returns the first step of a kind, whose load all of them have.
func (r *Report) firstCuts(kind string) *results.Run {
	if steps := r.stepsOf(kind); len(steps) > 0 {
		return r.trials[steps[0]].Run()
	}
	return &results.Run{Manifest: &results.Manifest{}}
}

func (r *Report) cutLoad(kind string) string {
	if seconds := r.firstCuts(kind).Manifest.DurS; seconds > 0 {
		return fmt.Sprintf("%g s", seconds)
	}
	return none
}

// writeBack describes the age at which the kernel wrote dirty pages during the power cuts.
func (r *Report) writeBack() string {
	const linuxDefault = 3000
	text := cmp.Or(r.firstCuts(cutAsync).Env, &results.Env{}).Host.Sysctl["vm.dirty_expire_centisecs"]
	centis, err := strconv.ParseFloat(text, 64)
	switch {
	case err != nil:
		return "not recorded"
	case centis == linuxDefault:
		return text + ", Linux's default of 30 s"
	}
	return fmt.Sprintf("%s, %.3g times Linux's default of 30 s", text, centis/linuxDefault)
}
