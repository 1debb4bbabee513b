package performance

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"rmq/results"
	"rmq/results/report"
)

func (r *Report) failoverRows() (t rows) {
	for _, s := range r.outages.Ranked() {
		trials := fmt.Sprint(len(s.NextUS))
		if s.Absent != "" {
			trials += ", then it failed"
		}
		t.add(s.Target.Name, results.FormatUS(results.Median(s.NextUS)), results.FormatUS(slices.Max(s.NextUS)), fmt.Sprint(s.Lost), trials)
	}
	for _, s := range r.outages.Systems {
		if len(s.NextUS) == 0 {
			t.add(s.Target.Name, notMeasured, none, none, "0")
		}
	}
	return t
}

// loadedFailover is a sentence on the slowest client of a raft group under load.
func (r *Report) loadedFailover() string {
	f := r.failovers[failoverRaft]
	if f == nil {
		return "A failover under load was not measured."
	}
	return report.NewFailover(f, nil).Headlined().Headline
}

// cut returns the power cuts of a driver in a step; nil without any.
func (r *Report) cut(step, driver string) *results.Cut {
	for _, c := range cmp.Or(r.cuts[step], &results.PowerCuts{}).Systems {
		if c.Cell.Driver == driver {
			return c
		}
	}
	return nil
}

const lostNothing = "lost nothing"

func (r *Report) cutOutcome(step, driver string) string {
	c := r.cut(step, driver)
	if c == nil {
		return none
	}
	if outcome := report.NewPowerCuts(r.cuts[step]).Outcome(c); outcome != "shown" {
		return outcome
	}
	return lostNothing
}

func (r *Report) cutRows() (t rows) {
	seen := map[string]bool{}
	for _, step := range cutSteps {
		for _, c := range cmp.Or(r.cuts[step], &results.PowerCuts{}).Systems {
			if driver := c.Cell.Driver; !seen[driver] {
				seen[driver] = true
				t.add(c.Target.Name, r.cutOutcome(cutAsync, driver), r.cutOutcome(cutSync, driver), r.cutOutcome(cutGroup, driver))
			}
		}
	}
	return t
}

// writeBack describes the age at which the kernel wrote dirty pages during the power cuts.
func (r *Report) writeBack() string {
	const linuxDefault = 3000
	text := cmp.Or(r.cuts[cutAsync], &results.PowerCuts{}).Sysctl["vm.dirty_expire_centisecs"]
	centis, err := strconv.ParseFloat(text, 64)
	switch {
	case err != nil:
		return "not recorded"
	case centis == linuxDefault:
		return text + ", Linux's default of 30 s"
	}
	return fmt.Sprintf("%s, %.3g times Linux's default of 30 s", text, centis/linuxDefault)
}
