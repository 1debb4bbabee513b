// Package sim runs name servers and brokers in the process of a test, with the verbs of package cluster.
//
// A cluster is in memory, where it also runs under a virtual clock, or on loopback sockets and a real directory.
// Kills, power cuts and cut links need one in memory: nothing else can take sockets and files from a goroutine.
//
//	cluster.go     the brokers round one log, and their layout
//	wait.go        waits for a leader and for replicas
//	node.go        a machine on which a broker starts, ends and starts again
//	nameserver.go  the same for a name server
//	testing.go     servers that stop with their test
package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"strings"
	"sync"

	"rmq/internal/base/config"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/memnet"
	"rmq/replication/modes"
)

// The machines of a network in memory, beside those of the brokers.
const (
	NameServerIP = "10.0.0.8"
	ClientIP     = "10.0.0.9" // may administer
)

const loopback = "127.0.0.1"

// Conf is the configuration of a server. A key with an empty value has its default.
type Conf map[string]string

// Set adds lines of the form key=value, and returns c.
func (c Conf) Set(lines ...string) Conf {
	for _, line := range lines {
		key, value, _ := strings.Cut(line, "=")
		c[key] = value
	}
	return c
}

func (c Conf) flags() (all []config.Setting) {
	for key, value := range c {
		if value != "" {
			all = append(all, config.Setting{Key: key, Value: value, From: config.FromFlag(key)})
		}
	}
	return all
}

func noEnv(string) string { return "" }

// Spec configures a [Cluster]. The zero value is a name server and one broker, in memory.
type Spec struct {
	Repl   string       // a name in package modes; "": none
	Name   string       // brokerName; "": broker-a
	Conf   Conf         // overrides the layout at every broker
	Dir    string       // for a cluster on loopback sockets; "": in memory
	Logger *slog.Logger // nil: silent

	// With any of these, the cluster has no name server of its own.
	Beside       *Cluster // shares its network and its name server
	NameServer   string   // the address of one that the test runs
	NoNameServer bool     // slaves get the address of their master instead
}

// Mode returns the replication mode.
func (s Spec) Mode() modes.Mode { return modes.Named(cmp.Or(s.Repl, modes.None)) }

// Cluster is a name server and the brokers round one log. Its methods are for one goroutine at a time, [Cluster.Lead] apart.
type Cluster struct {
	Spec       Spec        // with its defaults, and the address of the name server
	Net        *memnet.Net // nil on loopback sockets
	NameServer *NameServer // its own, or nil
	Nodes      []*Node

	subnets *int           // of Net that are in use
	killed  sync.WaitGroup // brokers whose goroutines have yet to end
}

