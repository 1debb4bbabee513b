package failover

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/lab/running"
	"rmq/internal/measure/results"
	"rmq/internal/wire/remoting"
)

// foreign is an external cluster on this machine, such as Apache's DLedger group: one broker name whose nodes listen
// on loopback. Its processes are found by their ports. A process that an event has ended is started again with its
// earlier command line, directory and environment, and keeps running after the run. It implements [Target].
type foreign struct {
	o      *Options
	dir    string // for the output of restarted processes
	net    *remoting.Client
	nodes  []string
	struck *cluster.Adopted // the process that the last event hit
	ended  bool             // the event has ended struck, and it has not been started again
	thaw   *time.Timer      // ends a freeze
}

// findForeign finds the nodes of the only broker name that is registered at a NameServer.
func findForeign(ctx context.Context, o *Options, dir string) (Target, error) {
	clientOpts := remoting.ClientOptions{Name: "failover-target", DialTimeout: time.Second}
	net, err := o.Driver.Client(context.WithoutCancel(ctx), clientOpts)
	if err != nil {
		return nil, err
	}

	t := &foreign{
		o:   o,
		dir: dir,
		net: net,
	}
	brokers, err := t.brokers(ctx)
	if err == nil && len(brokers) == 0 {
		err = fmt.Errorf("--target=%s knows no broker", o.Target)
	}
	for _, addr := range brokers {
		t.nodes = append(t.nodes, addr)
		if err == nil && wire.Listener(addr) == 0 {
			err = fmt.Errorf("no process of this machine listens on %s: events befall processes here only", addr)
		}
	}
	if err != nil {
		return nil, errors.Join(err, net.Close())
	}
	return t, nil
}

// brokers returns the addresses of the nodes by id; 0 is the leader.
func (t *foreign) brokers(ctx context.Context) (map[int64]string, error) {
	found, err := running.Find(ctx, t.net, t.o.Target, t.o.Cluster)
	if err != nil {
		return nil, err
	}
	if len(found.Sets) > 1 {
		return nil, fmt.Errorf("--target=%s knows %d broker names: events are injected into one only",
			t.o.Target, len(found.Sets))
	}
	for _, b := range found.Sets {
		return b.BrokerAddrs, nil
	}
	return nil, nil
}

func (t *foreign) NameServer() string { return t.o.Target }

func (t *foreign) Nodes() []string { return t.nodes }

// Leader implements [Target]. It waits for a node with id 0 whose process is listening.
func (t *foreign) Leader(ctx context.Context) (id, addr string, err error) {
	err = repeat.Until(ctx, patience, 20*time.Millisecond, func() error {
		brokers, err := t.brokers(ctx)
		if addr = brokers[0]; err == nil && wire.Listener(addr) == 0 {
			return fmt.Errorf("no node leads: the NameServer lists %v", brokers)
		}
		return err
	})
	return addr, addr, err
}

func (t *foreign) Log(ctx context.Context) int64 {
	_, addr, err := t.Leader(ctx)
	if err != nil {
		return 0
	}
	first, last, _ := cluster.LogSpan(ctx, t.net, addr) // 0 after an error
	return last - first
}

func (t *foreign) Strike(ctx context.Context, event string) (began time.Time, err error) {
	_, addr, err := t.Leader(ctx)
	if err != nil {
		return began, err
	}
	if t.struck, err = cluster.Adopt(wire.Listener(addr)); err != nil {
		return began, fmt.Errorf("process at %s: %w", addr, err)
	}

	began = time.Now()
	struck := t.struck
	switch event {
	case results.FailKill:
		err = struck.Signal(syscall.SIGKILL)
		t.ended = err == nil
		return began, err
	case results.FailStop:
		err = struck.Signal(syscall.SIGTERM)
		t.ended = err == nil
		return began, err
	case results.FailFreeze:
		t.thaw = time.AfterFunc(t.o.Freeze, func() {
			_ = struck.Signal(host.SIGCONT) // a stopped process cannot exit meanwhile
		})
		return began, struck.Signal(host.SIGSTOP)
	}
	return began, fmt.Errorf("event %q is unknown", event)
}

// Heal implements [Target]. It restarts the ended process and returns when the NameServer lists as many nodes as
// before.
func (t *foreign) Heal(ctx context.Context) error {
	if t.ended {
		if err := t.startAgain(ctx); err != nil {
			return err
		}
	}

	return repeat.Until(ctx, 2*patience, 50*time.Millisecond, func() error {
		brokers, err := t.brokers(ctx)
		if err == nil && (len(brokers) < len(t.nodes) || brokers[0] == "") {
			return fmt.Errorf("%d of %d nodes are known", len(brokers), len(t.nodes))
		}
		return err
	})
}

// startAgain starts the process that an event has ended.
func (t *foreign) startAgain(ctx context.Context) error {
	err := repeat.Until(ctx, patience, 10*time.Millisecond, func() error {
		if t.struck.Running() {
			return fmt.Errorf("process %d has not ended", t.struck.PID)
		}
		return repeat.Final(t.struck.StartAgain(ctx, filepath.Join(t.dir, "target.log")))
	})
	t.ended = err != nil
	return err
}

// Stop implements [Target]. It leaves the cluster running with all its nodes, even if the run was interrupted during
// an event.
func (t *foreign) Stop() (err error) {
	if t.thaw != nil && t.thaw.Stop() {
		_ = t.struck.Signal(host.SIGCONT) // the run has ended within a freeze
	}
	if t.ended {
		err = t.startAgain(context.Background())
	}
	return errors.Join(err, t.net.Close())
}
