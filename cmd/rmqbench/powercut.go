package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmq/cmd/rmqbench/internal/resultdir"
	"rmq/internal/base/version"
	"rmq/internal/bench/harness"
	"rmq/internal/bench/probe"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// cutFlags are the flags of powercut.
type cutFlags struct {
	trialFlags
	add     bool
	missing bool // --resume, which is about rows here
}

// settling is the time of load before everything is synced.
const settling = 5 * time.Second

// doubtful is the least number of trials for a system that has lost messages that it promises to keep.
const doubtful = 3

func newPowerCutCmd(stdout, stderr io.Writer) *cobra.Command {
	var f cutFlags
	cmd := &cobra.Command{
		Use:   "powercut",
		Short: "Measure message loss after a power cut",
		Long: `Measure message loss after a power cut: rmqbench run --fault=powercut, with a row for each setting.

Each system gets a drive with a write cache. After --duration of load all its nodes lose power at once, and unflushed writes ` +
			`may be lost in any order. The nodes restart, and every message is read back.

A system that breaks its guarantee gets three trials. Needs root and /dev/fuse.`,
		Example: `  rmqbench powercut --driver=rmq,kafka,nats --flush=async,sync
  rmqbench powercut --write=mmap,direct --repl=sync
  rmqbench powercut --flush=async --set flushIntervalCommitLog=10,500 --trials=10`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runPowerCuts(cmd.Context(), &f, stdout, stderr)
		},
	}

	f.borrow(cmd, stdout, "driver flush repl write set trials duration size dir out dry-run", "duration timeout disk also dry-run")
	f.hide("target cluster " + factor.Named(factor.Disposable).Flag())
	f.redefine("driver", "rmq", "`systems` to measure, see Drivers")
	f.redefine("flush", "async,sync", "")
	f.redefine("queues", "4", "")
	f.redefine("producers", "8", "")
	f.redefine("window", "8", "")
	f.redefine("rate", "", "offered `loads` in msg/s, or max (default 10MiB/s, and at most 10240 msg/s)")
	f.redefine("segment", "64MiB", "`size` of a log segment")
	f.redefine("disk", "8GiB", "`size` of the drive, which takes only the space that is written; 0 fits the load")
	f.redefine("duration", "40s", "`time` of load from a sync of everything to the cut; the kernel writes back within about 30s")

	fl := cmd.Flags()
	fl.IntVar(&f.trials, "trials", 1, "`number` of power cuts for each cell")
	endGroup(fl, groupMethod)
	fl.BoolVar(&f.add, "add", false, "keep the power cuts in --out, and replace only the rows that are measured now")
	fl.BoolVar(&f.missing, "resume", false, "keep the power cuts in --out, if any, and measure only the missing rows")
	endGroup(fl, groupOutput)
	return cmd
}

// begin returns the run that takes the rows: a new one, or with --add the one in --out.
func (f *cutFlags) begin(command []string, load time.Duration) (*results.PowerCuts, error) {
	if f.missing && f.out == "" {
		return nil, usage("--resume needs the --out of the power cuts that it goes on with")
	}
	run, err := results.ReadPowerCuts(f.out)
	if !f.add && (!f.missing || errors.Is(err, results.ErrNoRun)) {
		return &results.PowerCuts{
			SettleS: min(settling, load).Seconds(),
			Started: time.Now(),
			Version: version.String(),
			Command: command,
			Seed:    f.draft.Base.Seed,
			LoadS:   load.Seconds(),
			Sysctl:  probe.Sysctl(),
		}, nil
	}
	if err != nil {
		return nil, usage("--add needs the --out of earlier power cuts: %v", err)
	}
	// Further rows are measured as the earlier ones were.
	if run.LoadS != load.Seconds() && f.all.Changed("duration") {
		return nil, usage("--duration=%v differs from that of the power cuts in %s: use --duration=%gs",
			load, f.out, run.LoadS)
	}
	if f.add {
		run.Added = append(run.Added, command)
	}
	return run, nil
}

// planCuts returns the plan of the rows, with the durations of run. Rows of one durability class are adjacent.
func (f *cutFlags) planCuts(ctx context.Context, run *results.PowerCuts) (harness.Plan, error) {
	f.out = cmp.Or(f.out, filepath.Join("results", "powercut-"+runStamp()))
	f.preset("duration", fmt.Sprintf("%fs", run.LoadS))
	f.preset("warmup", fmt.Sprintf("%fs", run.SettleS))
	f.draft.Base.OpenWindow = 1 // a fixed rate keeps to --producers and --window too
	p, err := f.planTrials(ctx, results.FaultPowerCut)
	var repls, flushes []string
	for i, c := range p.Cells {
		p.Cells[i].Rate = cmp.Or(c.Rate, resultdir.CutRate(c.SizeBytes))
		repls = append(repls, c.Repl)
		flushes = append(flushes, c.Flush)
	}
	slices.SortStableFunc(p.Cells, func(a, b results.Cell) int {
		return cmp.Or(
			slices.Index(repls, a.Repl)-slices.Index(repls, b.Repl),
			slices.Index(flushes, a.Flush)-slices.Index(flushes, b.Flush))
	})
	return p, err
}

