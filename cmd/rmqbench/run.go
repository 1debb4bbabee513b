package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmq/bench"
	"rmq/bench/driver/embedded"
	"rmq/bench/driver/grpc"
	"rmq/bench/driver/null"
	"rmq/bench/driver/wire"
	"rmq/bench/probe"
	"rmq/cmd/rmqbench/internal/hosts"
	"rmq/internal/version"
	"rmq/replication/modes"
	"rmq/results"
	"rmq/results/report"
)

// runFlags are the flags of run, as typed.
type runFlags struct {
	access
	wire wire.Driver // made from access and pause

	// Factors, each a list of levels with commas.
	flush     string
	repl      string
	write     string
	read      string
	topics    string
	queues    string
	size      string
	producers string
	window    string
	rate      string
	arrival   string
	keys      string
	entropy   string
	driver    string

	// Factors that need a broker.
	consumers   string
	groups      string
	backlog     string
	connections string
	batch       string
	header      string
	target      string
	ack         string

	topicKind    string
	patience     string
	everyTopic   bool
	kill         bool
	dropCache    bool
	ownQueues    bool // --queues or --workload was given
	payload      string
	linger       string // for other systems
	serverWarmup string // for other systems
	load         string // replaces producers and window
	path         string // through the engine
	retain       string
	tier         string
	linkDelay    string
	linkRate     string
	search       string

	hosts       string
	loadHosts   string
	hostTimeout string

	duration     string
	warmup       string
	settle       string
	maxBytes     string
	segment      string
	probeBudget  string
	reps         int
	scheduleReps int
	workers      int
	openWindow   int
	seed         int64

	out           string
	dir           string
	label         string
	cpuProfile    string
	profileBroker bool
	grpcAddr      string
	against       string
	workload      string
	quick         bool
	keep          bool
	resume        bool
	noProbe       bool
	tags          bool
	messageKeys   bool
	pause         []int // --target-pids
	strict        []string

	broker string

	notes        []string      // for the manifest
	ownProducers bool          // --producers or --workload was given
	ownSize      bool          // --size or --workload was given
	ownLinger    bool          // --linger was given
	ownConsumers bool          // --consumers was given
	searchFor    time.Duration // what --search comes to
}