// Start starts a cluster, and returns when it takes messages and every replica is in sync.
func Start(ctx context.Context, spec Spec) (*Cluster, error) {
	c, err := New(ctx, spec)
	if err != nil {
		return nil, err
	}
	if err := c.Launch(ctx); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// New gives every node its addresses and its configuration. It starts none of them.
func New(ctx context.Context, spec Spec) (c *Cluster, err error) {
	if !spec.Mode().Known() {
		return nil, fmt.Errorf("replication mode %q: use one of %v", spec.Repl, modes.Names())
	}
	spec.Name = cmp.Or(spec.Name, "broker-a")
	spec.Logger = cmp.Or(spec.Logger, slog.New(slog.DiscardHandler))
	c = &Cluster{Spec: spec, subnets: new(int)}
	switch other := spec.Beside; {
	case other != nil:
		c.Net = other.Net
		c.subnets = other.subnets
		c.Spec.NameServer = other.Spec.NameServer
	case spec.Dir == "":
		c.Net = memnet.New()
	}
	if c.Spec.NameServer == "" && !spec.NoNameServer {
		if c.NameServer, err = newNameServer(ctx, c.Net, spec.Dir, spec.Logger); err != nil {
			return nil, err
		}
		c.Spec.NameServer = c.NameServer.Addr
	}
	for i := range spec.Mode().Nodes {
		c.Nodes = append(c.Nodes, c.newNode(modes.NodeID(i)))
	}
	return c, c.Move(ctx)
}

func (c *Cluster) newNode(id string) *Node {
	n := &Node{ID: id, cluster: c, Conf: Conf{
		"brokerName":  c.Spec.Name,
		"namesrvAddr": c.Spec.NameServer,

		// Small files keep a start cheap.
		"mappedFileSizeCommitLog":    "1048576",
		"mappedFileSizeConsumeQueue": "20000",
		"maxHashSlotNum":             "1000",
		"maxIndexNum":                "4000",
	}}
	n.Options.Logger = c.Spec.Logger.With("node", c.Spec.Name+"/"+id)
	if c.Net != nil {
		n.Store = "/store"
		n.Disk = vfstest.NewHeap()
		n.Conf.Set("anonymousAdminFrom=" + ClientIP)
		return n
	}
	n.Store = filepath.Join(c.Spec.Dir, c.Spec.Name)
	if c.Spec.Mode().Replicated() {
		n.Store += "-" + id
	}
	// This machine or its disk may be busy, which must neither fail a send nor change the leader.
	n.Conf.Set("syncFlushTimeout=30000", "slaveTimeout=30000", "raftHeartbeatTimeout=2000", "controllerHeartBeatTimeoutMills=10000")
	return n
}

// Move gives all brokers new addresses, as new containers have. They must not run.
func (c *Cluster) Move(ctx context.Context) error {
	var peers []string
	for i, n := range c.Nodes {
		if err := n.place(ctx, fmt.Sprintf("10.%d.0.%d", *c.subnets, i+1)); err != nil {
			return err
		}
		peers = append(peers, n.Peer)
	}
	*c.subnets++
	for i, n := range c.Nodes {
		n.Conf.Set(c.Spec.Mode().Keys(c.Spec.Name, i, peers)...)
		if i > 0 && c.Spec.NoNameServer && c.Spec.Mode().HasSlaves() {
			n.Conf["haMasterAddress"] = peers[0]
		}
		maps.Copy(n.Conf, c.Spec.Conf)
	}
	return nil
}

// Launch starts all nodes that do not run, and waits as [Start] does.
func (c *Cluster) Launch(ctx context.Context) error {
	if ns := c.NameServer; ns != nil && !ns.Running() {
		if err := ns.Launch(ctx); err != nil {
			return err
		}
	}
	for _, n := range c.Nodes {
		if n.Running() {
			continue
		}
		if err := n.Launch(ctx); err != nil {
			return fmt.Errorf("start %s of %s: %w", n.ID, c.Spec.Name, err)
		}
	}
	return c.AwaitInSync(ctx)
}

// Restart stops all brokers and starts them as they were.
func (c *Cluster) Restart(ctx context.Context) error {
	if err := c.StopNodes(); err != nil {
		return err
	}
	return c.Launch(ctx)
}

// StopNodes stops all brokers. A leader stops before its followers, which confirm its last writes. Nodes that would
// elect another leader stop at once: the last of them would otherwise wait in vain for a majority.
func (c *Cluster) StopNodes() error {
	errs := make([]error, len(c.Nodes))
	if leader := c.Lead(); leader != nil && !c.Spec.Mode().FailsOver() {
		errs = append(errs, leader.Stop())
	}
	var stopping sync.WaitGroup
	for i, n := range c.Nodes {
		stopping.Go(func() { errs[i] = n.Stop() })
	}
	stopping.Wait()
	return errors.Join(errs...)
}

// Kill is [Node.Kill] of all brokers. [Cluster.Stop] must follow in the end.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// Stop stops all nodes, and waits for the goroutines of killed ones. A second call does nothing.
func (c *Cluster) Stop() error {
	err := c.StopNodes()
	if c.NameServer != nil {
		err = errors.Join(err, c.NameServer.Stop())
	}
	c.killed.Wait()
	return err
}

// Cut stops all bytes between the machines with two IP addresses, or lets them pass again.
func (c *Cluster) Cut(a, b string, yes bool) {
	needMemory(c.Net)
	c.Net.Cut(c.Net.Host(a), c.Net.Host(b), yes)
}

// Isolate is [Cluster.Cut] between a node and its peers, the name server and [ClientIP].
func (c *Cluster) Isolate(n *Node, yes bool) {
	for _, other := range c.Nodes {
		if other != n {
			c.Cut(n.IP, other.IP, yes)
		}
	}
	c.Cut(n.IP, ClientIP, yes)
	c.Cut(n.IP, NameServerIP, yes)
}

func needMemory(net *memnet.Net) {
	if net == nil {
		panic("sim: this fault needs a cluster in memory: leave Spec.Dir empty, or use package cluster")
	}
}
