package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
	"rmq/internal/measure/verdict"
)

const (
	// A new queue costs its first message a file. Beyond these numbers of queues that takes a longer warm-up, and then
	// a long round.
	fewQueues  = 256
	manyQueues = 4096
	// tailMessages is the number of messages above its percentile that a round at a fixed rate should have.
	tailMessages = 10
	longRound    = 10 * time.Second
	// noBudget is that of a run which only --max-rounds ends.
	noBudget = 1000 * time.Hour
)

// chooseMethod decides between a fixed number of rounds and a budget, and gives the latter short rounds.
func (f *runFlags) chooseMethod() error {
	reps := f.all.Changed("reps")
	limit := "budget"
	if f.all.Changed("max-rounds") {
		limit = "max-rounds"
		f.preset("budget", noBudget.String())
	}
	budget := f.all.Changed(limit)
	switch {
	case limit == "max-rounds" && f.draft.MaxRounds < verdict.FirstLook:
		return usage("--max-rounds=%d is too few for a verdict: use %d or more, such as 30", f.draft.MaxRounds, verdict.FirstLook)
	case budget && reps:
		return usage("--%s with --reps: rounds end with one or the other, leave one of them out", limit)
	case budget && f.draft.Keep:
		return usage("--%s with --keep: the stores of any number of rounds could fill the disk, use --reps", limit)
	case budget && f.against != "":
		return usage("--%s with --against: that has a fixed number of rounds, compare the brokers with --broker=OLD,NEW", limit)
	}
	f.decides = budget || !reps && !f.quick && !f.draft.Keep && f.against == ""
	if f.draft.Resume && !budget {
		if st, err := results.Open(f.out); err == nil { // the run reports other errors than a new directory
			m, err := st.Manifest()
			f.decides = err == nil && m.BudgetS > 0
		}
	}
	if f.given(factor.Replay) {
		f.preset("reps", "1") // a trace may last hours, so only a budget adds rounds
	}
	if f.against != "" {
		f.preset("reps", "10")
	}
	if !f.decides {
		return nil
	}

	cells, err := f.allCells()
	if err != nil {
		return err
	}
	f.preset("probe-budget", "6s")
	if startsPeers(cells) && !budget {
		f.preset("budget", "10m") // a round with a rival's own tool takes a minute
	}
	duration, warmup := shortRound(cells)
	if f.all.Changed("duration") {
		if f.draft.Base.Duration > harness.LongestInTurns {
			return nil
		}
		if slices.ContainsFunc(cells, needsLongRounds) {
			f.notes = append(f.notes, "--duration="+f.text("duration")+" is too short for this load, and can falsify its ratios: leave the flag out")
		}
	}
	staged := slices.ContainsFunc(cells, func(c results.Cell) bool { return shape.IsCompound(c.Rate) })
	if staged || f.workload != "" || f.draft.Base.Kill || f.profileBroker || f.acrossHosts() || slices.ContainsFunc(cells, needsLongRounds) {
		return nil
	}
	f.preset("duration", duration.String())
	f.preset("warmup", warmup.String())
	f.preset("settle", "200ms")
	f.preset("segment", "64MiB") // preparing 1 GiB takes longer than the round
	return nil
}

// needsLongRounds reports whether a cell is about something that takes seconds to begin.
func needsLongRounds(c results.Cell) bool {
	// Replicas under a pipelined load write more than a shared disk sustains, which shows only after some seconds and
	// only on the faster side. Two builds have the same advantage.
	bursts := c.Mode().Replicated() && c.Window > 1 && !c.FixedRate() && c.Extra[results.FactorBroker] == ""
	return bursts || cutsPower(c) || harness.Steady(c) || c.Extra[harness.FactorBacklog] != "" || c.Extra[results.FactorTier] != "" ||
		coldQueues(c) > manyQueues || factor.StartsSlowly.Of(c.Driver)
}

// coldQueues counts the queues of a cell that get their first message under load.
func coldQueues(c results.Cell) int {
	if harness.WarmsQueues(c) {
		return 0
	}
	return c.Topics * c.Queues
}

// shortRound returns the least measurement and warm-up that suit all cells.
func shortRound(cells []results.Cell) (duration, warmup time.Duration) {
	duration = time.Second
	warmup = 300 * time.Millisecond
	for _, c := range cells {
		// Other systems take a second or two to replicate a new topic at full speed, and TCP to fill a long link.
		other := c.Stores() && !factor.IsRMQ(c.Driver) || c.Extra["target"] != ""
		if other || c.Linked() || coldQueues(c) > fewQueues {
			duration = max(duration, 2*time.Second)
			warmup = 2 * time.Second
		}
		if c.FixedRate() || c.SearchesRate() || c.NeighbourPerS() > 0 || c.Consumers > 0 {
			duration = max(duration, 2*time.Second)
		}
		if c.ChecksObjective() {
			// The plan rejects what does not parse.
			goal, _ := factor.Objective(c.Extra[results.FactorObjective])
			if rate, _ := harness.ParseRate(c.Rate); goal.Percentile < 100 && rate.PerS > 0 {
				seconds := min(tailMessages/(1-goal.Percentile/100)/rate.PerS, longRound.Seconds())
				duration = max(duration, time.Duration(seconds+0.999)*time.Second)
			}
		}
	}
	return duration, warmup
}

// addMethod gives a plan its rounds, and the place of its settings.
func (f *runFlags) addMethod(p *harness.Plan) {
	if cache, err := os.UserCacheDir(); err == nil { // without one each run searches
		p.SettingsDir = filepath.Join(cache, "rmqbench", "settings")
	}
	p.SearchAgain = f.text("search") != "auto"
	p.Turns = f.quick && !f.all.Changed("reps")
	p.Curves = true
	p.Floors = true
	if !f.decides {
		return
	}
	p.Budget = f.budget
	if f.all.Changed("budget") {
		p.Reps = 1 // the default budget gives way to a large matrix, but the user's does not
	}
	for _, name := range []string{"duration", "warmup"} {
		if f.all.Changed(name) || f.workload != "" {
			p.Pinned = append(p.Pinned, name)
		}
	}
}

// keptObjectives fails unless every cell with a fixed rate and an objective has kept it.
func keptObjectives(run *results.Run) error {
	counts := map[string]int{}
	checks := run.Summarize().Objectives()
	for _, c := range checks {
		counts[c.Verdict]++
	}
	if n := counts[results.ObjectiveMissed]; n > 0 {
		return &exitError{exitFailed, fmt.Errorf("the objective was missed in %d of %d settings", n, len(checks))}
	}
	if n := counts[results.ObjectiveUndecided]; n > 0 {
		return &exitError{exitUndecided, fmt.Errorf("the objective is undecided in %d of %d settings", n, len(checks))}
	}
	if slices.ContainsFunc(run.Manifest.Absent, func(a results.Absent) bool { return a.Cell.ChecksObjective() }) {
		return &exitError{exitUndecided, errors.New("the objective is undecided in the settings that were not measured")}
	}
	return nil
}