func newRunCmd(stdout, stderr io.Writer) *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Measure a matrix of cells",
		Long: `Measure a matrix of cells: a list in any factor makes a matrix, measured in blocks of random order.

Without --rate each cell is measured twice, apart: a closed loop at the most that --producers times
--window messages in flight can do, then an open loop on a schedule at half of that rate, from which
the latencies come.`,
		Example: `  rmqbench --flush=sync --topics=256
  rmqbench run --flush=sync,async --topics=1,256 --reps=6 --out results/mine
  rmqbench --flush=sync --repl=raft
  rmqbench run --flush=async,sync --repl=none,async,sync,raft --window=64
  rmqbench run --repl=async,sync,raft --link-delay=0,1ms,30ms
  rmqbench run --driver=ours,kafka --load=streaming --retain=4GiB --rate=max --duration=10m --reps=1
  rmqbench run --flush=sync --repl=raft --hosts=a,b,c --load-hosts=d,e
  rmqbench run --against=old/rmqbench --duration=2s`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runBench(cmd.Context(), cmd, &f, stdout, stderr)
		},
	}

	// The help lists the flags in this order.
	fl := cmd.Flags()
	fl.SortFlags = false
	fl.StringVar(&f.flush, "flush", "async", "factor: when a message is acknowledged: async (page cache), sync (disk)")
	fl.StringVar(&f.repl, "repl", "none",
		"factor: replication: none, async (master and slave), sync (dual write), raft or group (three nodes), "+
			"or a mode of --broker")
	fl.StringVar(&f.broker, "broker", "",
		"`program` that replaces mqbroker in every cell: a build with replication modes of your own")
	fl.StringVar(&f.topics, "topics", "1", "factor: number of topics")
	fl.StringVar(&f.topicKind, "topic-kind", "",
		"factor: ordinary, lite (the topics of one parent, each made by its first message; "+
			"of NATS the subjects of one stream); "+
			"empty: ordinary, but lite where --topics goes above 100000 and --driver is not given")
	fl.StringVar(&f.queues, "queues", strconv.Itoa(bench.DefaultQueues), "factor: queues per topic")
	fl.StringVar(&f.size, "size", "1KiB", "factor: message body")
	fl.StringVar(&f.producers, "producers", "64", "factor: logical producers")
	fl.StringVar(&f.window, "window", "1", "factor: messages in flight per producer in the closed loop")
	fl.StringVar(&f.load, "load", "",
		"factor: instead of producers and window: waiting (64 synchronous producers), "+
			"streaming (4 connections with 256 messages in flight each, which the clients batch), "+
			"end-to-end (4 connections and 2 consumers at --rate=10000), "+
			"catch-up (the same, and the consumers begin with a --backlog=1GiB on disk)")
	fl.StringVar(&f.rate, "rate", "",
		"factor: max (closed loop), 50% (of it, open loop), or messages per second; empty: max, then 50%")
	fl.StringVar(&f.write, "write", "pwrite", "factor: write path of the engine: "+strings.Join(bench.Writes, ", "))
	fl.StringVar(&f.read, "read", "mmap", "factor: read path beyond the tail cache, as with --load=catch-up: mmap, pread")
	fl.StringVar(&f.arrival, "arrival", "uniform", "factor: schedule of the open loop: uniform, poisson")
	fl.StringVar(&f.keys, "keys", "uniform", "factor: choice of topics: uniform, rr, zipf:0.99")
	fl.StringVar(&f.entropy, "entropy", "1", "factor: random share of the body, 0 to 1")
	fl.StringVar(&f.payload, "payload", "",
		"factor: file that every body is a copy of, but for the 32 bytes it begins with; without it random bytes")
	fl.StringVar(&f.driver, "driver", "",
		"factor, `names` with commas: "+
			"embedded (the engine in this process; the default where nothing is replicated), "+
			"wire (rmq under requests that rmqbench encodes, which measures servers alone; "+
			"the default as soon as a cell is replicated), "+
			"ours (rmq under its Go client, as applications use it), "+
			"grpc (rmq's gRPC port, or Apache's proxy, as the clients of RocketMQ 5 use it), "+
			strings.Join(peerNames(), ", ")+" (others, installed with make peers), "+
			"null (the harness alone), null-server (the harness and the wire)")

	fl.StringVar(&f.connections, "connections", "",
		"factor: connections that the producers share; "+
			"without it each has its own, and without --producers there are as many of these")
	fl.StringVar(&f.consumers, "consumers", "0", "factor: connections that follow all queues meanwhile, in each group")
	fl.StringVar(&f.groups, "groups", "1", "factor: consumer groups, each of which gets every message")
	fl.StringVar(&f.ack, "ack", "",
		"factor: consumers pop and send acks: each (grpc: one request per message, as the official clients do), "+
			"batch (one request per batch), none; empty: each with grpc, and other drivers pull")
	fl.StringVar(&f.backlog, "backlog", "0",
		"factor: bodies that wait in the queues when the consumers begin, such as 1GiB")
	fl.BoolVar(&f.dropCache, "drop-cache", false,
		"take the backlog out of the page cache before the consumers begin, so that they read from the disk")
	fl.StringVar(&f.retain, "retain", "0",
		"factor: steady state: each node keeps so much, such as 4GiB, and consumers audit the messages as they pass; 0: nothing is deleted")
	fl.StringVar(&f.tier, "tier", results.TierOff,
		"factor: the bucket: off, dir, s3 (make peer-seaweedfs), or s3+50ms with a delay; a --backlog is then read from it")
	fl.StringVar(&f.linkDelay, "link-delay", "0", "factor: round trip between replicas, such as 0,1ms,30ms")
	fl.StringVar(&f.linkRate, "link-rate", "0", "factor: bytes a second between two replicas, such as 100MiB; 0: no limit")
	fl.StringVar(&f.hosts, "hosts", "",
		"`machines` for the brokers, with commas: a destination of ssh, k8s:NAMESPACE/POD or local, each optionally with =ADDRESS for the others")
	fl.StringVar(&f.loadHosts, "load-hosts", "", "`machines` for producers and consumers, as in --hosts (default local)")
	fl.StringVar(&f.hostTimeout, "host-timeout", "20s", "after which a silent host is lost, and cleans up by itself")
	fl.StringVar(&f.batch, "batch", "1", "factor: wire: messages a request")
	fl.StringVar(&f.header, "header", "json", "factor: wire: header encoding: json, binary")
	fl.StringVar(&f.target, "target", "own",
		"factor: own (servers that rmqbench starts), or the addresses of a running cluster, separated by +; "+
			"of RocketMQ those of its name servers")
	fl.StringVar(&f.grpcAddr, "grpc-endpoint", "",
		"grpc: `address` of the proxy of --target (default: the gRPC port that its broker reports)")
	f.addTo(fl)
	fl.IntSliceVar(&f.pause, "target-pids", nil,
		"process ids of the running cluster: what they use is the target's, "+
			"and they are stopped (SIGSTOP) while something else is measured")
	fl.StringVar(&f.linger, "linger", "0s,5ms",
		"factor: kafka, pulsar, exec: how long the client waits for more messages to send together; "+
			"by default the search chooses it, and without a search --window=1 has only 0s")
	fl.StringVar(&f.search, "search", "auto",
		"time for each try in the search for the best settings of each system, and for its own benchmark tool as referee; "+
			"0s: no search; auto: 2s where other systems are measured, unless --linger has chosen for all of them")
	fl.StringVar(&f.serverWarmup, "server-warmup", "30s",
		"load before the first measurement of a Java server of others, which compiles its code meanwhile")
	fl.StringVar(&f.path, "path", "whole",
		"factor: embedded: whole (messages are encoded, appended one by one and dispatched), "+
			"log (batches encoded beforehand, no queues, no index)")

	fl.StringVar(&f.workload, "workload", "",
		"take what the other flags leave open from a workload file of the OpenMessaging Benchmark")
	fl.StringVar(&f.duration, "duration", "10s", "measured phase of each part")
	fl.StringVar(&f.warmup, "warmup", "2s", "load before it that does not count")
	fl.StringVar(&f.settle, "settle", "1s", "how long the disk must be quiet before each part")
	fl.BoolVar(&f.everyTopic, "every-topic", false,
		"send one small message to every topic before the load; lite topics always get one")
	fl.BoolVar(&f.kill, "kill", false,
		"kill the servers after the load, measure their start, and read everything back then")
	fl.StringVar(&f.patience, "patience", "0s",
		"time for making the topics, for their first messages and for the start after --kill, each; "+
			"a cell that needs more is left out; 0s: no bound")
	fl.IntVar(&f.reps, "reps", 3, "blocks: repetitions of the whole matrix; 6 and more allow a verdict")
	fl.IntVar(&f.scheduleReps, "schedule-reps", 0,
		"blocks that measure loads such as --rate=1000, if fewer than --reps; full speed is in all")
	fl.StringVar(&f.maxBytes, "max-bytes", "auto",
		"log bytes after which a part ends early; "+
			"auto: what a fast log takes in the time, as far as the disk has room; 0: no bound")
	fl.Int64Var(&f.seed, "seed", 1, "of order, schedule, topics and bodies")
	fl.IntVar(&f.openWindow, "open-window", bench.DefaultOpenWindow,
		"messages in flight of the open loop, all producers together")
	fl.IntVar(&f.workers, "workers", 0, "goroutines that make load; 0: half the cores")
	fl.StringVar(&f.segment, "segment", "1GiB", "size of the engine's log segments")
	fl.BoolVar(&f.tags, "with-tags", false, "give each message a tag")
	fl.BoolVar(&f.messageKeys, "with-keys", false, "give each message a key beside its unique one")

	fl.StringVar(&f.out, "out", "", "directory of the run (default results/<time>)")
	fl.StringVar(&f.dir, "dir", "", "directory for the stores, on the disk to measure (default <out>/data; on other hosts ~/.cache/rmqbench/data)")
	fl.BoolVar(&f.resume, "resume", false, "go on with the run in --out, if there is one")
	fl.BoolVar(&f.keep, "keep", false, "leave the stores")
	fl.StringVar(&f.label, "label", "", "name of the run in reports")
	fl.BoolVar(&f.noProbe, "no-probe", false, "do not measure the limits of the machine")
	fl.StringVar(&f.probeBudget, "probe-budget", "25s", "time for measuring the limits of the machine")
	fl.StringVar(&f.against, "against", "",
		"another build of rmqbench: both measure the matrix in interleaved rounds, and this one is compared with it")
	fl.StringVar(&f.cpuProfile, "cpuprofile", "", "write a CPU profile of the whole run to this file")
	fl.BoolVar(&f.profileBroker, "profile-broker", false,
		"write a CPU profile of the broker that rmqbench starts, in its last measurement, to <out>/broker.pprof")
	strictFlag(fl, &f.strict, "exit 3 when a measurement was disturbed")
	fl.BoolVar(&f.quick, "quick", false,
		"a first result within 90 seconds: flush{async,sync} x topics{1,256}, 2s measured once, label smoke")
	fl.BoolVar(&f.quick, "smoke", false, "the same as --quick")
	return cmd
}

