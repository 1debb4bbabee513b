package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmq/bench"
	"rmq/bench/failover"
	"rmq/bench/probe"
	"rmq/internal/factor"
	"rmq/internal/version"
	"rmq/results"
	"rmq/results/report"
)

// failoverFlags are the flags of failover, as typed.
type failoverFlags struct {
	repl    string
	flush   string
	events  string
	rate    string
	size    string
	log     string
	maxLog  string
	segment string

	after   string
	freeze  string
	sick    string
	delay   string
	timeout string

	trials      int
	others      int // --other-trials
	topics      int
	queues      int
	seed        int64
	noConsumers bool
	keep        bool
	disposable  bool

	faultsDir  string
	javaClient string
	target     string
	cluster    string
	out        string
	dir        string
	label      string
	driver     string
	page       string
	overview   string
	access
}

func newFailoverCmd(stdout, stderr io.Writer) *cobra.Command {
	var f failoverFlags
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Measure failover time and message loss when a node fails",
		Long: `Measure failover time and message loss when a node fails.

Starts rmq brokers, writes a log, puts clients of several kinds and consumers on it, and injects events at the
node that leads, in random order. Tells the time to the next acknowledgement, the unavailable window by due time and
what became of every message; at the end all of it is read back.`,
		Example: `  rmqbench failover --repl=raft --trials=100 --rate=50%
  rmqbench failover --repl=raft --flush=sync --events=kill,stop --rate=2000
  rmqbench failover --flush=sync --events=mtu,slow-leader-disk,slow-all-disks --trials=5 --rate=1000`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.checkPages(); err != nil {
				return err
			}
			if f.cluster != "" && (f.target == "" || f.driver != "") {
				return usage("--cluster needs a running cluster: use --target=HOST:9876 without --driver, or leave the flag out")
			}
			if f.driver != "" {
				if f.wantsTLS() {
					return usage("--tls with --driver=%s: its connections are plain", f.driver)
				}
				if !cmd.Flags().Changed("timeout") {
					// The default is too short for DLedger, whose groups begin to vote after 6 s.
					f.timeout = "1m"
				}
				return peersFailover(cmd.Context(), &f, stdout, stderr)
			}
			return runFailover(cmd.Context(), &f, stdout, stderr)
		},
	}

	fl := cmd.Flags()
	fl.SortFlags = false
	fl.StringVar(&f.repl, "repl", "raft",
		"replication: none (the broker is started again), async, sync (the slave is promoted), raft, sync-failover")
	fl.StringVar(&f.flush, "flush", "async", "when a message is acknowledged: async (page cache), sync (disk)")
	fl.StringVar(&f.events, "events", "",
		"some of "+strings.Join(results.FailoverEvents(), ", ")+" (default all but the last three, the faults of a sick leader)")
	fl.IntVar(&f.trials, "trials", 100, "trials of kill")
	fl.IntVar(&f.others, "other-trials", -1, "trials of every other event (default 30, or --trials if that is fewer)")
	fl.StringVar(&f.rate, "rate", "50%", "load: a share of the most that the cluster takes, or messages per second")
	fl.IntVar(&f.topics, "topics", 256, "number of topics")
	fl.IntVar(&f.queues, "queues", 4, "queues per topic")
	fl.StringVar(&f.size, "size", "1KiB", "message body")
	fl.StringVar(&f.log, "log", "2GiB", "log written before the first trial")
	fl.StringVar(&f.maxLog, "max-log", "",
		"log at which the cluster is audited and replaced by a new one (default 8GiB, or four times --log)")
	fl.StringVar(&f.segment, "segment", "1GiB", "size of the brokers' log segments")
	fl.StringVar(&f.after, "after", "3s", "how long is looked after an event, at least")
	fl.StringVar(&f.freeze, "freeze", "5s", "length of a freeze")
	fl.StringVar(&f.sick, "sick", failover.DefaultSick.String(), "length of the faults of a sick leader")
	fl.StringVar(&f.delay, "delay", "50ms", "delay of a slow replica, each way")
	fl.StringVar(&f.timeout, "timeout", "10s",
		"after which a message that is not acknowledged has failed; with --driver 1m, after which a cluster has")
	fl.BoolVar(&f.noConsumers, "no-consumers", false, "no consumers that follow all queues")
	fl.StringVar(&f.faultsDir, "faults-dir", "",
		"programs with fault injection, for partition, slow and a sick leader (default bin/faults beside this program)")
	fl.StringVar(&f.target, "target", "",
		"NameServer of a cluster that runs on this machine already, with one broker name, "+
			"instead of brokers started here; --repl and --flush say what it is")
	fl.StringVar(&f.cluster, "cluster", "", "`name` of the cluster, if the name server of --target has several")
	fl.BoolVar(&f.disposable, "disposable-target", false, factor.Named(factor.Disposable).Help)
	fl.StringVar(&f.driver, "driver", "",
		"several systems instead, in clusters of three nodes: "+
			"some of kafka, nats, rabbitmq, rocketmq (its controller mode), rocketmq-dledger, ours. "+
			"The leader is killed, once in each of --trials new clusters; --flush, --size, --timeout and --out apply")
	fl.StringVar(&f.page, "page", "",
		"Markdown `file` whose generated section \"failover-loaded\" gets the result; with --driver its section \"failover\", "+
			"and with only the events of a sick leader \"failover-sick\"")
	fl.StringVar(&f.overview, "overview", "", overviewUsage)
	f.addTo(fl)
	fl.StringVar(&f.javaClient, "java-client", "",
		"command of an unmodified Java client, words separated by blanks; "+
			"the NameServer is appended (default: that client is skipped)")
	fl.Int64Var(&f.seed, "seed", 1, "of the order of events and of bodies")
	fl.StringVar(&f.out, "out", "", "directory of the run (default results/failover-<time>)")
	fl.StringVar(&f.dir, "dir", "", "directory for the stores, on the disk to measure (default <out>/data)")
	fl.BoolVar(&f.keep, "keep", false, "leave the stores and logs")
	fl.StringVar(&f.label, "label", "", "name of the run in reports")
	return cmd
}

