package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/lab/wan"
	"rmq/internal/replica/status"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/replication"
	"rmq/replication/modes"
)

// Spec configures how the brokers of a [Cluster] keep their log.
type Spec struct {
	Flush, Write string   // levels of the factors flush and write
	Repl         string   // of the factor repl: a name in package modes
	SegmentBytes int64    // 0: the broker's default
	Links        bool     // a [Link] for each way between two nodes: takes programs built with the tag faults
	Disks        bool     // brokers obey [Node.SetDiskRules]: takes the same programs
	Machines     bool     // brokers allow [Cluster.MachineOf]
	Conf         []string // more lines for the configuration of every broker
	NameServers  int      // 0: one
	Pages        bool     // brokers serve HTTP

	// NameServerLinks puts a [Link] between each broker and each name server. Its To is [NameServerID].
	NameServerLinks bool

	// Beside makes these brokers a further master of another cluster, with its name servers and the given brokerName.
	Beside *Cluster
	Name   string

	Network   wan.Shape  // between the replicas
	Placement *Placement // nil: all nodes run on this machine
}

// Placement puts each broker on a machine of its own, and the name server beside the first. Every machine starts the
// same cluster, and launches only its own nodes.
type Placement struct {
	Hosts  []string // IP addresses
	Ports  []int    // the first of [PlacedPorts] free ports on each host
	Here   int      // the index of this machine
	Admins []string // the IP addresses of all machines that take part
}

const portsEach = 5 // of a broker: fast port, (unused), broker, high availability, HTTP

// PlacedPorts is the number of ports that a host needs: name server, broker, member of a group.
const PlacedPorts = 1 + portsEach + 1

// Nodes returns the number of brokers that keep the log.
func (s Spec) Nodes() int {
	return s.Mode().Nodes
}

// Mode returns the replication mode; none if Repl is empty.
func (s Spec) Mode() modes.Mode {
	return modes.Named(cmp.Or(s.Repl, modes.None))
}

// Cluster is name servers and the brokers of ours round one log, each a child process with a directory of its own, on
// ports of 127.0.0.1. Its methods are for one goroutine at a time, [Node.Running] apart.
type Cluster struct {
	NameServer  string // the address of the first
	NameServers []*Node
	Nodes       []*Node // brokers
	Spec        Spec
	Programs    Programs

	dir      string
	client   *remoting.Client
	links    []*Link
	wan      wan.Links
	machines []*Machine
}

// name returns that of the broker, and of the raft group.
func (s Spec) name() string { return cmp.Or(s.Name, "broker-a") }

// Start starts a cluster with its files in dir and returns when it takes messages and every replica is in sync.
func Start(ctx context.Context, p Programs, dir string, spec Spec) (*Cluster, error) {
	c, err := New(ctx, p, dir, spec)
	if err != nil {
		return nil, err
	}
	if err := c.Launch(ctx); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// Launch starts all nodes of a cluster that [New] has laid out, and waits as [Start] does.
func (c *Cluster) Launch(ctx context.Context) error {
	for _, n := range slices.Concat(c.NameServers, c.Nodes) {
		if !n.elsewhere {
			if err := n.Launch(ctx); err != nil {
				return err
			}
		}
		// The name servers come first and must answer before a broker starts.
		code := codec.RequestGetBrokerClusterInfo
		if n.Store != "" {
			if c.Spec.Mode().HasMembers() {
				// Each member waits for the others, so all must be launched first.
				continue
			}
			// A slave looks its master up at the name server, so the master must be up before the slave starts.
			code = codec.RequestGetBrokerRuntimeInfo
		}
		if err := c.awaitAnswer(ctx, n, code); err != nil {
			return err
		}
	}
	return c.AwaitInSync(ctx)
}

// awaitAnswer returns when a node responds to a request, on whichever machine it runs.
func (c *Cluster) awaitAnswer(ctx context.Context, n *Node, code codec.RequestCode) error {
	if !n.elsewhere {
		return awaitAnswer(ctx, n.Process, n.Addr, code)
	}
	return c.watch().Await(ctx, n.program+" at "+n.Addr, func() (bool, string) {
		err := Ask(ctx, c.client, n.Addr, codec.NewRequest(code), nil)
		return err == nil, fmt.Sprint(err)
	})
}

// New chooses ports and writes the configuration of every node to dir. It starts none of them.
func New(ctx context.Context, p Programs, dir string, spec Spec) (_ *Cluster, err error) {
	if !spec.Mode().Known() {
		return nil, fmt.Errorf("replication mode %q: use one of %v", spec.Repl, modes.Names())
	}
	c := &Cluster{Spec: spec, Programs: p, dir: dir}
	options := remoting.ClientOptions{Name: "wire-cluster", DialTimeout: time.Second}
	if c.client, err = remoting.NewClient(context.WithoutCancel(ctx), options); err != nil {
		return nil, err
	}
	if err := c.layOut(ctx); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// Status fetches the state of a node's log. It returns false if the node does not answer before ctx ends, or reports
// no state.
func (c *Cluster) Status(ctx context.Context, n *Node) (replication.Status, status.Hops, bool) {
	table, err := RuntimeInfo(ctx, c.client, n.Addr)
	if err != nil {
		return replication.Status{}, status.Hops{}, false
	}
	s, h, ok := status.ParseInfo(table)
	if len(c.Nodes) == 1 {
		s.Role = replication.Leader
		ok = true
	}
	return s, h, ok
}

func (c *Cluster) watch() Watch[Node] {
	return Watch[Node]{
		Mode:       c.Spec.Mode(),
		Name:       c.Spec.name(),
		NameServer: c.NameServer,
		Client:     c.client,
		SlowLinks:  c.Spec.Network.BytesPerS != 0,
		Pause:      5 * time.Millisecond,
		Nodes:      c.Nodes,
		Addr:       func(n *Node) string { return n.Addr },
		Up:         (*Node).up,
		Status: func(ctx context.Context, n *Node) (replication.Status, bool) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			s, _, ok := c.Status(ctx, n)
			return s, ok
		},
		Failed: c.failed,
	}
}

// Leader returns the node that takes messages, waiting until one does.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	return c.LeaderBeside(ctx, nil)
}

