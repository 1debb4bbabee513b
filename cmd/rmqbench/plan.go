package main

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"

	"rmq/bench"
	"rmq/bench/probe"
	"rmq/cmd/rmqbench/internal/hosts"
	"rmq/internal/factor"
	"rmq/internal/shape"
	"rmq/results"
	"rmq/results/report"
)

// plan checks the flags and turns them into a plan.
func (f *runFlags) plan() (bench.Plan, error) {
	var p bench.Plan
	var err error
	// After the first error these do nothing, so that the literal below can read many flags.
	dur := func(name, s string) (d time.Duration) {
		if err == nil {
			d, err = parseDuration(name, s)
		}
		return d
	}
	size := func(name, s string) (n int64) {
		if err == nil {
			n, err = parseSize(name, s)
		}
		return n
	}

	maxBytes := int64(bench.AutoBytes)
	if f.maxBytes != "auto" {
		maxBytes = size("max-bytes", f.maxBytes)
	}
	p.Base = bench.Workload{
		Duration:     dur("duration", f.duration),
		Warmup:       dur("warmup", f.warmup),
		Settle:       dur("settle", f.settle),
		Grace:        10 * time.Second,
		MaxBytes:     maxBytes,
		SegmentBytes: size("segment", f.segment),
		Seed:         f.seed,
		Workers:      f.workers,
		Tags:         f.varied("tags"),
		Keys:         f.varied("message_keys"),
		OpenWindow:   f.openWindow,
		EveryTopic:   f.everyTopic,
		Kill:         f.kill,
		Patience:     dur("patience", f.patience),
	}
	budget := dur("probe-budget", f.probeBudget)
	if err != nil {
		return p, err
	}

	if budget == 0 {
		return p, usage("--probe-budget=%s measures nothing: use 25s, or --no-probe", f.probeBudget)
	}
	segment := p.Base.SegmentBytes
	inRange := segment >= 1<<20 && segment <= 2<<30
	if segment%4096 != 0 || !inRange {
		return p, usage("--segment=%s is out of range: use a multiple of 4KiB from 1MiB to 2GiB", f.segment)
	}
	if f.workers < 0 || f.workers > 256 {
		return p, usage("--workers=%d is out of range: use 0 to 256", f.workers)
	}
	if f.openWindow < 1 || f.openWindow > bench.MaxOutstanding {
		return p, usage("--open-window=%d is out of range: use 1 to %d", f.openWindow, bench.MaxOutstanding)
	}

	if p.ServerWarmup, err = parseDuration("server-warmup", f.serverWarmup); err != nil {
		return p, err
	}
	p.Search = f.searchFor
	if f.given("linger") {
		p.Pinned = []string{results.FactorLinger}
	}
	if err := f.addMethod(&p); err != nil {
		return p, err
	}
	p.ScheduleReps = f.scheduleReps
	p.Label = f.label
	if p.Cells, err = f.allCells(); err == nil {
		err = f.addFaults(&p)
	}
	return p, err
}

// defaultSearch is the time for each try of --search=auto.
const defaultSearch = 2 * time.Second

// chooseSearch works out what --search comes to.
func (f *runFlags) chooseSearch(drivers []string) (err error) {
	// With --linger the user has chosen what there is to choose for the clients that linger.
	undecided := func(d string) bool {
		return factor.IsLog(d) || slices.Contains(peerNames(), d) && (!f.given("linger") || !factor.Lingers.Of(d))
	}
	switch {
	case f.search != "auto":
		f.searchFor, err = parseDuration("search", f.search)
	case slices.ContainsFunc(drivers, undecided) && f.against == "":
		f.searchFor = defaultSearch
	}
	if f.searchFor > 0 && f.searchFor < 100*time.Millisecond {
		return usage("--search=%s measures nothing: use 100ms or more, or 0s for no search", f.search)
	}
	return err
}

// fitSegment makes segments small where little may be written: preparing 1 GiB for a part of 512 MiB takes longer
// than the part.
func (f *runFlags) fitSegment() {
	most, err := parseSize("max-bytes", f.maxBytes)
	if err != nil || most == 0 {
		return // auto, no bound, or refused later
	}
	segment := int64(64 << 20)
	for segment < most/4 && segment < 1<<30 {
		segment *= 2
	}
	f.segment = results.FormatSize(segment)
}

// addProbe has the plan describe and measure this machine.
func (f *runFlags) addProbe(p *bench.Plan) {
	p.Env = probe.CollectEnv
	if f.noProbe || runtime.GOOS != "linux" {
		return
	}
	budget, _ := parseDuration("probe-budget", f.probeBudget) // plan has checked it
	p.Probe = func(ctx context.Context, dir string, progress func(string, int, int)) (results.Probe, error) {
		return probe.Run(ctx, probe.Options{
			Dir:      dir,
			Budget:   budget,
			Progress: progress,
			Seed:     f.seed,
		})
	}
	p.Drift = func(ctx context.Context, dir string) (results.ProbeRun, error) {
		return probe.Drift(ctx, probe.Options{
			Dir:    dir,
			Seed:   f.seed,
			Budget: min(probe.DriftBudget, budget/4),
		})
	}
}

// checked returns p with its bounds and without the cells that no driver can measure. It touches no host.
func (f *runFlags) checked(p bench.Plan) (*bench.Plan, error) {
	if f.acrossHosts() {
		p.Elsewhere = &hosts.Fleet{}
	}
	return &p, p.Check()
}

// preview is --dry-run.
func (f *runFlags) preview(plan bench.Plan, stdout, stderr io.Writer) error {
	builds := 1
	if f.against != "" {
		builds = 2
		plan.Probe = nil
		if !f.all.Changed("reps") {
			plan.Reps = turnsByDefault
		}
	}
	p, err := f.checked(plan)
	if err != nil {
		return err
	}
	for _, n := range p.Notes {
		fmt.Fprintln(stderr, "rmqbench:", n)
	}

	names := report.CellNames(p.Cells)
	drivers := strings.Split(f.text("driver"), ",")
	for i, c := range p.Cells {
		drivers = appendNew(drivers, []string{c.Driver})
		fmt.Fprintf(stdout, "%4d  %s\n", i+1, names[c.ID()])
	}
	for _, a := range p.Absent {
		fmt.Fprintln(stdout, "   -  left out:", a.Why)
	}
	took, bytes := p.Cost()
	if p.Probe != nil {
		budget, _ := parseDuration("probe-budget", f.probeBudget) // plan has checked it
		took += budget * time.Duration(len(f.dirs()))
	}
	_, err = fmt.Fprintf(stdout, "\ncells       %d, with --driver=%s\nrounds      %d\ntime        about %v\ndisk space  up to %s\n",
		len(p.Cells), strings.Join(drivers, ","), p.Reps, (took * time.Duration(builds)).Round(time.Second), results.FormatBytes(float64(bytes)))
	if err == nil && p.Budget > 0 {
		_, err = fmt.Fprintf(stdout, "budget      %v, within which rounds are added while a question is undecided\n", p.Budget)
	}
	traces, _ := f.choice(factor.Replay) // plan has checked them
	for _, id := range traces.Levels {
		t, _ := shape.FindTrace(id)
		fmt.Fprintf(stdout, "trace       %s is %s: %d messages, %s in %v\n", id, t.Path, t.Messages, results.FormatBytes(float64(t.Bytes)), t.Span)
	}
	for _, t := range f.targets {
		fmt.Fprintln(stdout, "target     ", t)
		fmt.Fprintln(stdout, "its disks  ", t.space())
		t.warn(stderr)
	}
	return err
}
