package main

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"

	"rmq/cmd/rmqbench/internal/hosts"
	"rmq/internal/bench/harness"
	"rmq/internal/bench/probe"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
	"rmq/internal/measure/verdict"
)

// plan checks the flags and turns them into a plan.
func (f *runFlags) plan() (harness.Plan, error) {
	p := f.draft
	p.Base.NeighbourCommand = neighbourCommand()
	p.Base.Grace = 10 * time.Second
	p.Base.Tags = f.varied("tags")
	p.Base.Keys = f.varied("message_keys")

	segment := p.Base.SegmentBytes
	inRange := segment >= 1<<20 && segment <= 2<<30
	if segment%4096 != 0 || !inRange {
		return p, usage("--segment=%s is out of range: use a multiple of 4KiB from 1MiB to 2GiB", f.text("segment"))
	}
	if p.Base.Workers < 0 || p.Base.Workers > 256 {
		return p, usage("--workers=%d is out of range: use 0 to 256", p.Base.Workers)
	}
	if p.Base.OpenWindow < 1 || p.Base.OpenWindow > factor.MaxInFlight {
		return p, usage("--open-window=%d is out of range: use 1 to %d", p.Base.OpenWindow, factor.MaxInFlight)
	}

	if f.given("linger") {
		p.Pinned = []string{results.FactorLinger}
	}
	f.addMethod(&p)
	if f.chartOnly {
		p.Curves = false
		p.Turns = true // so both parts of a round share one start and one audit
	}

	var err error
	if p.Cells, err = f.allCells(); err == nil {
		err = f.addFaults(&p)
	}
	return p, err
}

// defaultSearch is the time for each try of --search=auto.
const defaultSearch = 2 * time.Second

// chooseSearch works out what --search comes to.
func (f *runFlags) chooseSearch(drivers []string) error {
	// With --linger the user has chosen what there is to choose for the clients that linger.
	undecided := func(d string) bool {
		return factor.IsLog(d) || slices.Contains(peerNames(), d) && (!f.given("linger") || !factor.Lingers.Of(d))
	}
	if f.text("search") == "auto" && slices.ContainsFunc(drivers, undecided) && f.against == "" {
		f.draft.Search = defaultSearch
	}
	if f.draft.Search > 0 && f.draft.Search < 100*time.Millisecond {
		return usage("--search=%s measures nothing: use 100ms or more, or 0s for no search", f.text("search"))
	}
	return nil
}

// fitSegment makes segments small where little may be written: preparing 1 GiB for a part of 512 MiB takes longer
// than the part.
func (f *runFlags) fitSegment() {
	most := f.draft.Base.MaxBytes
	if most == harness.AutoBytes || most == 0 {
		return
	}
	segment := int64(64 << 20)
	for segment < most/4 && segment < 1<<30 {
		segment *= 2
	}
	f.preset("segment", factor.FormatSize(segment))
}

// addProbe has the plan describe and measure this machine.
func (f *runFlags) addProbe(p *harness.Plan) {
	p.Env = probe.CollectEnv
	if f.noProbe || f.against != "" || runtime.GOOS != "linux" {
		return
	}
	p.Probe = func(ctx context.Context, dir string, progress func(string, int, int)) (results.Probe, error) {
		return probe.Run(ctx, probe.Options{
			Dir:      dir,
			Budget:   f.probeBudget,
			Progress: progress,
			Seed:     f.draft.Base.Seed,
		})
	}
	p.Drift = func(ctx context.Context, dir string) (results.ProbeRun, error) {
		return probe.Drift(ctx, probe.Options{
			Dir:    dir,
			Seed:   f.draft.Base.Seed,
			Budget: min(probe.DriftBudget, f.probeBudget/4),
		})
	}
}

// checked returns p with its bounds and without the cells that no driver can measure. It touches no host.
func (f *runFlags) checked(p harness.Plan) (*harness.Plan, error) {
	if f.acrossHosts() {
		p.Elsewhere = &hosts.Fleet{}
	}
	return &p, p.Check()
}

// preview is --dry-run.
func (f *runFlags) preview(plan harness.Plan, stdout, stderr io.Writer) error {
	p, err := f.checked(plan)
	if err != nil {
		return err
	}
	printNotes(stderr, p.Notes)

	names := report.CellNames(p.Cells)
	drivers := strings.Split(f.text("driver"), ",")
	for i, c := range p.Cells {
		drivers = appendNew(drivers, []string{c.Driver})
		fmt.Fprintf(stdout, "%4d  %s\n", i+1, names[c.ID()])
	}
	for _, a := range p.Absent {
		fmt.Fprintln(stdout, "   -  left out:", a.Why)
	}
	if p.Budget > 0 && p.Reps == verdict.FirstLook-1 {
		p.Reps++ // the default rounds go on to the first verdict
	}
	took, bytes := p.Cost()
	if p.Probe != nil {
		took += f.probeBudget * time.Duration(len(f.dirs()))
	}
	_, err = fmt.Fprintf(stdout, "\ncells       %d, with --driver=%s\nrounds      %d\ntime        about %v\ndisk space  up to %s\n",
		len(p.Cells), strings.Join(drivers, ","), p.Reps, (took * time.Duration(f.builds())).Round(time.Second), results.FormatBytes(float64(bytes)))
	if err == nil && p.MaxRounds > 0 {
		_, err = fmt.Fprintf(stdout, "at most     %d rounds, which are added while a question is undecided\n", p.MaxRounds)
	}
	if err == nil && p.Budget > 0 && p.Budget != noBudget {
		_, err = fmt.Fprintf(stdout, "budget      %v, within which rounds are added while a question is undecided\n", p.Budget)
	}
	traces, _ := f.choice(factor.Replay) // plan has checked them
	for _, id := range traces.Levels {
		t, _ := shape.FindTrace(id)
		fmt.Fprintf(stdout, "trace       %s is %s: %d messages, %s in %v\n", id, t.Path, t.Messages, results.FormatBytes(float64(t.Bytes)), t.Span)
		fmt.Fprintf(stdout, "its columns %s\n", t.Columns())
	}
	for _, t := range f.targets {
		fmt.Fprintln(stdout, "target     ", t)
		fmt.Fprintln(stdout, "its disks  ", t.space())
		printNotes(stderr, t.room.Unread)
	}
	return err
}