// LeaderBeside is [Cluster.Leader] for all nodes but one.
func (c *Cluster) LeaderBeside(ctx context.Context, ignored *Node) (leader *Node, err error) {
	leader, _, err = c.watch().Leader(ctx, ignored)
	return leader, err
}

// AwaitInSync returns when a node leads, the NameServer lists it as master, and all other running nodes are connected
// and in sync. A pair with automatic failover must also have a witness.
func (c *Cluster) AwaitInSync(ctx context.Context) error {
	w := c.watch()
	return w.Await(ctx, "replicas in sync", func() (bool, string) { return w.InSync(ctx) })
}

// CaughtUp returns when every replica that runs holds what the leader had written when this was called.
func (c *Cluster) CaughtUp(ctx context.Context) error {
	return c.watch().CaughtUp(ctx)
}

// Dispatched waits until the queues of a node have all that its log holds.
func (c *Cluster) Dispatched(ctx context.Context, n *Node) error {
	return c.watch().Await(ctx, "queues", func() (bool, string) {
		table, err := RuntimeInfo(ctx, c.client, n.Addr)
		if err != nil {
			return false, err.Error()
		}
		behind := table["dispatchBehindBytes"]
		return behind == "0", fmt.Sprintf("those of %s are %s bytes behind", n.Addr, behind)
	})
}

// failed returns an error if a broker has exited with one.
func (c *Cluster) failed() error {
	for _, n := range c.Nodes {
		if n.Process != nil && !n.Running() && n.ExitCode() > 0 {
			return fmt.Errorf("%s: %w", n.ID, n.ended())
		}
	}
	return nil
}

// PIDs are the processes that run: the name server and the brokers.
func (c *Cluster) PIDs() (pids []int) {
	pids = append(pids, c.NameServerPID())
	for _, n := range c.Nodes {
		if n.Running() {
			pids = append(pids, n.PID())
		}
	}
	return pids
}

// Broker is the address of the first broker.
func (c *Cluster) Broker() string { return c.Nodes[0].Addr }

// NameServerPID is the process of the NameServer; 0 if it belongs to another cluster.
func (c *Cluster) NameServerPID() int {
	if len(c.NameServers) == 0 {
		return 0
	}
	return c.NameServers[0].PID()
}

// Restart stops all brokers and starts them as they were.
func (c *Cluster) Restart(ctx context.Context) error {
	if err := c.StopNodes(); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if err := n.Launch(ctx); err != nil {
			return err
		}
	}
	return c.AwaitInSync(ctx)
}

// StopNodes stops all brokers and waits for them. A leader stops before its followers, which confirm its last writes.
// Nodes that would elect another leader stop at once.
func (c *Cluster) StopNodes() error {
	var errs []error
	var asked []*Process
	if mode := c.Spec.Mode(); mode.Replicated() && !mode.FailsOver() && c.Spec.Placement == nil {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		leader, _ := c.watch().Lead(ctx)
		cancel()
		if leader != nil {
			errs = append(errs, leader.Stop(openTimeout))
		}
	}
	for _, n := range c.Nodes {
		if n.Running() {
			_ = n.Signal(host.SIGCONT)    // it may have been frozen
			_ = n.Signal(syscall.SIGTERM) // it may have ended
			asked = append(asked, n.Process)
		}
	}
	for _, p := range asked {
		errs = append(errs, p.AwaitEnd(openTimeout))
	}
	return errors.Join(errs...)
}

// Kill ends all processes at once, for a cluster whose files are of no more use. [Cluster.Stop] must follow.
func (c *Cluster) Kill() {
	for _, n := range slices.Concat(c.Nodes, c.NameServers) {
		if n.Running() {
			n.Kill()
		}
	}
}

// Stop ends all processes. A second call does nothing.
func (c *Cluster) Stop() error {
	errs := []error{c.StopNodes()}
	for _, n := range c.NameServers {
		if n.Running() {
			errs = append(errs, n.Stop(openTimeout))
		}
	}
	for _, l := range c.links {
		errs = append(errs, l.Close())
	}
	for _, m := range c.machines {
		m.release()
	}
	errs = append(errs, c.wan.Close())
	c.links = nil
	c.machines = nil
	c.wan = nil
	if c.client != nil {
		errs = append(errs, c.client.Close())
	}
	return errors.Join(errs...)
}