// quickly changes the defaults of flags that were not given.
func (f *runFlags) quickly(cmd *cobra.Command) {
	for name, v := range map[string]string{
		"flush":        "async,sync",
		"topics":       "1,256",
		"duration":     "2s",
		"warmup":       "500ms",
		"settle":       "0s",
		"reps":         "1",
		"label":        "smoke",
		"probe-budget": "6s",
		"segment":      "256MiB",
	} {
		if fl := cmd.Flags().Lookup(name); !fl.Changed {
			if err := fl.Value.Set(v); err != nil {
				panic("BUG: preset " + name + ": " + err.Error())
			}
		}
	}
}

// chooseDriver picks one driver for the whole matrix if none was named: wire as soon as one of its cells is replicated
// or needs a broker.
func (f *runFlags) chooseDriver() {
	if f.driver != "" {
		return
	}
	f.driver = "embedded"
	needsBroker := f.wantsTLS() ||
		f.target != "own" ||
		f.broker != "" ||
		f.connections != "" ||
		f.consumers != "0" ||
		f.batch != "1" ||
		f.header != "json" ||
		f.kill ||
		f.acrossHosts() ||
		consumingLoad(f.load) ||
		strings.Contains(f.topicKind, bench.TopicsLite)
	if needsBroker {
		f.driver = "wire"
	}
	for _, level := range strings.Split(f.repl, ",") {
		if strings.TrimSpace(level) != modes.None {
			f.driver = "wire"
		}
	}
}

