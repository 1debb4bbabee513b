package main

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/drive"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
)

const (
	durabilityChart = "durability.svg" // the file in the directory of a run
	durabilityModes = "none,async,sync,sync-failover,raft"
)

func newDurabilityCmd(stdout, stderr io.Writer) *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "durability [flags of run]",
		Short: "Chart throughput against message loss and outage for each mode",
		Long: "Measure throughput and latency of each flush and replication mode, " +
			"with its message loss and outage after a power cut and after the loss of the leader's machine.\n\n" +
			"This is run with --flush=async,sync --repl=" + durabilityModes + " --fault=none,powercut,machine " +
			"--reps=4 --duration=1s, and takes all its flags: see 'rmqbench run --help'. " +
			"The chart is in report.html and " + durabilityChart + ". Power cuts need root and /dev/fuse, and are left out otherwise. " +
			"A lost machine needs Linux; elsewhere the leader is killed.",
		Example: `  rmqbench durability
  rmqbench durability --reps=6 --duration=10s
  rmqbench durability --repl=sync --write=mmap,direct`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.forDurability(drive.Missing(), cluster.MachineMissing())
			return runBench(cmd.Context(), &f, stdout, stderr)
		},
		DisableFlagsInUseLine: true,
	}
	f.declare(cmd.Flags())
	cmd.Flags().VisitAll(func(fl *pflag.Flag) { fl.Hidden = true }) // their help has the defaults of run
	return cmd
}

// forDurability sets the flags that the user has left out. noDrive and noMachine are the reasons why the power cannot be
// cut and a machine cannot be lost, or "".
func (f *runFlags) forDurability(noDrive, noMachine string) {
	f.give("driver", factor.Wire)
	f.give("flush", "async,sync")
	f.give("repl", durabilityModes)
	if !f.all.Changed("fault") {
		f.giveFaults(noDrive, noMachine)
	}
	if f.quick {
		f.give("topics", "1")
	} else if !f.all.Changed("budget") && !f.all.Changed("max-rounds") && !f.given(factor.Replay) {
		f.give("reps", "4")
		f.chartOnly = true
	}

	// A short round spans two of rmq's periodic flushes, unless a key changes them. Other systems leave that to the kernel.
	long := func(c results.Cell) bool {
		return !factor.IsRMQ(c.Driver) || shape.IsCompound(c.Rate) || needsLongRounds(c.WithoutFault())
	}
	cells, _ := f.allCells() // the plan reports the error
	if f.workload == "" && len(f.set) == 0 && !slices.ContainsFunc(cells, long) {
		duration, warmup := shortRound(cells)
		f.preset("duration", duration.String())
		f.preset("warmup", warmup.String())
		f.preset("settle", "200ms")
	}
	f.preset("segment", "64MiB")
	f.preset("probe-budget", "6s")
}

// giveFaults chooses the faults that this host allows, and notes the others.
func (f *runFlags) giveFaults(noDrive, noMachine string) {
	faults := []string{"none"}
	if noDrive == "" {
		faults = append(faults, results.FaultPowerCut)
	} else {
		f.notes = append(f.notes, "power cuts are not measured: "+noDrive)
	}
	if noMachine == "" {
		faults = append(faults, results.FaultMachine)
	} else {
		faults = append(faults, results.FaultKill)
		f.notes = append(f.notes, "the leader is only killed: "+noMachine)
	}
	f.give("fault", strings.Join(faults, ","))
}
