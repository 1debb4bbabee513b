package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// Options configure a [Fleet].
type Options struct {
	Nodes    []Host        // run the brokers, the first also the name server; none where cells have a target
	Loads    []Host        // run producers and consumers
	Dir      string        // for the stores, on every host; "": in its cache directory
	Patience time.Duration // after which a silent host is lost, and a forsaken agent cleans up
}

// Fleet is the agents of a run. It implements [harness.Elsewhere]. After an error it can only be closed.
type Fleet struct {
	nodes, loads []*link
	logs         string     // a directory with the output of ssh and kubectl
	watchers     *run.Group // its context ends when a host is lost
	lost         atomic.Pointer[error]
}

// Open starts the agents, and copies the programs that their hosts lack.
func Open(ctx context.Context, o Options) (_ *Fleet, err error) {
	f := &Fleet{watchers: run.New(context.WithoutCancel(ctx), "hosts")}
	for _, h := range o.Nodes {
		f.nodes = append(f.nodes, &link{Host: h, role: results.RoleNode})
	}
	for _, h := range o.Loads {
		f.loads = append(f.loads, &link{Host: h, role: results.RoleLoad})
	}
	self, err := readBundle("rmqbench")
	if err != nil {
		return nil, err
	}
	if f.logs, err = os.MkdirTemp("", "rmqbench-hosts-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()

	onlyHere := !slices.ContainsFunc(f.all(), func(l *link) bool { return l.Name != Local })
	err = f.each(ctx, f.all(), func(ctx context.Context, i int, l *link) error {
		dir := filepath.Join(f.logs, strconv.Itoa(i))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		if err := l.connect(ctx, dir, self); err != nil {
			return fmt.Errorf("host %s: %w", l.Name, err)
		}
		f.watchers.TryGo(l.Name, func(ctx context.Context) error {
			err := l.watch(ctx, o.Patience)
			if err != nil {
				f.lost.CompareAndSwap(nil, &err)
			}
			return err
		})
		if err := l.call(ctx, "Hello", o.Dir, &l.welcome); err != nil {
			return err
		}
		if onlyHere {
			l.welcome.Address = loopback
		}
		l.Address = cmp.Or(l.Address, l.welcome.Address)
		return nil
	})
	if err != nil {
		return nil, err
	}

	// This machine has the servers, and one of another platform must have its own.
	needy := slices.DeleteFunc(slices.Clone(f.nodes), func(l *link) bool { return l.Name == Local || l.welcome.Platform != platform })
	if len(needy) == 0 {
		return f, nil
	}
	programs, err := readBundle(servers...)
	if err == nil {
		err = f.each(ctx, needy, func(ctx context.Context, _ int, l *link) error { return l.bringServers(ctx, programs) })
	}
	return f, err
}

func (f *Fleet) all() []*link { return slices.Concat(f.nodes, f.loads) }

// each calls do for all links at once, and returns the first error. The loss of any host ends the calls.
func (f *Fleet) each(ctx context.Context, links []*link, do func(ctx context.Context, i int, l *link) error) error {
	g := run.New(ctx, "hosts")
	defer context.AfterFunc(f.watchers.Context(), g.Cancel)()
	for i, l := range links {
		g.TryGo(l.Name, func(ctx context.Context) error { return do(ctx, i, l) })
	}
	err := errors.Unwrap(g.Wait()) // without the name of the goroutine
	if err != nil && ctx.Err() == nil {
		run.Sleep(f.watchers.Context(), 2*pingEvery, nil) // a lost host makes others fail, perhaps before it is missed
	}
	if lost := f.lost.Load(); lost != nil {
		err = *lost
	}
	return cmp.Or(context.Cause(ctx), err)
}

// Close ends all agents, and returns when they have cleaned up.
func (f *Fleet) Close() error {
	f.watchers.Cancel()
	_ = f.watchers.Wait() // the call that a loss has ended has reported it
	g := run.New(context.Background(), "hosts")
	for _, l := range f.all() {
		g.Go(l.Name, func(context.Context) error { return l.close() })
	}
	return errors.Join(g.Wait(), host.RemoveAll(f.logs))
}

// Machines implements [harness.Elsewhere].
func (f *Fleet) Machines() (all []results.Machine) {
	for _, l := range f.all() {
		all = append(all, results.Machine{Name: l.Name, Role: l.role, Address: l.Address, Env: l.welcome.Env, Probe: l.probe})
	}
	return all
}

// Probe measures the limits of all nodes at once, and returns those of the first.
func (f *Fleet) Probe(ctx context.Context, budget time.Duration) (results.Probe, error) {
	probes := make([]results.Probe, len(f.nodes))
	err := f.each(ctx, f.nodes, func(ctx context.Context, i int, l *link) error {
		l.probe = &probes[i].Start
		return l.call(ctx, "Probe", budget, &probes[i])
	})
	if err != nil {
		return results.Probe{}, err
	}
	return probes[0], nil
}

// startNodes starts a new cluster for a workload, and returns its name server.
func (f *Fleet) startNodes(ctx context.Context, nodes []*link, w harness.Workload) (nameServer string, err error) {
	place := cluster.Placement{Ports: make([]int, len(nodes))}
	for _, l := range nodes {
		place.Hosts = append(place.Hosts, l.Address)
	}
	for _, l := range f.all() {
		place.Admins = append(append(place.Admins, l.Address), l.welcome.Addresses...)
	}
	slices.Sort(place.Admins)
	place.Admins = slices.Compact(place.Admins)
	err = f.each(ctx, nodes, func(ctx context.Context, i int, l *link) error {
		return l.call(ctx, "Ports", l.Address, &place.Ports[i])
	})
	if err != nil {
		return "", err
	}

	w.MaxBytes = 1 << 30 // no bound is known, so ask for the least that makes sense
	found := make([]string, len(nodes))
	err = f.each(ctx, nodes, func(ctx context.Context, i int, l *link) error {
		spec := wire.SpecOf(w.Cell, w.SegmentBytes)
		own := place
		own.Here = i
		spec.Placement = &own
		return l.call(ctx, "Start", Launch{spec, w.NeedBytes() / int64(len(nodes))}, &found[i])
	})
	if err != nil {
		return "", err
	}
	return found[0], nil
}

// Measure implements [harness.Elsewhere].
func (f *Fleet) Measure(ctx context.Context, t harness.Task, progress func(harness.Progress)) (*harness.Outcome, error) {
	progress(harness.Progress{Part: t.Part, Phase: results.PhasePrepare})
	var nodes []*link
	if t.Workload.Cell.Extra[wire.FactorTarget] == "" {
		nodes = f.nodes[:t.Workload.Nodes()]
		nameServer, err := f.startNodes(ctx, nodes, t.Workload)
		if err != nil {
			return nil, err
		}
		t.Workload.Cell = t.Workload.Cell.With(map[string]string{wire.FactorTarget: nameServer, factor.Disposable: "yes"})
	}
	shares := t.Split(len(f.loads))
	loads := f.loads[:len(shares)]
	shown := run.New(ctx, "hosts/progress")
	shown.Go("show", func(ctx context.Context) error {
		for range run.Ticks(ctx, pingEvery) {
			showLoads(loads, progress)
		}
		return nil
	})
	defer func() {
		shown.Cancel()
		_ = shown.Wait() // it does not fail
	}()

	err := f.each(ctx, loads, func(ctx context.Context, i int, l *link) error { return l.call(ctx, "Prepare", shares[i], &None{}) })
	if err == nil && t.Workload.Cell.Extra[harness.FactorCache] != "" {
		err = f.callAll(ctx, nodes, "DropCache")
	}
	if err != nil {
		return nil, err
	}

	measured := make([]Measured, len(loads))
	usage := make([]harness.NodeUsage, len(nodes))
	err = f.each(ctx, slices.Concat(loads, nodes), func(ctx context.Context, i int, l *link) (err error) {
		if i < len(loads) {
			return l.call(ctx, "Run", None{}, &measured[i])
		}
		usage[i-len(loads)], err = readUsage(ctx, l, t.Workload)
		return err
	})
	if err == nil {
		err = f.callAll(ctx, nodes, "Stop")
	}
	if err != nil {
		return nil, err
	}
	out, err := merge(t, loads, measured, usage)
	if err == nil {
		progress(harness.Measured(out.Result))
	}
	return out, err
}

func (f *Fleet) callAll(ctx context.Context, links []*link, method string) error {
	return f.each(ctx, links, func(ctx context.Context, _ int, l *link) error { return l.call(ctx, method, None{}, &None{}) })
}

// showLoads reports the phase of the first load with the rate of all.
func showLoads(loads []*link, progress func(harness.Progress)) {
	first := loads[0].state.Load()
	if first == nil || first.Phase == "" || first.Phase == harness.PhaseMeasured {
		return
	}
	all := *first
	for _, l := range loads[1:] {
		all.P99US = 0 // percentiles cannot be added
		all.RatePerS += cmp.Or(l.state.Load(), &harness.Progress{}).RatePerS
	}
	progress(all)
}

// readings bounds the times that the counters of a node are read in one part.
const readings = 200

// readUsage reads the counters of a node during the measured phase of a load that begins now.
func readUsage(ctx context.Context, l *link, w harness.Workload) (harness.NodeUsage, error) {
	usage := harness.NodeUsage{Name: l.Name}
	from := time.Now().Add(w.Warmup)
	n := min(max(w.Duration/time.Second, 1), readings)
	for i := range n + 1 {
		run.Sleep(ctx, time.Until(from.Add(w.Duration/n*i)), nil)
		u := new(harness.Usage)
		if err := l.call(ctx, "Usage", None{}, u); err != nil {
			return usage, err
		}
		usage.Readings = append(usage.Readings, *u)
	}
	return usage, nil
}

// merge makes one outcome of those of all hosts.
func merge(t harness.Task, loads []*link, measured []Measured, usage []harness.NodeUsage) (*harness.Outcome, error) {
	var shares []*harness.Outcome
	var uses []results.HostUse
	for i, m := range measured {
		hists, err := results.DecodeHists(m.Hists)
		if err != nil {
			return nil, fmt.Errorf("host %s: %w", loads[i].Name, err)
		}
		shares = append(shares, &harness.Outcome{Result: m.Result, Hists: hists, Rows: m.Rows, Config: m.Config, Spectrum: m.Spectrum})
		uses = append(uses, harness.LoadUse(loads[i].Name, loads[i].welcome.Env.Host.CPUs, m.Result))
	}
	out := t.Merge(shares)
	harness.SetNodes(out.Result, usage)
	out.Result.Hosts = append(out.Result.Hosts, uses...)
	if v := out.Result.Verify; v != nil && len(usage) > 0 && !harness.Steady(t.Workload.Cell) {
		v.NoScan = "read back over the network, by the hosts that made the load"
	}
	return out, nil
}
