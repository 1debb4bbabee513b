package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmq/cmd/rmqbench/internal/resultdir"
	"rmq/internal/base/version"
	"rmq/internal/bench/failover"
	"rmq/internal/bench/harness"
	"rmq/internal/bench/probe"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// failoverFlags are the flags of failover.
type failoverFlags struct {
	trialFlags
	shared      failover.Options // has the flags that all cells take as they are
	events      string
	noConsumers bool
	page        string
	overview    string
	systems     bool // --driver names some
}

// takenWithoutDriver reports whether the clients and clusters of package failover implement a factor.
func takenWithoutDriver(x *factor.Factor) bool {
	names := []string{"driver", "repl", "topics", "queues", "size", "rate", "dir", "target", factor.Cluster, factor.Disposable}
	return x.Key != "" || slices.Contains(names, x.Name)
}

// eventTime parses the times of a trial, which are measured in bins.
var eventTime = atLeast(results.FailoverBin, "is too short: use 10ms or more")

func newFailoverCmd(stdout, stderr io.Writer) *cobra.Command {
	var f failoverFlags
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Measure failover time and message loss when a node fails",
		Long: `Measure failover time and message loss when a node fails.

Starts rmq brokers under several kinds of clients, and injects faults at the leader in random order. ` +
			`Reports the time to the next acknowledgement and the unavailable window. Every message is read back.

With --driver it is rmqbench run --fault=kill on any system: each trial kills the leader of a new cluster, ` +
			`by default with one queue and 100 msg/s.`,
		Example: `  rmqbench failover --repl=raft --trials=100 --rate=50%
  rmqbench failover --repl=raft --flush=sync --events=kill,stop --rate=2000
  rmqbench failover --flush=sync --events=mtu,slow-leader-disk,slow-all-disks --trials=5 --rate=1000
  rmqbench failover --driver=rmq,kafka,nats --trials=5`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.systems = f.text("driver") != ""
			if err := f.checkPages(); err != nil {
				return err
			}
			if !f.systems {
				return runFailovers(cmd.Context(), &f, stdout, stderr)
			}
			// The default is too short for DLedger, whose groups begin to vote after 6 s.
			f.preset("timeout", "1m")
			return peersFailover(cmd.Context(), &f, stdout, stderr)
		},
	}

	f.borrow(cmd, stdout, "repl flush events trials rate write set driver dir out", "timeout keep credentials tls tls-config-file")
	f.redefine("driver", "", "`systems` whose leader is killed, instead of --events; see Drivers")
	f.redefine("repl", "raft", "replication `modes`: none (the broker restarts), async, sync (the slave is promoted), raft, sync-failover")
	f.redefine("rate", "50%", "offered `loads`: a share of the highest throughput, or msg/s")
	f.redefine("timeout", "10s", "`time` limit for a send (default 10s); with --driver, for the failover (default 1m)")
	f.redefine("topics", "256", "")
	f.redefine("queues", "4", "")
	f.redefine("segment", "1GiB", "`size` of a log segment")
	f.redefine("target", "own", "name `server` of a running cluster on this machine, with one broker name; --repl and --flush describe it")

	fl := cmd.Flags()
	o := &f.shared
	for _, x := range factor.Table {
		if flag := fl.Lookup(x.Flag()); flag != nil && !takenWithoutDriver(x) {
			flag.Usage = "with --driver: " + flag.Usage
		}
	}
	fl.BoolVar(&f.noConsumers, "no-consumers", false, "run without the consumers that read all queues")
	endGroup(fl, factor.Consumers)
	fl.StringVar(&o.JavaClient, "java-client", "", "`command` of an unmodified Java producer to add; the name server is appended")
	endGroup(fl, factor.Producers)

	fl.StringVar(&f.events, "events", "",
		"`faults` to inject: "+strings.Join(results.FailoverEvents(), ", ")+" (default all but the last three, which degrade the leader)")
	fl.IntVar(&f.trials, "trials", 100, "`number` of trials of kill")
	fl.IntVar(&o.Others, "other-trials", -1, "`number` of trials of every other event (default 30, or --trials if that is fewer)")
	fl.Var(typed(&o.Log, orWord(factor.Size, "", 0), "2GiB"), "log", "`size` of the log before the first trial")
	fl.Var(typed(&o.MaxLog, orWord(factor.Size, "", 0), ""), "max-log",
		"`size` of log at which a cluster is audited and replaced (default 8GiB, or four times --log)")
	fl.Var(typed(&o.After, eventTime, "3s"), "after", "minimum `time` of load after an event")
	fl.Var(typed(&o.Freeze, eventTime, "5s"), "freeze", "`duration` of a freeze")
	fl.Var(typed(&o.Sick, eventTime, failover.DefaultSick.String()), "sick", "`duration` of the faults that degrade the leader")
	fl.Var(typed(&o.Delay, eventTime, "50ms"), "delay", "one-way `delay` of a slow replica")
	fl.StringVar(&o.FaultsDir, "faults-dir", "",
		"`directory` of builds with fault injection, for partition, slow and a degraded leader (default faults beside this program)")
	endGroup(fl, groupMethod)

	fl.StringVar(&f.page, "page", "",
		"Markdown `file` whose generated section \"failover-loaded\" gets the result; with --driver its section \"failover\", "+
			"and with only the events of a degraded leader \"failover-sick\"")
	fl.StringVar(&f.overview, "overview", "", overviewUsage)
	endGroup(fl, groupOutput)
	return cmd
}

