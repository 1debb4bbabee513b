package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"rmq/internal/base/host"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
	"rmq/internal/wire/remoting"
)

// node is the part of a cluster that one agent runs.
type node struct {
	dir     string
	cluster *cluster.Cluster
	client  *remoting.Client
	leader  string
}

// Ports returns the first of the ports that a node needs at an address of this machine.
func (a *Agent) Ports(address string, first *int) (err error) {
	if *first, err = cluster.FreePorts(a.ctx, cluster.PlacedPorts, address); err != nil {
		return fmt.Errorf("%w: is %s an address of this host?", err, address)
	}
	return nil
}

// Launch describes a cluster.
type Launch struct {
	Spec      cluster.Spec
	NeedBytes int64 // of the disk, at least
}

// Start starts this machine's part of a cluster. It returns the name server once the whole cluster takes messages.
func (a *Agent) Start(l Launch, nameServer *string) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, _, free, err := host.Space(a.dir); err == nil && free < l.NeedBytes {
		return fmt.Errorf("%s has %s free and the run needs %s: free some space, name another --dir or use --retain",
			filepath.Dir(a.dir), results.FormatBytes(float64(free)), results.FormatBytes(float64(l.NeedBytes)))
	}
	n := &node{dir: filepath.Join(a.dir, "node")}
	a.node = n
	if err := os.Mkdir(n.dir, 0o755); err != nil {
		return err
	}
	if n.client, err = remoting.NewClient(a.ctx, remoting.ClientOptions{Name: "agent"}); err != nil {
		return err
	}
	if n.cluster, err = cluster.New(a.ctx, a.programs, n.dir, l.Spec); err != nil {
		return err
	}
	if err := n.cluster.Launch(a.ctx); err != nil {
		return err
	}
	leader, err := n.cluster.Leader(a.ctx)
	if err != nil {
		return err
	}
	n.leader = leader.Addr
	*nameServer = n.cluster.NameServer
	return nil
}

// Usage returns the counters of the machine and of its broker.
func (a *Agent) Usage(_ None, u *harness.Usage) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := a.node
	if own := n.cluster.Nodes[n.cluster.Spec.Placement.Here]; !own.Running() {
		return fmt.Errorf("the broker has ended: %s", own.LastLines())
	}
	var counters harness.Counters
	wire.Count(n.cluster, n.client, &counters, n.leader)
	*u = harness.ReadUsage(n.dir, counters)
	return nil
}

// DropCache takes the store out of the page cache.
func (a *Agent) DropCache(None, *None) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return harness.DropCache(a.node.dir)
}

// Stop ends the servers and removes their files.
func (a *Agent) Stop(None, *None) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := a.node
	a.node = nil
	return n.stop()
}

// stop is Stop. n may be nil, or started in part.
func (n *node) stop() (err error) {
	if n == nil {
		return nil
	}
	if n.cluster != nil {
		n.cluster.Kill()
		err = n.cluster.Stop()
	}
	if n.client != nil {
		err = errors.Join(err, n.client.Close())
	}
	return errors.Join(err, host.RemoveAll(n.dir))
}
