package main

import (
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/cmd/rmqbench/internal/hosts"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/factor"
)

// runFlags are the flags of run.
type runFlags struct {
	all *pflag.FlagSet // the factors have no fields; see text
	access
	wire wire.Driver // made from access and pause

	draft       harness.Plan // has the flags that a plan takes as they are
	budget      time.Duration
	probeBudget time.Duration
	diskBytes   int64
	keepFor     time.Duration

	hosts       string
	loadHosts   string
	hostTimeout time.Duration
	spread      hosts.Options // made from them

	out           string
	cpuProfile    string
	profileBroker bool
	grpcAddr      string
	against       string
	workload      string
	quick         bool
	dryRun        bool
	details       bool
	noProbe       bool
	pause         []int // --target-pids
	set           []string
	also          []string
	strict        []string

	brokers    []string  // the programs of --broker
	brokerKeys []string  // that all of them have
	targets    []*target // the result of --target and --cluster
	notes      []string  // for the manifest
	decides    bool      // the budget ends the rounds, not --reps

	chartOnly bool // the run is for the durability chart, and needs no curves

	otherClients bool // see wire.Driver
	javaClient   string
}

func newRunCmd(stdout, stderr io.Writer) *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Benchmark throughput and latency",
		Long: `Benchmark throughput and latency across flush modes, replication modes and topic counts.

A flag with a plural value takes a list. Each combination is a cell, with its throughput at full speed and its latency ` +
			`at a load that all share. Cells take short turns until each is better, worse or tied, or --budget is spent. ` +
			`Every message is read back.`,
		Example: `  rmqbench --flush=sync --repl=raft
  rmqbench --flush=async,sync --repl=none,async,sync,raft
  rmqbench --broker=old/mqbroker,bin/mqbroker
  rmqbench --set flushIntervalCommitLog=10,500
  rmqbench --repl=none,sync,raft --rate=5000 --objective=p99:20ms
  rmqbench --driver=rmq,kafka --load=streaming`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runBench(cmd.Context(), &f, stdout, stderr)
		},
	}
	f.declare(cmd.Flags())
	groupHelp(cmd, commonFlags, stdout)
	return cmd
}

// declareFactors adds the flags that make a matrix.
func declareFactors(fl *pflag.FlagSet) {
	for _, x := range factor.Table {
		if x.Switch != "" {
			fl.Bool(x.Flag(), false, x.Help)
		} else {
			fl.String(x.Flag(), x.Default, x.Help)
		}
		endGroup(fl, x.Group)
	}
}

