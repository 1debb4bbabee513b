package main

import (
	"cmp"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// presetFlags are the flags of a command that is run --fault with other defaults. Each round is a trial.
type presetFlags struct {
	runFlags
	trials int
}

// borrow gives cmd the factors of run and some more of its flags. common come first in its help.
func (f *presetFlags) borrow(cmd *cobra.Command, stdout io.Writer, common, more string) {
	f.declare(pflag.NewFlagSet("run", pflag.ContinueOnError))
	f.draft.Tool = "rmqbench " + cmd.Name()
	cmd.Flags().SortFlags = false
	for _, x := range factor.Table {
		if x.Name != results.FactorFault {
			cmd.Flags().AddFlag(f.all.Lookup(x.Flag()))
		}
	}
	for name := range strings.FieldsSeq("set segment seed duration timeout also out label dry-run " + more) {
		cmd.Flags().AddFlag(f.all.Lookup(name))
	}
	// These still parse, so that the error can give the reason.
	for name := range strings.FieldsSeq("objective retain tier backlog drop-cache masters path target cluster " + factor.Disposable) {
		f.all.Lookup(factor.Named(name).Flag()).Hidden = true
	}
	f.redefine("out", "", "`directory` for the results (default results/"+cmd.Name()+"-TIME)")
	f.redefine("segment", "64MiB", "`size` of a log segment")
	groupHelp(cmd, strings.Fields(common), stdout)
}

// redefine gives a flag of run another default and, unless it is empty, another help.
func (f *presetFlags) redefine(name, value, help string) {
	f.preset(name, value)
	fl := f.all.Lookup(name)
	fl.DefValue = value
	fl.Usage = cmp.Or(help, fl.Usage)
}

// forTrials sets what all presets share: every trial starts new servers with their default settings.
func (f *presetFlags) forTrials(faults string) error {
	if f.trials < 1 {
		return usage("--trials=%d is out of range: use 1 or more", f.trials)
	}
	if f.given(results.FactorObjective) {
		return usage("--objective has no column in this table: use rmqbench run --fault=%s", faults)
	}
	f.preset(results.FactorFault, faults)
	for _, name := range []string{"linger", "search", "server-warmup", "settle"} {
		f.preset(name, "0s")
	}
	f.noProbe = true
	if !f.given("rate") {
		f.preset("max-bytes", "0") // the default rate bounds the log
	}
	f.give("reps", strconv.Itoa(f.trials))
	f.out = cmp.Or(f.out, filepath.Join("results", strings.TrimPrefix(f.draft.Tool, "rmqbench ")+"-"+runStamp()))
	return nil
}