// runPowerCuts is the command powercut.
func runPowerCuts(ctx context.Context, f *cutFlags, stdout, stderr io.Writer) error {
	run, err := f.begin(commandLine(), f.draft.Base.Duration)
	if err != nil {
		return err
	}
	p, err := f.planCuts(ctx, run)
	if err != nil {
		return err
	}
	if f.dryRun {
		return f.preview(p, stdout, stderr)
	}
	absent, err := checkTrials(p)
	if err != nil {
		return err
	}
	if err := aloneOnLoopback(p.Cells); err != nil {
		return err
	}
	printNotes(stderr, f.notes)

	for _, c := range p.Cells {
		if f.missing && run.Has(c, f.trials) {
			continue
		}
		cut := &results.Cut{Cell: c, Target: f.describeTarget(c), Absent: absent[c.ID()]}
		cut.Class, _ = results.DurabilityClass(c, "", false)
		run.Put(cut)
		if err := f.measureRow(ctx, p, run, cut, stderr); err != nil {
			return err
		}
	}

	writeErr := run.Write(f.out)
	printErr := report.NewPowerCuts(run).Text(stdout)
	if err := errors.Join(writeErr, printErr); err != nil {
		return err
	}
	fmt.Fprintf(stderr, "rmqbench: the run is in %s\n", f.out)
	for _, cut := range run.Systems {
		if factor.IsRMQ(cut.Cell.Driver) && brokePromise(cut) {
			return &exitError{exitFailed, errors.New("messages are missing that were acknowledged as safe")}
		}
	}
	return nil
}

// measureRow adds the trials to a row of run. A system that fails gets a remark, so that the others still get their rows.
func (f *cutFlags) measureRow(ctx context.Context, p harness.Plan, run *results.PowerCuts, cut *results.Cut, stderr io.Writer) error {
	c := cut.Cell
	nodes := strings.TrimPrefix(c.Mode().Label, c.Repl+", ")
	name := fmt.Sprintf("%s%s, %s flush, %s", cut.Target.Name, report.Distinction(c, p.Cells, "flush", "repl"), c.Flush, nodes)

	// A broken guarantee is tried again, so that the table does not rest on one trial.
	for n := 0; cut.Absent == "" && (n < f.trials || n < doubtful && brokePromise(cut)); n++ {
		r, err := measureTrial(ctx, p, c, n)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.As(err, new(*harness.UsageError)) {
			return err
		}
		if err != nil {
			cut.Absent = oneLine(err)
			fmt.Fprintf(stderr, "%s: %s\n", name, cut.Absent)
			return nil
		}
		t := cutTrial(r)
		cut.Trials = append(cut.Trials, t)
		outcome := fmt.Sprintf("%d of %d missing, back after %v", t.Missing, t.Acked, roundedSeconds(t.BackS))
		fmt.Fprintf(stderr, "%s, cut %d: %s\n", name, n+1, cmp.Or(t.Why, outcome))
		// Save after each trial, so that an interrupted run keeps what it has.
		if err := run.Write(f.out); err != nil {
			return err
		}
	}
	return nil
}

// cutTrial returns a round as powercut.json has it.
func cutTrial(r *results.Result) results.CutTrial {
	t := results.CutTrial{
		Acked:   int(r.Fault.Acked),
		Missing: int(max(r.Fault.Lost+r.Fault.Unread, r.Fault.Corrupted)),
		LostS:   r.Fault.LostS,
		Twice:   int(r.Fault.Duplicated),
		BackS:   *cmp.Or(r.Fault.OutageS, new(0.0)),
		Why:     r.Fault.Why,
	}
	if used := r.Resources; used.ForeignCPUS != nil && used.SpanS > 0 {
		t.ForeignCPU = min(1, *used.ForeignCPUS/used.SpanS/float64(runtime.NumCPU()))
	}
	return t
}

// brokePromise reports whether a system has lost messages that its settings promise to keep.
func brokePromise(cut *results.Cut) bool {
	return cut.Promised() && cut.Total().Missing > 0
}
