package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"rmq/bench/driver/embedded"
	"rmq/internal/base/version"
	"rmq/internal/bench/driver/grpc"
	"rmq/internal/bench/driver/null"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/running"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
)

// overWire reports whether a driver loads brokers of RocketMQ at their address.
func overWire(driver string) bool {
	return (factor.RMQ | factor.Remoting).Of(driver)
}

// atBrokers reports whether a driver loads brokers of RocketMQ at their address, in any protocol.
func atBrokers(driver string) bool {
	return (factor.RMQ | factor.NameServer).Of(driver)
}

// checkBrokerFlags rejects flags that the drivers or the target would ignore.
func (f *runFlags) checkBrokerFlags(drivers []string) error {
	switch {
	case f.credentials != "" && slices.Contains(drivers, factor.GRPC):
		return usage("--credentials with --driver=grpc: its calls are not signed, use a broker without users")
	case f.grpcAddr != "" && !f.varied("target"):
		return usage("--grpc-endpoint needs the name server of its cluster: add --target=HOST:9876")
	case f.varied("retain") && f.varied("target"):
		return usage("--retain with --target: the retention of a running cluster is its operator's, leave one of them out")
	case f.draft.Resume && (f.out == "" || f.against != ""):
		return usage("--resume needs the --out of the run that it goes on with, and no --against")
	case f.profileBroker && (f.varied("target") || !slices.ContainsFunc(drivers, atBrokers)):
		return usage("--profile-broker needs a broker that rmqbench starts: use --driver=wire, ours or grpc without --target")
	}
	return nil
}

// checkLoadFlags rejects flags that contradict the drivers or the named load.
func (f *runFlags) checkLoadFlags(drivers []string) error {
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
		if f.varied("load") && !factor.LoadNamed(f.text("load")).AnyProducers && f.all.Changed(name) {
			return usage("--load=%s with --%s: "+
				"a named load sets the producers and their window, use one or the other",
				f.text("load"), name)
		}
	}
	return nil
}

// driverNotes names the flags that a driver does not take as they are.
func (f *runFlags) driverNotes(drivers []string) (notes []string) {
	if slices.Contains(drivers, factor.Ours) && f.encodes() {
		notes = append(notes, "--driver=ours with --batch or --header: rmqbench encodes the requests itself, as with wire")
	}
	for _, d := range drivers {
		if f.varied("target") && factor.IsOther(d) && !factor.NameServer.Of(d) {
			notes = append(notes, "--driver="+d+" cannot read the disk usage of --target: bound the load with --max-bytes")
		}
	}
	return append(notes, f.leftOut(drivers)...)
}

// prepare turns the flags into a plan with its drivers. It writes nothing.
func (f *runFlags) prepare(ctx context.Context) (p harness.Plan, err error) {
	// Complete the flags first. Each step leaves those alone that the user gave, and the driver depends on all of them.
	if f.quick {
		f.quickly()
	}
	if f.workload != "" {
		w, err := readWorkload(f.workload)
		if err != nil {
			return p, err
		}
		notes, err := w.set(f.all)
		if err != nil {
			return p, err
		}
		f.notes = append(f.notes, notes...)
	}
	f.imply()
	f.chooseDriver()

	flagErr := errors.Join(localPath("out", f.out), strictly(&results.Run{}, f.strict))
	for _, dir := range f.dirs() {
		flagErr = errors.Join(flagErr, localPath("dir", dir))
	}
	if flagErr != nil {
		return p, flagErr
	}
	drivers, err := f.checkVariants()
	if err != nil {
		return p, err
	}

	if f.wire, err = f.driver(); err != nil {
		return p, err
	}
	f.wire.Pause = f.pause
	f.wire.OtherClients = f.otherClients
	f.wire.JavaClient = f.javaClient
	if self, err := os.Executable(); err == nil {
		f.wire.FaultsDir = filepath.Join(filepath.Dir(self), "faults")
	}
	if err := f.ownBrokers(ctx, drivers); err != nil {
		return p, err
	}
	// A running cluster may change --flush and --repl, so this comes before the cells are made.
	if err := f.askTargets(ctx, drivers); err != nil {
		return p, err
	}
	if err := f.chooseSearch(drivers); err != nil {
		return p, err
	}
	f.fitSegment()
	if err := f.chooseMethod(); err != nil {
		return p, err
	}
	p, err = f.plan()
	if err != nil {
		return p, err
	}
	if err := f.fitTargets(p); err != nil {
		return p, err
	}

	p.OutDir = cmp.Or(f.out, filepath.Join("results", runStamp()))
	p.DataDir = f.dirs()[0]
	p.Version = version.String()
	p.Command = commandLine()
	p.Config = f.effective()
	p.Notes = f.notes
	p.Files = f.files(p.Cells)
	if f.profileBroker {
		f.wire.Profile = filepath.Join(p.OutDir, "broker.pprof")
		f.wire.ProfileFor = p.Base.Duration
	}
	if f.wire.PeersDir, err = cluster.PeersDir(); err != nil {
		return p, err
	}
	clients := f.wire // loads brokers as applications do
	clients.Clients = true
	overGRPC := f.wire
	overGRPC.GRPC = grpc.Dial
	overGRPC.GRPCAddr = f.grpcAddr
	p.Drivers = map[string]harness.Driver{
		factor.GRPC:       overGRPC,
		factor.Embedded:   embedded.Driver{},
		factor.Null:       null.Driver{},
		factor.Wire:       f.wire,
		factor.Ours:       clients,
		factor.NullServer: wire.Driver{Null: true, Pause: f.pause},
	}
	if err := addPeers(p.Drivers, p.Cells, f.draft.Keep); err != nil {
		return p, err
	}

	f.addProbe(&p)
	return p, nil
}