// clients returns the driver that loads brokers as applications do.
func (f *runFlags) clients() wire.Driver {
	d := f.wire
	d.Clients = true
	return d
}

// encodes reports whether a flag needs requests that package client does not make, so that rmqbench must encode them.
func (f *runFlags) encodes() bool {
	return f.batch != "1" || f.header != "json"
}

// overWire reports whether a driver loads brokers of RocketMQ at their address.
func overWire(driver string) bool {
	return driver == "wire" || driver == "ours"
}

// atBrokers reports whether a driver loads brokers of RocketMQ at their address, in any protocol.
func atBrokers(driver string) bool {
	return overWire(driver) || driver == "grpc"
}

// checkBrokerFlags rejects flags that the drivers or the target would ignore.
func (f *runFlags) checkBrokerFlags(drivers []string) error {
	switch {
	case f.credentials != "" && slices.Contains(drivers, "grpc"):
		return usage("--credentials with --driver=grpc: its calls are not signed, use a broker without users")
	case f.grpcAddr != "" && f.target == "own":
		return usage("--grpc-endpoint needs the name server of its cluster: add --target=HOST:9876")
	case f.retain != "0" && f.target != "own":
		return usage("--retain with --target: the retention of a running cluster is its operator's, leave one of them out")
	case f.resume && (f.out == "" || f.against != ""):
		return usage("--resume needs the --out of the run that it goes on with, and no --against")
	case f.profileBroker && (f.target != "own" || !slices.ContainsFunc(drivers, atBrokers)):
		return usage("--profile-broker needs a broker that rmqbench starts: use --driver=wire, ours or grpc without --target")
	}
	return nil
}

