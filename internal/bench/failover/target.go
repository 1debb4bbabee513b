package failover

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// Target is the cluster that events strike. For one goroutine.
type Target interface {
	NameServer() string
	Nodes() []string // where clients reach them
	// Leader waits for a leader and returns its id and address.
	Leader(ctx context.Context) (id, addr string, err error)
	// Strike applies an event to the leader and returns the time at which it began. Later steps of the event, such as
	// the end of a freeze, run in the background.
	Strike(ctx context.Context, event string) (began time.Time, err error)
	// Heal ends the event, restarts the nodes that it stopped, and returns when all nodes are in sync.
	Heal(ctx context.Context) error
	// Log returns the size of the log in bytes.
	Log(ctx context.Context) int64
	Stop() error
}

// roleReporter is a [Target] that can report the role changes of its nodes.
type roleReporter interface {
	// Roles returns when the nodes noticed the last event, which began at at, and when one led after it.
	Roles(at time.Time) (roleTimes, error)
}

// own is a cluster of our brokers. It implements [Target] and [roleReporter].
type own struct{ *fault.Injector }

// rig is the equipment that a cluster needs for an event. Each kind would distort the events that do not need it.
type rig int

const (
	noRig   rig = iota
	linkRig     // proxies between the nodes, which accept connections that a dead process would refuse
	diskRig     // brokers that look for new rules at each call to their files
)

func rigOf(event string) rig {
	switch play := fault.Event(event).Play; {
	case play.Links:
		return linkRig
	case play.Faults:
		return diskRig
	}
	return noRig
}

// start starts or finds the cluster under test.
func (o *Options) start(ctx context.Context, dir string, with rig) (Target, error) {
	switch {
	case o.Start != nil:
		return o.Start(ctx, dir, with == linkRig)
	case o.Target != "":
		return findForeign(ctx, o, dir)
	}
	return startOwn(ctx, o, dir, with)
}

// startOwn starts our brokers in dir.
func startOwn(ctx context.Context, o *Options, dir string, with rig) (Target, error) {
	d := o.Driver
	d.FaultsDir = o.FaultsDir
	if d.TLS != nil {
		d.BrokerConf = append(slices.Clone(d.BrokerConf), "useTLS=true") // between the nodes too
	}

	spec := cluster.Spec{
		Flush:        o.Flush,
		Write:        cmp.Or(o.Write, "pwrite"),
		Conf:         factor.Conf(o.Extra),
		Repl:         o.Repl,
		SegmentBytes: o.SegmentBytes,
		Links:        with == linkRig,
		Disks:        with == diskRig,
	}
	// A master that still reaches its witness would continue alone, and nothing would fail over.
	spec.NameServerLinks = spec.Links && spec.Mode().TakesOver
	cl, err := wire.Start(ctx, d, dir, spec)
	if err != nil {
		return nil, err
	}
	injector := &fault.Injector{
		Cluster: cl,
		Freeze:  o.Freeze,
		Delay:   o.Delay,
	}
	return own{injector}, nil
}

// cannot returns the reason why an event is impossible in this setup, "" if it is possible.
func (o *Options) cannot(event string) string {
	if o.Start != nil {
		if results.SickEvent(event) {
			return "it takes brokers that the run starts itself"
		}
		return ""
	}
	if o.Target != "" {
		switch event {
		case results.FailKill, results.FailStop, results.FailFreeze:
			return ""
		}
		return "it cannot be done to an external cluster"
	}

	// The fault table has no cell for an event that does not apply to the mode.
	row := fault.Event(event)
	switch {
	case event == results.FailMTU && modes.Named(o.Repl).TakesOver:
		return "it narrows the connections that a leader opens, and a master opens none"
	case modes.Named(o.Repl).FailsOver(), row.Promise(fault.Mode(o.Repl, o.Flush)) != fault.NoCell:
	case !modes.Named(o.Repl).Replicated():
		return "there is one node only"
	default:
		return "who leads is not elected: nothing takes over when the nodes do not hear each other"
	}

	// The remaining events need special programs, or a command of mqadmin.
	pair := modes.Named(o.Repl).HasSlaves() && !modes.Named(o.Repl).FailsOver()
	switch {
	case rigOf(event) != noRig:
		brokers, _ := filepath.Glob(filepath.Join(o.FaultsDir, "mqbroker"))
		if o.FaultsDir == "" || len(brokers) == 0 {
			return "it takes programs whose links can be cut and whose disks can be slowed: " +
				"build them with `make build-faults` or `make bench-failover`, or name others with --faults-dir"
		}
	case event == results.FailHandover && !pair:
		return o.lacks("transferLeader")
	case event != results.FailFreeze && pair:
		return o.lacks("promote")
	}
	return ""
}

// lacks returns the reason why the installed mqadmin cannot run a command, "" if it can.
func (o *Options) lacks(command string) string {
	programs := cluster.Programs{Dir: o.Driver.BinDir}
	out, err := programs.Admin(context.Background(), command, "--help")
	switch {
	case err != nil && out == "":
		return err.Error()
	case err != nil || !strings.Contains(out, "mqadmin "+command):
		// For an unknown command, --help prints the general help.
		return "mqadmin does not know " + command
	}
	return ""
}

func (t own) NameServer() string { return t.Cluster.NameServer }

func (t own) Nodes() (addrs []string) {
	for _, n := range t.Cluster.Nodes {
		addrs = append(addrs, n.Addr)
	}
	return addrs
}

func (t own) Leader(ctx context.Context) (id, addr string, err error) {
	n, err := t.Cluster.Leader(ctx)
	if err != nil {
		return "", "", err
	}
	return n.ID, n.Addr, nil
}

func (t own) Log(ctx context.Context) int64 {
	n, err := t.Cluster.Leader(ctx)
	if err != nil {
		return 0
	}
	s, _, _ := t.Status(ctx, n)
	return s.Written
}

func (t own) Roles(at time.Time) (roleTimes, error) {
	return roles(t.Cluster.Nodes, t.Struck, at)
}

func (t own) Stop() error {
	return errors.Join(t.Rest(), t.Cluster.Stop())
}

func (t own) Heal(ctx context.Context) error {
	if err := t.Injector.Heal(ctx); err != nil {
		return err
	}
	return t.AwaitInSync(ctx)
}