// options returns those of one cell, and fills in the defaults that depend on other flags.
func (f *failoverFlags) options(c results.Cell) (failover.Options, error) {
	o := f.shared
	o.Trials = f.trials
	o.Flush = c.Flush
	o.Repl = c.Repl
	o.Write = c.Write
	o.Extra = c.Extra
	o.Topics = c.Topics
	o.Queues = c.Queues
	o.Size = c.SizeBytes
	o.RateAs = c.Rate
	o.Tail = !f.noConsumers
	o.Seed = f.draft.Base.Seed
	o.Driver = f.wire
	o.Target = c.Extra["target"]
	o.Cluster = c.Extra[factor.Cluster]
	o.Disposable = c.Extra[factor.Disposable] != ""
	o.OutDir = f.out
	o.DataDir = cmp.Or(c.Extra[results.FactorDir], f.dirs()[0])
	o.Keep = f.draft.Keep
	o.Label = f.draft.Label
	o.Version = version.String()
	o.Command = commandLine()
	o.Events = failover.DefaultEvents()

	if o.Others == -1 {
		o.Others = min(30, o.Trials)
	}
	if self, err := os.Executable(); err == nil && o.FaultsDir == "" {
		o.FaultsDir = filepath.Join(filepath.Dir(self), "faults")
	}

	var err error
	if f.events != "" {
		if o.Events, err = list("events", f.events); err != nil {
			return o, err
		}
	}
	if o.Rate, err = harness.ParseRate(c.Rate); err != nil {
		return o, usage("%v", err)
	}

	o.MaxLog = cmp.Or(o.MaxLog, max(8<<30, 4*o.Log))
	segment := cmp.Or(factor.Keys(c.Extra)[factor.SegmentKey], f.text("segment"))
	if o.SegmentBytes, err = factor.Size(segment); err != nil {
		return o, usage("--segment=%s %v", segment, err)
	}
	if o.Timeout, err = eventTime(f.text("timeout")); err != nil {
		return o, usage("--timeout=%s %v", f.text("timeout"), err)
	}
	return o, nil
}

// settings returns the checked options of each cell. Several cells get a directory each.
func (f *failoverFlags) settings() (all []failover.Options, err error) {
	for _, x := range factor.Table {
		if f.given(x.Name) && !takenWithoutDriver(x) {
			return nil, usage("--%s does not work with --events and their clients: add --driver=ours", x.Flag())
		}
	}
	if f.wire, err = f.driver(); err != nil {
		return nil, err
	}
	f.out = cmp.Or(f.out, filepath.Join("results", "failover-"+runStamp()))
	f.preset("driver", factor.Wire)
	f.preset("target", "own") // it may be empty
	cells, err := f.cells()
	if err != nil {
		return nil, err
	}
	if len(cells) > 1 && f.page != "" {
		return nil, usage("--page takes one setting, and the flags make %d: give each flag one value", len(cells))
	}
	for _, c := range cells {
		if c.Sizes != "" {
			return nil, usage("a mix in --size does not work with --events and their clients: add --driver=ours")
		}
		o, err := f.options(c)
		if err != nil {
			return nil, err
		}
		if len(cells) > 1 {
			o.OutDir = resultdir.RowDir(f.out, c)
		}
		if err := cmp.Or(localPath("dir", o.DataDir), localPath("out", f.out), o.Check()); err != nil {
			return nil, err
		}
		all = append(all, o)
	}
	return all, nil
}

// runFailovers is the command failover without --driver: it measures brokers of ours.
func runFailovers(ctx context.Context, f *failoverFlags, stdout, stderr io.Writer) error {
	all, err := f.settings()
	for _, o := range all {
		// The latest error comes first, so that an interruption decides the exit code.
		err = errors.Join(runFailover(ctx, f, o, stdout, stderr), err)
		if ctx.Err() != nil {
			break
		}
	}
	return err
}

// runFailover measures and reports one setting.
func runFailover(ctx context.Context, f *failoverFlags, o failover.Options, stdout, stderr io.Writer) error {
	if o.Target != "" {
		t := &target{addr: o.Target, chosen: o.Cluster, disposable: o.Disposable}
		if err := t.find(ctx, o.Driver); err != nil {
			return err
		}
		if err := t.fits(float64(o.Log), "--log"); err != nil {
			return err
		}
		t.tell(stderr)
		o.Cluster = t.found.Name // while its only node is down, another cluster must not take its place
	}
	if err := os.MkdirAll(o.OutDir, 0o755); err != nil {
		return usage("--out: %v: choose a directory that can be written", err)
	}

	env := probe.CollectEnv(ctx, o.OutDir)
	env.Target = results.Target{Name: "rmq", Version: o.Version}
	if o.Target != "" {
		env.Target = results.Target{Name: o.Target}
	}
	o.Env = &env
	began := time.Now()
	o.Progress = func(line string) {
		fmt.Fprintf(stderr, "%6s %s\n", time.Since(began).Round(time.Second), line)
	}

	run, err := failover.Run(ctx, o)
	// With an error and a run, the run was cut short: report what was measured.
	if run == nil {
		return err
	}
	r := report.NewFailover(run, &env)
	if rerr := cmp.Or(r.Text(stdout), writePage(stderr, o.OutDir, r.HTML)); rerr != nil {
		return errors.Join(err, rerr)
	}

	switch {
	case ctx.Err() != nil:
		return &exitError{exitInterrupted, onlyOthers(err)}
	case err != nil:
		return fmt.Errorf("%w (what was measured is in %s, marked incomplete)", err, o.OutDir)
	}
	if n := run.Broken(); n > 0 {
		text := "audit: " + strconv.FormatInt(n, 10) +
			" messages were lost, corrupt or read and then gone against the guarantee of the replication mode"
		err = &exitError{exitFailed, errors.New(text)}
	}
	if f.section() == sickFailoverSection {
		return errors.Join(err, f.publish(ctx, stderr, r.SickHeadlined()))
	}
	return errors.Join(err, f.publish(ctx, stderr, r.Headlined()))
}
