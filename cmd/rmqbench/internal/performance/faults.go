package performance

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"rmq/cmd/rmqbench/internal/outage"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// failoverRows has the kills of each system's leader, the fastest first.
func (r *Report) failoverRows() (t rows) {
	var all outage.Run
	for _, step := range r.stepsOf(failoverSystems) {
		all.Systems = append(all.Systems, r.outages[step].Systems...)
	}
	var own []float64
	if i := slices.IndexFunc(all.Systems, func(s outage.System) bool { return factor.IsRMQ(s.Driver) }); i >= 0 {
		own = all.Systems[i].NextUS
	}
	for _, s := range all.Ranked() {
		trials := fmt.Sprint(len(s.NextUS))
		if s.Absent != "" {
			trials += ", then it failed"
		}
		outcome := none
		if !factor.IsRMQ(s.Driver) && min(len(own), len(s.NextUS)) >= verdict.FirstLook {
			outcome = string(verdict.Rule{Lower: true, Rivals: true}.Unpaired(logs(s.NextUS), logs(own)).Outcome)
		}
		t.add(strings.TrimSpace(s.Target.Name+" "+s.Target.Version), results.FormatUS(results.Median(s.NextUS)),
			results.FormatUS(slices.Max(s.NextUS)), fmt.Sprint(s.Lost), trials, outcome)
	}
	for _, s := range all.Systems {
		if len(s.NextUS) == 0 {
			t.add(s.Target.Name, notMeasured, none, none, "0", none)
		}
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
	f := r.failovers[failoverRaft]
	if f == nil {
		return "A failover under load was not measured."
	}
	return report.NewFailover(f, nil).Headlined().Headline
}

// cutOutcome returns the loss of a driver in the power cuts of a kind.
func (r *Report) cutOutcome(kind, driver string) string {
	for _, step := range r.stepsOf(kind) {
		for _, c := range r.cuts[step].Systems {
			if c.Cell.Driver != driver {
				continue
			}
			if outcome := report.NewPowerCuts(r.cuts[step]).Outcome(c); outcome != "shown" {
				return outcome
			}
			return "lost nothing"
		}
	}
	return none
}

func (r *Report) cutRows() (t rows) {
	seen := map[string]bool{}
	for _, step := range r.steps {
		for _, c := range cmp.Or(r.cuts[step], &results.PowerCuts{}).Systems {
			if driver := c.Cell.Driver; !seen[driver] {
				seen[driver] = true
				t.add(c.Target.Name, r.cutOutcome(cutAsync, driver), r.cutOutcome(cutSync, driver), r.cutOutcome(cutGroup, driver))
			}
		}
	}
	return t
}

// firstCuts returns the first step of a kind, whose load all of them have.
func (r *Report) firstCuts(kind string) *results.PowerCuts {
	if steps := r.stepsOf(kind); len(steps) > 0 {
		return r.cuts[steps[0]]
	}
	return &results.PowerCuts{}
}

func (r *Report) cutLoad(kind string) string {
	if seconds := r.firstCuts(kind).LoadS; seconds > 0 {
		return fmt.Sprintf("%g s", seconds)
	}
	return none
}

// writeBack describes the age at which the kernel wrote dirty pages during the power cuts.
func (r *Report) writeBack() string {
	const linuxDefault = 3000
	text := r.firstCuts(cutAsync).Sysctl["vm.dirty_expire_centisecs"]
	centis, err := strconv.ParseFloat(text, 64)
	switch {
	case err != nil:
		return "not recorded"
	case centis == linuxDefault:
		return text + ", Linux's default of 30 s"
	}
	return fmt.Sprintf("%s, %.3g times Linux's default of 30 s", text, centis/linuxDefault)
}