// runBench is the command run.
func runBench(
	ctx context.Context,
	cmd *cobra.Command,
	f *runFlags,
	stdout, stderr io.Writer,
) error {
	// Complete the flags first. Each step leaves those alone that the user gave, and the driver depends on all of them.
	if f.quick {
		f.quickly(cmd)
	}
	if f.workload != "" {
		w, err := readWorkload(f.workload)
		if err != nil {
			return err
		}
		if f.notes, err = w.set(cmd.Flags()); err != nil {
			return err
		}
	}
	f.imply(cmd.Flags())
	f.chooseDriver()

	flagErr := errors.Join(
		localPath("dir", f.dir),
		localPath("out", f.out),
		checkGates(f.strict),
	)
	if flagErr != nil {
		return flagErr
	}
	drivers, err := list("driver", f.driver)
	if err != nil {
		return err
	}
	plain := slices.IndexFunc(drivers, func(d string) bool {
		return !overWire(d)
	})
	if plain >= 0 && f.wantsTLS() {
		return usage("--tls with --driver=%s: its connections are plain, use wire", drivers[plain])
	}
	if err := f.checkBrokerFlags(drivers); err != nil {
		return err
	}
	for _, name := range []string{"producers", "window", "connections"} {
		if f.load != "" && cmd.Flags().Changed(name) {
			return usage("--load=%s with --%s: "+
				"a named load says both how many clients there are and what they have in flight, use one or the other",
				f.load, name)
		}
	}
	if slices.Contains(drivers, "ours") && f.encodes() {
		f.notes = append(f.notes,
			"--driver=ours with --batch or --header: rmqbench encodes the requests itself, as with wire")
	}
	f.notes = append(f.notes, f.leftOut(drivers)...)

	if f.wire, err = f.access.driver(); err != nil {
		return err
	}
	f.wire.Pause = f.pause
	if f.wire.Broker, err = ownBroker(ctx, f.broker, drivers); err != nil {
		return err
	}
	// A running cluster may change --flush and --repl, so this comes before the cells are made.
	if err := f.askTargets(ctx, cmd, drivers); err != nil {
		return err
	}
	if err := f.chooseSearch(drivers); err != nil {
		return err
	}
	if !cmd.Flags().Changed("segment") {
		f.fitSegment()
	}
	p, err := f.plan()
	if err != nil {
		return err
	}
	var spread hosts.Options
	if f.acrossHosts() {
		if spread, err = f.hostOptions(cmd, p.Cells); err != nil {
			return err
		}
	}
	if f.against != "" {
		f.tellReps(cmd, results.TurnsForVerdict(len(p.Cells)), stderr)
		return runAgainst(ctx, cmd, f, stdout, stderr)
	}

	p.OutDir = f.out
	p.DataDir = f.dir
	p.Keep = f.keep
	p.Resume = f.resume
	if p.OutDir == "" {
		p.OutDir = filepath.Join("results", runStamp())
	}
	p.Version = version.String()
	p.Command = commandLine()
	p.Config = effective(cmd)
	p.Notes = f.notes
	if f.profileBroker {
		f.wire.Profile = filepath.Join(p.OutDir, "broker.pprof")
		f.wire.ProfileFor = p.Base.Duration
	}
	if f.wire.PeersDir, err = peersHome(); err != nil {
		return err
	}
	overGRPC := f.wire
	overGRPC.GRPC = grpc.Dial
	overGRPC.GRPCAddr = f.grpcAddr
	p.Drivers = map[string]bench.Driver{
		"grpc":        overGRPC,
		"embedded":    embedded.Driver{},
		"null":        null.Driver{},
		"wire":        f.wire,
		"ours":        f.clients(),
		"null-server": wire.Driver{Null: true, Pause: f.pause},
	}
	if err := addPeers(p.Drivers, p.Cells, f.keep); err != nil {
		return err
	}

	// aloneOnLoopback starts this program anew. Print nothing before it, or it would appear twice.
	if startsPeers(p.Cells) || slices.ContainsFunc(p.Cells, results.Cell.Linked) {
		if err := aloneOnLoopback(p.Cells); err != nil {
			return err
		}
	}
	for _, n := range f.notes {
		fmt.Fprintln(stderr, "rmqbench:", n)
	}
	if len(p.Cells) > 1 {
		f.tellReps(cmd, results.RepsForVerdict(p.Cells), stderr)
	}

	p.Env = probe.CollectEnv
	if !f.noProbe && runtime.GOOS != "linux" {
		fmt.Fprintln(stderr, "rmqbench: the limits of the machine are not measured: the probe needs Linux")
	} else if !f.noProbe {
		budget, _ := parseDuration("probe-budget", f.probeBudget) // plan has checked it
		p.Probe = func(ctx context.Context, dir string, progress func(string, int, int)) (results.Probe, error) {
			return probe.Run(ctx, probe.Options{
				Dir:      dir,
				Budget:   budget,
				Progress: progress,
				Seed:     f.seed,
			})
		}
		p.Drift = func(ctx context.Context, dir string) (results.ProbeRun, error) {
			return probe.Drift(ctx, probe.Options{
				Dir:    dir,
				Seed:   f.seed,
				Budget: min(probe.DriftBudget, budget/4),
			})
		}
	}
	if f.acrossHosts() {
		fleet, err := f.useHosts(ctx, spread, &p)
		if err != nil {
			return err
		}
		defer func() {
			if err := fleet.Close(); err != nil {
				fmt.Fprintln(stderr, "rmqbench:", oneLine(err))
			}
		}()
	}
	if f.cpuProfile != "" {
		stop, err := startProfile(f.cpuProfile)
		if err != nil {
			return err
		}
		defer stop()
	}

	show := newProgress(stderr, 5*time.Second)
	show.names = report.CellNames(p.Cells)
	p.Progress = show.update
	st, err := bench.Run(ctx, p)
	show.close()
	if st == nil {
		return err
	}

	if errors.Is(err, errInterrupted) || ctx.Err() != nil {
		fmt.Fprintf(stderr, "rmqbench: interrupted; what was measured is in %s, marked incomplete\n", st.Dir())
		err = errors.Join(err, finishReport(st, stdout, stderr))
		return &exitError{exitInterrupted, onlyOthers(err)}
	}
	if err != nil {
		return fmt.Errorf("%w (what was measured is in %s, marked incomplete)", err, st.Dir())
	}
	if err := finishReport(st, stdout, stderr); err != nil {
		return err
	}
	if err := keptPromises(st); err != nil {
		return err
	}
	if f.strict != nil {
		return undisturbed(st, f.strict)
	}
	return tookAnything(st)
}