// declare adds the flags to fl.
func (f *runFlags) declare(fl *pflag.FlagSet) {
	f.all = fl
	fl.SortFlags = false
	base := &f.draft.Base
	declareFactors(fl)

	fl.StringArrayVar(&f.set, "set", nil, "`KEY=VALUES` of any broker key; repeat the flag for more keys")
	fl.Var(typed(&base.SegmentBytes, factor.Size, "1GiB"), "segment", "`size` of a log segment (default 64MiB; with --reps 1GiB)")
	endGroup(fl, factor.Storage)

	fl.StringVar(&f.workload, "workload", "", "workload `file` of the OpenMessaging Benchmark; flags override it")
	fl.IntVar(&base.OpenWindow, "open-window", harness.DefaultOpenWindow, "maximum `number` of messages in flight at a fixed rate")
	fl.BoolVar(&base.EveryTopic, "every-topic", false, "send one message to every topic before the load")
	fl.IntVar(&base.Workers, "workers", 0, "`number` of goroutines that generate load (default half the cores)")
	endGroup(fl, factor.Producers)

	fl.Var(typed(&f.draft.Search, orWord(factor.Duration, "auto", 0), "auto"), "search",
		"`time` per try in a new search for a system's best settings; auto keeps those of earlier runs, 0s is off")
	fl.Var(typed(&f.draft.ServerWarmup, factor.Duration, "30s"), "server-warmup", "`time` of load that warms up a JVM")
	fl.IntSliceVar(&f.pause, "target-pids", nil, "`pids` of --target: count their usage, and freeze them for other cells")
	fl.StringVar(&f.grpcAddr, "grpc-endpoint", "", "`address` of the gRPC proxy of --target")
	f.addTo(fl)
	fl.StringVar(&f.hosts, "hosts", "", "`machines` for the brokers: ssh destinations, k8s:NAMESPACE/POD or local")
	fl.StringVar(&f.loadHosts, "load-hosts", "", "`machines` for producers and consumers (default local)")
	fl.Var(typed(&f.hostTimeout, atLeast(time.Second, "is out of range: use 1s or more"), "20s"), "host-timeout",
		"`time` after which a silent host counts as lost")
	endGroup(fl, factor.Systems)

	fl.Var(typed(&base.Duration, factor.Duration, "10s"), "duration", "`time` of each cell in a round (default 1s or 2s; with --reps 10s)")
	fl.Var(typed(&f.budget, atLeast(1, "measures nothing: use a time such as 1m"), "3m"), "budget",
		"`time` for adding rounds until every comparison is decided (default 3m; with other brokers 10m)")
	fl.IntVar(&f.draft.MaxRounds, "max-rounds", 0, "add rounds without a --budget, until every comparison is decided or has this `number`")
	fl.IntVar(&f.draft.Reps, "reps", 3, "a fixed `number` of rounds, without turns (default until decided)")
	fl.BoolVar(&f.quick, "quick", false, "a first result within 90 seconds: flush × replication in one round; with --driver, --repl or --topics, flush × topics")
	fl.StringArrayVar(&f.also, "also", nil,
		"add the cells that the command would have with these `flags`, such as '--repl=raft --size=100B'; repeatable")
	fl.Var(typed(&base.Warmup, factor.Duration, "2s"), "warmup", "`time` of load before a measurement (default 300ms or 2s; with --reps 2s)")
	fl.Var(typed(&base.Settle, factor.Duration, "1s"), "settle", "`time` for which the disk must be idle before that (default 200ms; with --reps 1s)")
	fl.IntVar(&f.draft.ScheduleReps, "schedule-reps", 0, "`number` of rounds for cells with a fixed rate, if fewer than --reps")
	fl.Var(typed(&base.MaxBytes, orWord(factor.Size, "auto", harness.AutoBytes), "auto"), "max-bytes",
		"`size` of log that ends a measurement early; 0 is unlimited")
	fl.BoolVar(&base.Kill, "kill", false, "kill the servers after the load, and measure their restart")
	fl.Var(typed(&base.Timeout, atLeast(1, "leaves no time to come back: use one such as 3m"), "3m"), "timeout",
		"`time` after a --fault within which a system must come back")
	fl.Var(typed(&f.diskBytes, factor.Size, "0"), "disk", "`size` of the drive of --fault=powercut; 0 fits it to the load")
	fl.Var(typed(&base.Patience, factor.Duration, "0s"), "patience", "`time` limit for creating topics and for a restart; 0s is unlimited")
	fl.Int64Var(&base.Seed, "seed", 1, "random `seed` of order, schedule, topics and bodies")
	fl.BoolVar(&f.noProbe, "no-probe", false, "do not measure the limits of the machine")
	fl.Var(typed(&f.probeBudget, atLeast(1, "measures nothing: use 25s, or --no-probe"), "25s"), "probe-budget",
		"`time` for measuring those limits (default 6s; with --reps 25s)")
	fl.StringVar(&f.against, "against", "", "another rmqbench `program` to compare with, in interleaved rounds")
	fl.BoolVar(&f.profileBroker, "profile-broker", false, "write CPU profiles of the brokers")
	endGroup(fl, groupMethod)

	fl.StringVar(&f.out, "out", "", "`directory` for the results (default results/TIME)")
	fl.BoolVar(&f.details, "details", false, detailsUsage)
	keepForFlag(fl, &f.keepFor)
	fl.BoolVar(&f.dryRun, "dry-run", false, "print cells, time and disk space, and measure nothing")
	fl.BoolVar(&f.draft.Resume, "resume", false, "resume the run in --out, or add rounds to it with a higher --budget or --reps")
	fl.StringVar(&f.draft.Label, "label", "", "`name` of the run in reports")
	fl.BoolVar(&f.draft.Keep, "keep", false, "keep the stores")
	fl.StringVar(&f.cpuProfile, "cpuprofile", "", "`file` for a CPU profile of rmqbench itself")
	strictFlag(fl, &f.strict, "exit with 3 if a measurement was disturbed")
	endGroup(fl, groupOutput)
}

// preset changes the default of a flag.
func (f *runFlags) preset(name, value string) {
	if fl := f.all.Lookup(name); !fl.Changed || fl.Value.String() == "" {
		if err := fl.Value.Set(value); err != nil {
			panic("BUG: preset " + name + ": " + err.Error())
		}
	}
}

// give is like preset, but the flag then counts as the user's: later presets leave it alone, and --against passes it on.
func (f *runFlags) give(name, value string) {
	f.preset(name, value)
	_ = f.all.Set(name, f.text(name)) // the flag has accepted this text
}

// quickly applies --quick: all modes of flush and replication, unless a flag chooses the target or the topics.
func (f *runFlags) quickly() {
	f.preset("flush", "async,sync")
	f.preset("topics", "1,256")
	f.preset("duration", "2s")
	f.preset("warmup", "500ms")
	f.preset("settle", "100ms")
	f.preset("reps", "1")
	f.preset("label", "smoke")
	f.preset("probe-budget", "6s")
	f.preset("segment", "256MiB")

	// The other program may be a release with another matrix, so both are given the topics.
	if f.against != "" {
		f.give("topics", f.text("topics"))
	}
	if !slices.ContainsFunc([]string{"driver", "repl", "topics", "target", "path", "hosts", "load-hosts", "workload"}, f.all.Changed) {
		// Twice the cells, and each measurement starts up to three brokers.
		f.preset("repl", "none,async,sync,raft")
		f.preset("topics", "1")
		f.preset("duration", "1800ms")
		f.preset("warmup", "300ms")
		f.preset("segment", "64MiB")
	}
}

// alwaysRecorded are the flags that released manifests have even at their default.
var alwaysRecorded = strings.Fields(`flush repl topics queues size producers window rate write arrival keys entropy driver
	target target-pids consumers batch header linger server-warmup duration warmup settle reps max-bytes seed open-window
	workers segment with-tags with-keys no-probe probe-budget`)

// effective returns the flags that define what is measured, with the values in force. --resume compares them.
func (f *runFlags) effective() map[string]string {
	m := map[string]string{}
	f.all.VisitAll(func(fl *pflag.Flag) {
		measures := groupOf(fl) != groupOutput && !slices.Contains([]string{"quick", "host-timeout"}, fl.Name)
		if v := fl.Value.String(); measures && (v != fl.DefValue || slices.Contains(alwaysRecorded, fl.Name)) {
			m[fl.Name] = v
		}
	})
	return m
}
