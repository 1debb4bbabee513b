package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"rmq/cmd/rmqbench/internal/outage"
	"rmq/internal/base/host"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/measure/texttable"
)

// nearlyIdle has the defaults of failover --driver.
var nearlyIdle = map[string]string{
	"topics":    "1",
	"queues":    "1",
	"producers": "1",
	"rate":      "100",
	"segment":   "64MiB",
	"warmup":    "1s",
	"duration":  "2s",
}

// peersFailover measures, for several systems, how long clients get no acknowledgement when the leader is killed.
func peersFailover(ctx context.Context, f *failoverFlags, stdout, stderr io.Writer) error {
	if f.draft.Keep && f.text(results.FactorDir) == "" {
		return usage("--keep needs --dir, where the files of the servers stay")
	}
	for name, value := range nearlyIdle {
		f.preset(name, value)
	}
	p, err := f.planTrials(ctx, results.FaultKill)
	if err != nil {
		return err
	}
	if f.out == "" {
		p.OutDir = os.TempDir()
	}
	// A system that cannot be measured gets a remark instead of figures. That is bad input only if none is left.
	absent, err := checkTrials(p)
	if err != nil {
		return err
	}
	if len(absent) == len(p.Cells) {
		return usage("%s", absent[p.Cells[0].ID()])
	}
	if err := aloneOnLoopback(p.Cells); err != nil {
		return err
	}
	printNotes(stderr, f.notes)
	if f.out == "" {
		if p.OutDir, err = os.MkdirTemp("", "rmqbench-failover-"); err != nil {
			return err
		}
		defer func() {
			_ = host.RemoveAll(p.OutDir) // only the table is wanted
		}()
	}

	run := outage.Run{Started: time.Now(), Version: p.Version, Command: p.Command}
	var failed error
	for _, c := range p.Cells {
		s := outage.System{Driver: c.Driver, Cell: c, Target: f.describeTarget(c), Absent: absent[c.ID()]}
		// Go on after an error, so that the other systems still get their rows.
		failed = errors.Join(failed, killLeaders(ctx, p, &s, stderr))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.As(failed, new(*harness.UsageError)) {
			return failed
		}
		run.Systems = append(run.Systems, s)
	}

	result := run.Headlined()
	_, err = io.WriteString(stdout, texttable.Bare(result.Rows))
	for _, r := range result.Remarks {
		fmt.Fprintln(stdout, r)
	}
	if err == nil {
		err = run.Write(p.OutDir)
	}
	if err == nil {
		err = f.publish(ctx, stderr, result)
	}
	return errors.Join(err, failed)
}

// killLeaders adds the trials of a system, up to the first that fails.
func killLeaders(ctx context.Context, p harness.Plan, s *outage.System, stderr io.Writer) error {
	for n := 0; n < p.Reps && s.Absent == ""; n++ {
		name := fmt.Sprintf("%s%s, trial %d", s.Driver, report.Distinction(s.Cell, p.Cells), n+1)
		r, err := measureTrial(ctx, p, s.Cell, n)
		if err == nil && (r.Fault.OutageS == nil || r.Fault.Why != "") {
			err = errors.New(r.Fault.Why)
		}
		if ctx.Err() != nil || errors.As(err, new(*harness.UsageError)) {
			return err
		}
		if err != nil {
			s.Absent = name + ": " + oneLine(err)
			fmt.Fprintln(stderr, s.Absent)
			return err
		}
		t := r.Fault
		fmt.Fprintf(stderr, "%s: next acknowledgement after %v, %d of %d lost\n", name, roundedSeconds(*t.OutageS), t.Lost, t.Acked)
		s.NextUS = append(s.NextUS, *t.OutageS*1e6)
		s.Acked += int(t.Acked)
		s.Lost += int(t.Lost)
	}
	return nil
}
