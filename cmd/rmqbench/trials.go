package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/cmd/rmqbench/internal/resultdir"
	"rmq/internal/base/host"
	"rmq/internal/bench/driver/rocketmq"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// trialFlags are the flags of a command that wraps run --fault. Each row of its table is a run, and each round a trial.
type trialFlags struct {
	runFlags
	trials int
}

// borrow gives cmd the factors of run and some more of its flags. common come first in its help.
func (f *trialFlags) borrow(cmd *cobra.Command, stdout io.Writer, common, more string) {
	f.declare(pflag.NewFlagSet("run", pflag.ContinueOnError))
	cmd.Flags().SortFlags = false
	for _, x := range factor.Table {
		if x.Name != results.FactorFault {
			cmd.Flags().AddFlag(f.all.Lookup(x.Flag()))
		}
	}
	for name := range strings.FieldsSeq("set segment seed out label " + more) {
		cmd.Flags().AddFlag(f.all.Lookup(name))
	}
	f.hide("objective retain tier backlog drop-cache masters path")
	f.redefine("out", "", "`directory` for the results (default results/"+cmd.Name()+"-TIME)")
	groupHelp(cmd, strings.Fields(common), stdout)
}

// hide takes flags that the command rejects out of its help. They still parse, so that the error can give the reason.
func (f *trialFlags) hide(names string) {
	for name := range strings.FieldsSeq(names) {
		f.all.Lookup(name).Hidden = true
	}
}

// redefine gives a flag of run another default and, unless it is empty, another help.
func (f *trialFlags) redefine(name, value, help string) {
	f.preset(name, value)
	fl := f.all.Lookup(name)
	fl.DefValue = value
	fl.Usage = cmp.Or(help, fl.Usage)
}

// planTrials returns the plan of all rows. Every trial starts new servers with their default settings.
func (f *trialFlags) planTrials(ctx context.Context, fault string) (p harness.Plan, _ error) {
	if f.trials < 1 {
		return p, usage("--trials=%d is out of range: use 1 or more", f.trials)
	}
	if f.given(results.FactorObjective) {
		return p, usage("--objective has no column in this table: use rmqbench run --fault=%s", fault)
	}
	f.preset(results.FactorFault, fault)
	f.preset("linger", "0s")
	f.preset("search", "0s")
	f.preset("server-warmup", "0s")
	f.preset("settle", "0s")
	f.noProbe = true
	if !f.given("rate") {
		f.preset("max-bytes", "0") // the default rate bounds the log
	}
	f.give("reps", strconv.Itoa(f.trials))
	p, err := f.prepare(ctx)
	p.Resume = true // --out may hold a benchmark of the same settings
	for i := range p.Cells {
		c := &p.Cells[i]
		c.SizeBytes = max(c.SizeBytes, ledger.HeaderBytes)
		if c.Fault() != fault {
			return p, usage("--also with --fault: this command injects one kind, use rmqbench run")
		}
	}
	return p, err
}

// describeTarget returns the system of a cell, with the settings that decide what it loses.
func (f *trialFlags) describeTarget(c results.Cell) results.Target {
	if i := slices.Index(peerNames(), c.Driver); i >= 0 {
		return peers[i].Describe(filepath.Join(f.wire.PeersDir, c.Driver), c)
	}
	if !factor.IsRMQ(c.Driver) {
		return results.Target{Name: c.Driver}
	}
	t := rocketmq.Ours{}.Describe("", c)
	maps.Copy(t.Config, factor.Keys(c.Extra))
	return t
}

// measureTrial adds round n, from 0, to the run of a row, and returns its result.
func measureTrial(ctx context.Context, p harness.Plan, c results.Cell, n int) (*results.Result, error) {
	p.Cells = []results.Cell{c}
	p.Reps = n + 1
	p.OutDir = resultdir.RowDir(p.OutDir, c)
	if n == 0 && resultdir.Has(p.OutDir, results.ManifestFile) {
		// The row is measured again.
		if err := host.RemoveAll(p.OutDir); err != nil {
			return nil, err
		}
	}
	st, err := harness.Run(ctx, p)
	if err != nil {
		return nil, err
	}
	run, err := st.Load()
	if err != nil {
		return nil, err
	}
	if absent := run.Manifest.Absent; len(absent) > 0 {
		return nil, errors.New(absent[0].Why)
	}

	// A share in --rate makes two loads, and each ends with the fault. The row has the one that misses more.
	var worst *results.Result
	for _, r := range run.Cells[0].Reps[n].Parts() {
		if r.Fault == nil {
			return nil, errors.New("the load ended before the fault: see rmqbench report " + p.OutDir)
		}
		if worst == nil || r.Fault.Lost+r.Fault.Unread >= worst.Fault.Lost+worst.Fault.Unread {
			worst = r
		}
	}
	return worst, nil
}

// checkTrials rejects bad input, and returns the reason for each cell that its driver cannot measure, by id.
func checkTrials(p harness.Plan) (absent map[string]string, _ error) {
	if err := p.Check(); err != nil && len(p.Cells) > 0 {
		return nil, err
	}
	absent = map[string]string{}
	for _, a := range p.Absent {
		w := p.Base
		w.Cell = a.Cell
		if err := w.Validate(); err != nil {
			return nil, &exitError{exitUsage, err}
		}
		absent[a.Cell.ID()] = a.Why
	}
	return absent, nil
}

func roundedSeconds(s float64) time.Duration {
	return time.Duration(s * float64(time.Second)).Round(time.Millisecond)
}