// runBench is the command run.
func runBench(ctx context.Context, f *runFlags, stdout, stderr io.Writer) error {
	p, err := f.prepare(ctx)
	if err != nil {
		return err
	}
	if f.acrossHosts() {
		if f.spread, err = f.hostOptions(p.Cells); err != nil {
			return err
		}
	}
	if f.against != "" && !f.dryRun {
		f.tellTargets(stderr)
		if slices.ContainsFunc(p.Cells, func(c results.Cell) bool { return atBrokers(c.Driver) }) && !f.varied("target") {
			fmt.Fprint(stderr, f.brokersAgainst())
		}
		return runAgainst(ctx, f, p, stdout, stderr)
	}

	if f.dryRun {
		return f.preview(p, stdout, stderr)
	}
	run, err := f.measure(ctx, p, stdout, stderr)
	if err != nil {
		return err
	}
	if err := cmp.Or(keptPromises(run), keptObjectives(run)); err != nil {
		return err
	}
	if f.strict != nil {
		return undisturbed(run, f.strict)
	}
	if p.Tool != "" {
		return cmp.Or(noneBroken(run), cameBack(run))
	}
	return cmp.Or(noneBroken(run), tookAnything(run))
}

// measure measures a plan and reports it.
func (f *runFlags) measure(ctx context.Context, p harness.Plan, stdout, stderr io.Writer) (*results.Run, error) {
	checked, err := f.checked(p)
	if err != nil {
		return nil, err
	}

	// aloneOnLoopback starts this program anew. Print nothing before it, or it would appear twice.
	if err := aloneOnLoopback(p.Cells); err != nil {
		return nil, err
	}
	f.tellTargets(stderr)
	printNotes(stderr, checked.Notes)
	traces, _ := f.choice(factor.Replay) // plan has checked them
	for _, id := range traces.Levels {
		t, _ := shape.FindTrace(id)
		fmt.Fprintf(stderr, "rmqbench: the columns of %s: %s\n", t.Path, t.Columns())
	}

	if !f.noProbe && runtime.GOOS != "linux" {
		fmt.Fprintln(stderr, "rmqbench: the limits of the machine are not measured: the probe needs Linux")
	}
	if f.acrossHosts() {
		fleet, err := f.useHosts(ctx, f.spread, &p)
		if err != nil {
			return nil, err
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
			return nil, err
		}
		defer stop()
	}

	show := newProgress(stderr, 5*time.Second)
	show.names = report.CellNames(p.Cells)
	p.Progress = show.update
	st, err := harness.Run(ctx, p)
	show.close()
	if st == nil {
		return nil, err
	}

	r, unread := report.New(st)
	if unread != nil {
		return nil, cmp.Or(err, unread)
	}
	r.KeepFor(f.keepFor)
	run := r.Run()
	noRoom := hadRoom(run)
	switch {
	case errors.Is(err, errInterrupted) || ctx.Err() != nil:
		fmt.Fprintf(stderr, "rmqbench: interrupted; what was measured is in %s, marked incomplete\n", st.Dir())
		return nil, &exitError{exitInterrupted, onlyOthers(errors.Join(err, f.finishReport(st, r, stdout, stderr)))}
	case noRoom != nil:
		return nil, errors.Join(noRoom, f.finishReport(st, r, stdout, stderr))
	case err != nil:
		err = fmt.Errorf("%w (what was measured is in %s, marked incomplete)", err, st.Dir())
		if errors.As(err, new(*harness.TargetError)) && !errors.As(err, new(*harness.UsageError)) &&
			running.StopIn(err.Error()) == "" && keptPromises(run) == nil {
			err = &exitError{exitUndecided, err}
		}
		return nil, err
	}

	return run, f.finishReport(st, r, stdout, stderr)
}