// tellReps prints the number of repetitions that a verdict needs, if the run has fewer.
func (f *runFlags) tellReps(cmd *cobra.Command, needed int, stderr io.Writer) {
	reps := f.reps
	if f.against != "" && !cmd.Flags().Changed("reps") {
		reps = turnsByDefault
	}
	if reps < needed && !f.quick {
		fmt.Fprintf(stderr, "rmqbench: a verdict on each difference needs --reps=%d\n", needed)
	}
}

// fitSegment makes segments small where little may be written: preparing 1 GiB for a part of 512 MiB takes longer
// than the part.
func (f *runFlags) fitSegment() {
	most, err := parseSize("max-bytes", f.maxBytes)
	if err != nil || most == 0 {
		return // auto, no bound, or refused later
	}
	segment := int64(64 << 20)
	for segment < most/4 && segment < 1<<30 {
		segment *= 2
	}
	f.segment = results.FormatSize(segment)
}

// askTargets reads from running clusters how they flush and replicate. A flag that disagrees is refused, and one that
// was not given takes the cluster's value: the target decides what an acknowledgement means, never a flag.
func (f *runFlags) askTargets(ctx context.Context, cmd *cobra.Command, drivers []string) error {
	for _, target := range strings.Split(f.target, ",") {
		target = strings.TrimSpace(target)
		if target == "own" || target == "" || !slices.ContainsFunc(drivers, atBrokers) {
			continue
		}
		p, err := f.wire.AskPromise(ctx, target)
		if err != nil {
			return &exitError{exitUsage, err}
		}

		for _, x := range []struct {
			name string
			has  string // the cluster's value
			flag *string
		}{
			{"flush", p.Flush, &f.flush},
			{"repl", p.Repl, &f.repl},
		} {
			if x.has == "" || *x.flag == x.has {
				continue
			}
			if cmd.Flags().Changed(x.name) {
				return usage("--%s=%s: the cluster at %s has %s: leave the flag out or use --%s=%s",
					x.name, *x.flag, target, p.Why, x.name, x.has)
			}
			// Set marks the flag as given, so a second target must agree.
			if err := cmd.Flags().Set(x.name, x.has); err != nil {
				return err
			}
		}
	}
	return nil
}