// options parses the flags and fills in the defaults that depend on other flags.
func (f *failoverFlags) options() (failover.Options, error) {
	o := failover.Options{
		Trials:     f.trials,
		Others:     f.others,
		Flush:      f.flush,
		Repl:       f.repl,
		Topics:     f.topics,
		Queues:     f.queues,
		RateAs:     f.rate,
		Tail:       !f.noConsumers,
		Seed:       f.seed,
		FaultsDir:  f.faultsDir,
		JavaClient: f.javaClient,
		Target:     f.target,
		Cluster:    f.cluster,
		Disposable: f.disposable,
		OutDir:     f.out,
		DataDir:    f.dir,
		Keep:       f.keep,
		Label:      f.label,
		Version:    version.String(),
		Command:    commandLine(),
		Events:     failover.DefaultEvents(),
	}
	if o.Others == -1 {
		o.Others = min(30, o.Trials)
	}
	if o.OutDir == "" {
		o.OutDir = filepath.Join("results", "failover-"+runStamp())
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
	if o.Rate, err = bench.ParseRate(f.rate); err != nil {
		return o, usage("%v", err)
	}

	var size int64
	for _, x := range []struct {
		name, text string
		to         *int64
	}{
		{"size", f.size, &size},
		{"log", f.log, &o.Log},
		{"max-log", f.maxLog, &o.MaxLog},
		{"segment", f.segment, &o.SegmentBytes},
	} {
		// --max-log is empty by default, because it depends on --log.
		if x.text == "" {
			continue
		}
		if *x.to, err = parseSize(x.name, x.text); err != nil {
			return o, err
		}
	}
	o.Size = int(size)
	if o.MaxLog == 0 {
		o.MaxLog = max(8<<30, 4*o.Log)
	}

	for _, x := range []struct {
		name, text string
		to         *time.Duration
	}{
		{"after", f.after, &o.After},
		{"freeze", f.freeze, &o.Freeze},
		{"sick", f.sick, &o.Sick},
		{"delay", f.delay, &o.Delay},
		{"timeout", f.timeout, &o.Timeout},
	} {
		if *x.to, err = parseDuration(x.name, x.text); err != nil {
			return o, err
		}
		if *x.to < 10*time.Millisecond {
			return o, usage("--%s=%s is too short: use 10ms or more", x.name, x.text)
		}
	}
	return o, nil
}

// runFailover is the command failover without --driver: it measures brokers of ours.
func runFailover(ctx context.Context, f *failoverFlags, stdout, stderr io.Writer) error {
	o, err := f.options()
	if err != nil {
		return err
	}
	if o.Driver, err = f.access.driver(); err != nil {
		return err
	}
	if err := errors.Join(localPath("dir", f.dir), localPath("out", f.out)); err != nil {
		return err
	}
	if err := o.Check(); err != nil {
		return err
	}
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
	if rerr := r.Text(stdout); rerr != nil {
		return errors.Join(err, rerr)
	}
	var page bytes.Buffer
	if rerr := r.HTML(&page); rerr != nil {
		return errors.Join(err, rerr)
	}
	name := filepath.Join(o.OutDir, "report.html")
	if rerr := results.WriteFileAtomic(name, page.Bytes()); rerr != nil {
		return errors.Join(err, rerr)
	}
	fmt.Fprintln(stderr, "rmqbench: report in", name)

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
