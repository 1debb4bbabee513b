package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// The faults of a sick leader.
const (
	// MTUBytes lets heartbeats pass, but not even one message of 1 KiB.
	MTUBytes = 1000
	// LeaderSyncDelay is short enough that no send times out.
	LeaderSyncDelay = 300 * time.Millisecond
	// AllSyncDelay is three times the default raftHeartbeatTimeout, as on a throttled cloud disk.
	AllSyncDelay = 900 * time.Millisecond
)

// Injector injects events, such as [results.FaultStop], into a cluster, one after the other. For one goroutine.
type Injector struct {
	*cluster.Cluster
	Freeze time.Duration // how long a node is frozen
	Delay  time.Duration // of a slow replica, each way
	Wait   time.Duration // for a node that was stopped to end, before it is killed; 0: a minute

	Struck *cluster.Node // the leader that the last event hit
	event  string
	later  *run.Group // the later steps of the event; nil between events
}

// Strike injects an event at the node that leads, and returns the time at which the event began. Later steps of the
// event, such as the end of a freeze, run in the background until [Injector.Rest].
func (x *Injector) Strike(ctx context.Context, event string) (began time.Time, err error) {
	n, err := x.Leader(ctx)
	if err != nil {
		return began, err
	}
	x.event = event
	x.Struck = n
	// The later steps outlive ctx; Rest waits for them.
	x.later = run.New(context.WithoutCancel(ctx), "fault/event")

	began = time.Now()
	switch event {
	case results.FaultKill:
		err = n.Signal(syscall.SIGKILL)
		x.later.Go("after", func(ctx context.Context) error { return x.Replace(ctx, n) })
	case results.FaultStop:
		err = n.Signal(syscall.SIGTERM)
		x.later.Go("after", func(ctx context.Context) error { return x.Replace(ctx, n) })
	case results.FaultFreeze:
		err = n.Signal(host.SIGSTOP)
		x.later.Go("thaw", func(ctx context.Context) error {
			return errors.Join(cluster.Pause(ctx, x.Freeze), n.Signal(host.SIGCONT))
		})
	case results.FaultHandover:
		x.later.Go("handover", func(ctx context.Context) error {
			if !x.Spec.Mode().FailsOver() {
				return x.Promote(ctx, n)
			}
			return x.admin(ctx, "transferLeader", "-n", x.NameServer, "-b", n.Addr)
		})
	case results.FaultPartition:
		for _, l := range x.Links(n.ID) {
			l.Cut(true)
		}
	case results.FaultSlow:
		for _, l := range x.Links(x.other(n).ID) {
			l.Delay(x.Delay)
		}
	case results.FaultMTU:
		for _, l := range x.Links(n.ID) {
			if l.From == n.ID {
				l.LimitMTU(MTUBytes)
			}
		}
	case results.FaultSlowLeaderDisk:
		err = n.DelaySyncs(LeaderSyncDelay)
	case results.FaultSlowAllDisks:
		for _, n := range x.Nodes {
			err = errors.Join(err, n.DelaySyncs(AllSyncDelay))
		}
	default:
		return began, fmt.Errorf("event %q is unknown", event)
	}
	return began, err
}

// Heal ends the event, and starts the node that the event has ended. It does not wait until that has caught up.
func (x *Injector) Heal(ctx context.Context) error {
	if err := x.Rest(); err != nil {
		return err
	}
	switch x.event {
	case results.FaultKill, results.FaultStop:
		if !x.Struck.Running() {
			return x.Struck.Launch(ctx)
		}
	case results.FaultPartition:
		for _, l := range x.Links("") {
			l.Cut(false)
		}
	case results.FaultSlow:
		for _, l := range x.Links("") {
			l.Delay(0)
		}
	case results.FaultMTU:
		for _, l := range x.Links("") {
			l.LimitMTU(0)
		}
	case results.FaultSlowLeaderDisk, results.FaultSlowAllDisks:
		for _, n := range x.Nodes {
			if err := n.SetDiskRules(); err != nil {
				return err
			}
		}
	}
	return nil
}

// Rest waits for the later steps of the event.
func (x *Injector) Rest() error {
	if x.later == nil {
		return nil
	}
	err := x.later.Wait()
	x.later = nil
	return err
}

// Replace acts as an operator does when the process of the leader has ended: it starts a single broker again, and
// promotes a slave. A mode that fails over needs no operator. Dual write acknowledges nothing with one copy, so the
// node that has ended is started again at once, as the slave of the other.
func (x *Injector) Replace(ctx context.Context, n *cluster.Node) error {
	patience := cmp.Or(x.Wait, time.Minute)
	if err := n.AwaitEnd(patience); errors.Is(err, cluster.ErrKilled) {
		return err // any other way to end is part of the event
	}
	if x.Spec.Mode().FailsOver() {
		return nil
	}
	if x.Spec.Mode().HasSlaves() {
		if err := x.Promote(ctx, n); err != nil {
			return err
		}
	}
	if mode := x.Spec.Mode(); !mode.Replicated() || mode.WaitsForSlave() {
		return n.Launch(ctx)
	}
	return nil
}

func (x *Injector) other(than *cluster.Node) *cluster.Node {
	i := slices.IndexFunc(x.Nodes, func(n *cluster.Node) bool { return n != than })
	return x.Nodes[i]
}

// Promote makes the other node of a pair its master.
func (x *Injector) Promote(ctx context.Context, master *cluster.Node) error {
	return x.admin(ctx, "promote", "-n", x.NameServer, "-b", x.other(master).Addr, "--accept-loss")
}

func (x *Injector) admin(ctx context.Context, args ...string) error {
	if out, err := x.Programs.Admin(ctx, args...); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