// startProfile writes a CPU profile to path until stop is called.
func startProfile(path string) (stop func(), err error) {
	out, err := os.Create(path)
	if err != nil {
		return nil, usage("--cpuprofile: %v: choose a file that can be written", err)
	}
	if err := pprof.StartCPUProfile(out); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	return func() {
		pprof.StopCPUProfile()
		_ = out.Close() // a profile cut short shows when it is read
	}, nil
}

// onlyOthers drops the interruption itself from an error.
func onlyOthers(err error) error {
	var joined interface{ Unwrap() []error }
	if errors.As(err, &joined) {
		var rest []error
		for _, e := range joined.Unwrap() {
			if e != nil && !errors.Is(e, errInterrupted) {
				rest = append(rest, e)
			}
		}
		return errors.Join(rest...)
	}
	return nil
}

// finishReport prints the run and writes its page beside it.
func finishReport(st *results.Store, stdout, stderr io.Writer) error {
	r, err := report.New(st)
	if err != nil {
		return err
	}
	if len(r.Run().Cells) == 0 {
		return nil
	}
	if err := st.AppendHistory(r.History()); err != nil {
		return err
	}
	if err := r.Text(stdout); err != nil {
		return err
	}

	var page bytes.Buffer
	if err := r.HTML(&page, report.HTMLOptions{}); err != nil {
		return err
	}
	if err := st.WriteArtifact("report.html", page.Bytes()); err != nil {
		return err
	}
	fmt.Fprintf(stderr, "rmqbench: report in %s\n", filepath.Join(st.Dir(), "report.html"))
	return nil
}

// keptPromises fails if acknowledged messages were not kept, or were acknowledged too early.
func keptPromises(st *results.Store) error {
	run, err := st.Load()
	if err != nil {
		return err
	}

	var bad []string
	early := false
	for _, c := range run.Cells {
		for _, rep := range c.Reps {
			for _, part := range rep.Parts() {
				v := part.Verify
				if v != nil && !v.OK() {
					line := fmt.Sprintf("%s, run %d, %s loop: %s", c.Cell.ID(), rep.Block+1, part.Part, v.Said())
					bad = append(bad, line)
				}
				early = early || part.EarlyAcks()
			}
		}
	}

	if len(bad) > 0 {
		err := fmt.Errorf("not every message could be read back as it was sent: %s", strings.Join(bad, "; "))
		return &exitError{exitFailed, err}
	}
	if early {
		err := errors.New("messages were acknowledged before the flush that their acknowledgement guarantees")
		return &exitError{exitFailed, err}
	}
	return nil
}

// tookAnything fails if no setting sustained its load, because then there is no figure to use. One that did is enough,
// as at the end of a curve.
func tookAnything(st *results.Store) error {
	run, err := st.Load()
	if err != nil {
		return err
	}
	cells := run.Summarize().Cells
	sustained := func(s *results.CellSummary) bool {
		// At full speed the rate of consumers that fall behind is a figure too.
		return s.Grade != results.GradeNotSustained || s.Part == results.PartClosed && s.Rate.Median > 0
	}
	if len(cells) == 0 || slices.ContainsFunc(cells, sustained) {
		return nil
	}
	return &exitError{exitUndecided, errors.New("no load was sustained: lower --rate")}
}

// effective returns the flags that define a run, with the values in force.
func effective(cmd *cobra.Command) map[string]string {
	always := []string{
		"flush", "repl", "topics", "queues", "size", "producers", "window", "rate", "write", "arrival", "keys",
		"entropy", "driver", "target", "target-pids", "consumers", "batch", "header", "linger", "server-warmup",
		"duration", "warmup", "settle", "reps", "max-bytes", "seed", "open-window", "workers", "segment",
		"with-tags", "with-keys", "no-probe", "probe-budget",
	}
	unlessDefault := []string{
		"dir", "workload", "connections", "groups", "backlog", "payload", "load", "schedule-reps", "tls",
		"tls-config-file", "topic-kind", "every-topic", "kill", "patience", "drop-cache", "ack", "grpc-endpoint",
		"retain", "tier", "link-delay", "link-rate", "search", "hosts", "load-hosts", "read",
	}

	m := map[string]string{}
	for _, name := range always {
		m[name] = cmd.Flags().Lookup(name).Value.String()
	}
	for _, name := range unlessDefault {
		f := cmd.Flags().Lookup(name)
		if f.Value.String() != f.DefValue {
			m[name] = f.Value.String()
		}
	}
	return m
}
