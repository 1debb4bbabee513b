package failover

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"rmq/bench/driver/wire"
	"rmq/internal/host"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/running"
	"rmq/internal/run"
	"rmq/remoting"
	"rmq/results"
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
	why := ""
	end := time.Now().Add(patience)
	for time.Now().Before(end) {
		if ctx.Err() != nil {
			return "", "", context.Cause(ctx)
		}
		brokers, err := t.brokers(ctx)
		switch addr := brokers[0]; {
		case err != nil:
			why = err.Error()
		case addr == "" || wire.Listener(addr) == 0:
			why = fmt.Sprintf("the NameServer says %v", brokers)
		default:
			return addr, addr, nil
		}
		run.Sleep(ctx, 20*time.Millisecond, nil)
	}
	return "", "", fmt.Errorf("waited %v for a leader: %s", patience, why)
}

func (t *foreign) Log(ctx context.Context) int64 {
	_, addr, err := t.Leader(ctx)
	if err != nil {
		return 0
	}
	info, err := wire.RuntimeInfo(ctx, t.net, addr)
	if err != nil {
		return 0
	}
	low, _ := strconv.ParseInt(info["commitLogMinOffset"], 10, 64) // 0 if absent
	high, _ := strconv.ParseInt(info["commitLogMaxOffset"], 10, 64)
	return high - low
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

	end := time.Now().Add(2 * patience)
	for {
		brokers, err := t.brokers(ctx)
		complete := len(brokers) >= len(t.nodes) && brokers[0] != ""
		if err == nil && complete {
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if time.Now().After(end) {
			late := fmt.Errorf("%d of %d nodes are known after %v", len(brokers), len(t.nodes), 2*patience)
			return errors.Join(late, err)
		}
		run.Sleep(ctx, 50*time.Millisecond, nil)
	}
}

// startAgain starts the process that an event has ended.
func (t *foreign) startAgain(ctx context.Context) error {
	end := time.Now().Add(patience)
	for t.struck.Running() {
		if time.Now().After(end) || ctx.Err() != nil {
			return fmt.Errorf("process %d has not ended after %v", t.struck.PID, patience)
		}
		run.Sleep(ctx, 10*time.Millisecond, nil)
	}
	log := filepath.Join(t.dir, "target.log")
	if err := t.struck.StartAgain(ctx, log); err != nil {
		return err
	}
	t.ended = false
	return nil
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
