package main

import (
	"io"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/factor"
	"rmq/internal/lab/drive"
	"rmq/internal/shape"
	"rmq/results"
)

// durabilityChart is the file in the directory of a run.
const durabilityChart = "durability.svg"

func newDurabilityCmd(stdout, stderr io.Writer) *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "durability [flags of run]",
		Short: "Chart throughput against message loss and outage for each mode",
		Long: "Measure throughput and latency of each flush and replication mode, " +
			"with its message loss and outage after a power cut and after a leader is killed.\n\n" +
			"This is run with --flush=async,sync --repl=none,async,sync,raft --fault=none,kill,powercut --reps=2 --duration=2s, " +
			"and takes all its flags: see 'rmqbench run --help'. " +
			"The chart is in report.html and " + durabilityChart + ". Power cuts need root and /dev/fuse, and are left out otherwise.",
		Example: `  rmqbench durability
  rmqbench durability --reps=6 --duration=10s
  rmqbench durability --repl=sync --write=mmap,direct`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.forDurability(drive.Missing())
			return runBench(cmd.Context(), &f, stdout, stderr)
		},
		DisableFlagsInUseLine: true,
	}
	f.declare(cmd.Flags())
	cmd.Flags().VisitAll(func(fl *pflag.Flag) { fl.Hidden = true }) // their help has the defaults of run
	return cmd
}

// forDurability sets the flags that the user has left out. noDrive is the reason why the power cannot be cut, or "".
func (f *runFlags) forDurability(noDrive string) {
	f.give("driver", factor.Wire)
	f.give("flush", "async,sync")
	f.give("repl", "none,async,sync,raft")
	if noDrive != "" && !f.all.Changed("fault") {
		f.give("fault", "none,kill")
		f.notes = append(f.notes, "power cuts are not measured: "+noDrive)
	}
	f.give("fault", "none,kill,powercut")
	if f.quick {
		f.give("topics", "1")
	} else if !f.all.Changed("budget") && !f.given(factor.Replay) {
		f.give("reps", "2")
	}

	// Two seconds span several of rmq's periodic flushes, unless a key changes them. Other systems leave that to the kernel.
	long := func(c results.Cell) bool {
		return !factor.IsRMQ(c.Driver) || shape.IsCompound(c.Rate) || needsLongRounds(c.WithoutFault())
	}
	cells, _ := f.allCells() // the plan reports the error
	if f.workload == "" && len(f.set) == 0 && !slices.ContainsFunc(cells, long) {
		_, warmup := shortRound(cells)
		f.preset("duration", "2s")
		f.preset("warmup", warmup.String())
		f.preset("settle", "200ms")
	}
	f.preset("segment", "64MiB")
	f.preset("probe-budget", "6s")
}