// askTargets reads from running clusters how they flush and replicate. A flag that disagrees is refused, and one that
// was not given takes the cluster's value: the target decides what an acknowledgement means, never a flag.
func (f *runFlags) askTargets(ctx context.Context, drivers []string) error {
	if err := f.findTargets(ctx); err != nil || !slices.ContainsFunc(drivers, atBrokers) {
		return err
	}
	for _, t := range f.targets {
		p, err := f.wire.AskPromise(ctx, t.addr, t.chosen)
		if err != nil {
			return &exitError{exitUsage, err}
		}

		for _, x := range []struct {
			name string
			has  string // the cluster's value
		}{
			{"flush", p.Flush},
			{"repl", p.Repl},
		} {
			if x.has == "" || f.text(x.name) == x.has {
				continue
			}
			if f.all.Changed(x.name) {
				return usage("--%s=%s: the cluster at %s has %s: leave the flag out or use --%s=%s",
					x.name, f.text(x.name), t.addr, p.Why, x.name, x.has)
			}
			f.give(x.name, x.has) // so a second target must agree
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
func (f *runFlags) finishReport(st *results.Store, r *report.Renderer, stdout, stderr io.Writer) error {
	if len(r.Run().Cells) == 0 {
		return nil
	}
	if err := st.AppendHistory(r.History()); err != nil {
		return err
	}
	html := func(w io.Writer) error { return r.HTML(w, report.HTMLOptions{}) }
	text := r.Text
	if f.details {
		text = r.Details
	}
	if err := cmp.Or(text(stdout), writePage(stderr, st.Dir(), html)); err != nil {
		return err
	}

	var chart bytes.Buffer
	if err := r.Durability(&chart); err != nil || chart.Len() == 0 {
		return err
	}
	return writeFile(stderr, filepath.Join(st.Dir(), durabilityChart), copyOf(chart.Bytes()))
}

// writePage writes the HTML report into the directory of its results.
func writePage(stderr io.Writer, dir string, html func(io.Writer) error) error {
	path := filepath.Join(dir, "report.html")
	if err := writeFile(io.Discard, path, html); err != nil {
		return &exitError{exitFailed, err}
	}
	fmt.Fprintln(stderr, "rmqbench: report in", path)
	return nil
}

// keptPromises fails if acknowledged messages were not kept, or were acknowledged too early.
func keptPromises(run *results.Run) error {
	var bad, full []string
	weakened := ""
	early := false
	for rep, part := range run.Measurements {
		if part.DiskFull() {
			fix := "free some space or name another --dir"
			if cutsPower(rep.Cell) {
				fix = "raise --disk, " + fix
			}
			full = append(full, fmt.Sprintf("the disk was full in %s, round %d: %s", rep.Cell.ID(), rep.Block+1, fix))
		}
		v := part.Verify
		if v != nil && !v.OK() {
			line := fmt.Sprintf("%s, round %d, %s loop: %s", rep.Cell.ID(), rep.Block+1, part.Part, v.Said())
			bad = append(bad, line)
		}
		if fault := rep.Cell.ID() + ": " + part.KillFault(); part.KillFault() != "" && !slices.Contains(bad, fault) {
			bad = append(bad, fault)
		}
		early = early || part.EarlyAcks()
		if part.Weakened != "" {
			weakened = part.Weakened
		}
	}

	switch {
	case len(full) > 0:
		return errors.New(strings.Join(append(full[:1], bad...), "; "))
	case len(bad) > 0:
		return fmt.Errorf("not every message could be read back as it was sent: %s", strings.Join(bad, "; "))
	case weakened != "":
		return fmt.Errorf("the target ran with %s: change that, or --flush and --repl", weakened)
	case early:
		return errors.New("messages were acknowledged before the flush that their acknowledgement guarantees")
	}
	return nil
}

// tookAnything fails if no setting sustained its load, because then there is no figure to use. One that did is enough,
// as at the end of a curve.
func tookAnything(run *results.Run) error {
	cells := run.Summarize().Cells
	sustained := func(s *results.CellSummary) bool {
		// At full speed the rate of consumers that fall behind is a figure too.
		return s.Grade != results.GradeNotSustained || s.Part == results.PartClosed && s.Rate.Median > 0
	}
	if len(cells) == 0 || slices.ContainsFunc(cells, sustained) {
		return nil
	}
	return &exitError{exitUndecided, errors.New("no load was sustained: lower --rate, or the --speed of a trace")}
}
