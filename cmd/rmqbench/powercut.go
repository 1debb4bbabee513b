package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"rmq/internal/bench/harness"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// cutFlags are the flags of powercut.
type cutFlags struct {
	presetFlags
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
			return f.run(cmd.Context(), stdout, stderr)
		},
	}

	f.borrow(cmd, stdout, "driver flush repl write set trials duration size dir out dry-run", "disk")
	f.redefine("driver", "rmq", "`systems` to measure, see Drivers")
	f.redefine("flush", "async,sync", "")
	f.redefine("queues", "4", "")
	f.redefine("producers", "8", "")
	f.redefine("window", "8", "")
	f.redefine("rate", "", "offered `loads` in msg/s, or max (default 10MiB/s, and at most 10240 msg/s)")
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

// earlier returns the power cuts that --out has, nil if none, and has the new ones measured as those were.
func (f *cutFlags) earlier() (*results.Run, error) {
	if f.missing && f.out == "" {
		return nil, usage("--resume needs the --out of the power cuts that it goes on with")
	}
	run, err := powerCutsIn(f.out)
	switch {
	case err != nil:
		return nil, err
	case run == nil && f.add:
		return nil, usage("--add needs the --out of earlier power cuts: %s has none", f.out)
	case run == nil:
		f.preset("warmup", min(settling, f.draft.Base.Duration).String())
		return nil, nil
	case !f.add && !f.missing:
		return nil, usage("%s already holds power cuts: choose another --out, or use --add or --resume", f.out)
	case f.all.Changed("duration") && f.draft.Base.Duration.Seconds() != run.Manifest.DurS:
		return nil, usage("--duration=%s differs from that of the power cuts in %s: use --duration=%gs", f.text("duration"), f.out, run.Manifest.DurS)
	}
	f.preset("duration", fmt.Sprintf("%gs", run.Manifest.DurS))
	f.preset("warmup", fmt.Sprintf("%gs", run.Manifest.WarmupS))
	return run, nil
}

func powerCutsIn(dir string) (*results.Run, error) {
	st, err := results.PowerCutsIn(dir)
	if st == nil || dir == "" {
		return nil, err
	}
	return st.Load()
}

// planCuts returns the plan of the rows that are to be measured.
func (f *cutFlags) planCuts(ctx context.Context) (p harness.Plan, _ error) {
	earlier, err := f.earlier()
	if err := cmp.Or(err, f.forTrials(results.FaultPowerCut)); err != nil {
		return p, err
	}
	f.draft.Base.OpenWindow = 1 // a fixed rate keeps to --producers and --window too
	p, err = f.prepare(ctx)
	for i, c := range p.Cells {
		p.Cells[i].Rate = cmp.Or(c.Rate, results.CutRate(c.SizeBytes))
	}
	if f.missing && earlier != nil {
		p.Cells = slices.DeleteFunc(p.Cells, func(c results.Cell) bool {
			return earlier.Manifest.IsAbsent(c) || slices.ContainsFunc(earlier.Cells, func(row *results.CellRuns) bool {
				return row.Cell.ID() == c.ID() && len(row.Reps) >= f.trials
			})
		})
	}
	return p, err
}

// run is the command powercut.
func (f *cutFlags) run(ctx context.Context, stdout, stderr io.Writer) error {
	p, err := f.planCuts(ctx)
	if err != nil {
		return err
	}
	if f.dryRun {
		return f.preview(f.beside(p), stdout, stderr)
	}

	// A broken guarantee is tried again, so that the table does not rest on one trial.
	for len(p.Cells) > 0 {
		run, err := f.measure(ctx, f.beside(p), io.Discard, stderr)
		if err != nil {
			return err
		}
		p.Cells = nil
		for _, c := range run.Cells {
			if p.Base.Seed == f.draft.Base.Seed && f.trials < doubtful && keptPromises(&results.Run{Cells: []*results.CellRuns{c}}) != nil {
				p.Cells = append(p.Cells, c.Cell)
			}
		}
		p.Reps = doubtful - f.trials
		p.Base.Seed++ // so these trials add to the others
	}

	st, err := results.PowerCutsIn(f.out)
	if err != nil {
		return err
	}
	r, err := report.New(st)
	if err != nil {
		return err
	}
	// The loss of another system is a result.
	own := slices.DeleteFunc(slices.Clone(r.Run().Cells), func(c *results.CellRuns) bool { return !factor.IsRMQ(c.Cell.Driver) })
	return cmp.Or(r.Text(stdout), keptPromises(&results.Run{Cells: own}))
}

// beside gives p a directory of its own if --out has results already.
func (f *cutFlags) beside(p harness.Plan) harness.Plan {
	has := func(name string) bool { return results.Has(f.out, name) }
	if has(results.ManifestFile) || slices.ContainsFunc(results.OlderFiles, has) {
		p.OutDir = filepath.Join(f.out, results.RunsDir, runStamp())
	}
	return p
}
