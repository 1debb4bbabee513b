package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rmq/internal/host"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
	"rmq/replication/modes"
)

// Spec configures how the brokers of a [Cluster] keep their log.
type Spec struct {
	Flush, Write string   // levels of the factors flush and write
	Repl         string   // of the factor repl: a name in package modes
	SegmentBytes int64    // 0: the broker's default
	Links        bool     // a [Link] for each way between two nodes: takes programs built with the tag faults
	Conf         []string // more lines for the configuration of every broker
	NameServers  int      // 0: one
	Pages        bool     // brokers serve HTTP
}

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

	dir    string
	client *remoting.Client
	links  []*Link
}

const noLeader = "none says that it leads"

const group = "broker-a" // name of the broker, and of the raft group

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
		if err := n.Launch(ctx); err != nil {
			return err
		}
		// The name servers come first and must answer before a broker starts.
		code := protocol.RequestGetBrokerClusterInfo
		if n.Store != "" {
			if c.Spec.Mode().HasMembers() {
				// Each member waits for the others, so all must be launched first.
				continue
			}
			// A slave looks its master up at the name server, so the master must be up before the slave starts.
			code = protocol.RequestGetBrokerRuntimeInfo
		}
		if err := awaitAnswer(ctx, n.Process, n.Addr, code); err != nil {
			return err
		}
	}
	return c.AwaitInSync(ctx)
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

// layOut makes the nodes and their links, and writes their configuration. It takes one run of ports:
//
//	| name servers | 5 for each broker | 1 for each member of a group | n×n links |
func (c *Cluster) layOut(ctx context.Context) error {
	const each = 5 // fast port, (unused), broker, high availability, HTTP
	n := c.Spec.Nodes()
	servers := max(1, c.Spec.NameServers)
	first, err := FreePorts(ctx, servers+n*each+n+n*n)
	if err != nil {
		return err
	}
	addr := func(p int) string { return "127.0.0.1:" + strconv.Itoa(p) }

	var known []string
	for i := range servers {
		dir := filepath.Join(c.dir, "namesrv"+strconv.Itoa(i))
		ns := c.Programs.Node("mqnamesrv", dir, addr(first+i))
		err := ns.configure(
			"bindAddress=127.0.0.1",
			"listenPort="+strconv.Itoa(first+i),
			"httpPort=0",
			"kvConfigPath="+filepath.Join(ns.Dir, "kvConfig.json"),
		)
		if err != nil {
			return err
		}
		c.NameServers = append(c.NameServers, ns)
		known = append(known, ns.Addr)
	}
	c.NameServer = known[0]

	port := first + servers
	members := port + each*n // ports of a group
	var peers []string
	for i := range n {
		id := modes.NodeID(i)
		dir := c.dir
		if n > 1 {
			dir = filepath.Join(c.dir, id)
		}
		node := c.Programs.Node("mqbroker", dir, addr(port+2+each*i))
		node.ID = id
		node.Peer = addr(port + 3 + each*i)
		node.Store = filepath.Join(dir, "store")
		node.Raft = c.Spec.Mode().Format() != ""
		if c.Spec.Mode().HasMembers() {
			node.Peer = addr(members + i)
		}
		peers = append(peers, node.Peer)
		if c.Spec.Pages {
			node.HTTP = addr(port + 4 + each*i)
		}
		c.Nodes = append(c.Nodes, node)
	}

	// Links and configurations name the other nodes, so they come after all nodes have their addresses.
	if c.Spec.Links {
		if err := c.makeLinks(ctx, members+n); err != nil {
			return err
		}
	}
	for i, node := range c.Nodes {
		if err := node.configure(c.config(i, port+2+each*i, known, peers)...); err != nil {
			return err
		}
	}
	return nil
}

// makeLinks puts a link on every way between two nodes, on ports from first on, and makes the nodes dial the links.
func (c *Cluster) makeLinks(ctx context.Context, first int) error {
	for i, from := range c.Nodes {
		var dial []string
		for j, to := range c.Nodes {
			if i == j {
				continue
			}
			port := first + i*len(c.Nodes) + j
			l, err := NewLink(ctx, "127.0.0.1:"+strconv.Itoa(port), to.Peer)
			if err != nil {
				return err
			}
			l.From = from.ID
			l.To = to.ID
			c.links = append(c.links, l)
			dial = append(dial, to.Peer+"="+l.Addr())
		}
		from.Env = append(from.Env, DialVariable+"="+strings.Join(dial, ","))
		from.Faults = true
	}
	return nil
}

// Links are the ways from and to a node, or all of them for "".
func (c *Cluster) Links(id string) (ls []*Link) {
	for _, l := range c.links {
		if id == "" || l.From == id || l.To == id {
			ls = append(ls, l)
		}
	}
	return ls
}

// config returns the lines of the configuration of broker i.
func (c *Cluster) config(i, port int, nameServers, peers []string) []string {
	node := c.Nodes[i]
	lines := []string{
		"brokerClusterName=DefaultCluster",
		"brokerName=" + group,
		"brokerIP1=127.0.0.1",
		"brokerIP2=127.0.0.1",
		"bindAddress=127.0.0.1",
		"listenPort=" + strconv.Itoa(port),
		"haListenPort=" + strconv.Itoa(port+1),
		"namesrvAddr=" + strings.Join(nameServers, ";"),
		"storePathRootDir=" + node.Store,
		// A run reads its messages back afterwards. Retention must not remove them because the disk is shared.
		"diskMaxUsedSpaceRatio=95",
		"cleanFileForciblyEnable=false",
		"fileReservedTime=8760",
		"flushDiskType=" + strings.ToUpper(c.Spec.Flush) + "_FLUSH",
	}
	if c.Spec.Write != "" {
		lines = append(lines, "writeMode="+c.Spec.Write)
	}
	// Always set httpPort: the usual HTTP port may belong to another node.
	if node.HTTP == "" {
		lines = append(lines, "httpPort=0")
	} else {
		lines = append(lines, "httpAddress=127.0.0.1", "httpPort="+strconv.Itoa(port+2))
	}
	lines = append(lines, c.Spec.Mode().Keys(group, i, peers)...)
	if c.Spec.SegmentBytes > 0 {
		lines = append(lines, "mappedFileSizeCommitLog="+strconv.FormatInt(c.Spec.SegmentBytes, 10))
	}
	return append(lines, c.Spec.Conf...)
}

// Status fetches the state of a node's log. It returns false if the node does not answer before ctx ends, or reports
// no state.
func (c *Cluster) Status(ctx context.Context, n *Node) (replication.Status, replication.Hops, bool) {
	table, err := RuntimeInfo(ctx, c.client, n.Addr)
	if err != nil {
		return replication.Status{}, replication.Hops{}, false
	}
	s, h, ok := replication.ParseInfo(table)
	if len(c.Nodes) == 1 {
		s.Role = replication.Leader
		ok = true
	}
	return s, h, ok
}

// lead returns the node that reports itself as leader in the newest epoch; nil if none does.
func (c *Cluster) lead(ctx context.Context) (*Node, replication.Status) {
	var best *Node
	var of replication.Status
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		s, _, ok := c.Status(ctx, n)
		cancel()
		if ok && s.Role == replication.Leader && (best == nil || s.Epoch > of.Epoch) {
			best = n
			of = s
		}
	}
	return best, of
}

// Leader returns the node that takes messages, waiting until one does.
func (c *Cluster) Leader(ctx context.Context) (leader *Node, err error) {
	err = c.await(ctx, "a leader", func() (bool, string) {
		leader, _ = c.lead(ctx)
		return leader != nil, noLeader
	})
	return leader, err
}

// AwaitInSync returns when a node leads, the NameServer lists it as master, and all other running nodes are connected
// and in sync.
func (c *Cluster) AwaitInSync(ctx context.Context) error {
	return c.await(ctx, "replicas in sync", func() (bool, string) {
		leader, s := c.lead(ctx)
		if leader == nil {
			return false, noLeader
		}

		var info protocol.ClusterInfo
		req := protocol.NewRequest(protocol.RequestGetBrokerClusterInfo)
		if err := Ask(ctx, c.client, c.NameServer, req, &info); err != nil {
			return false, err.Error()
		}
		if said := info.BrokerAddrTable[group].BrokerAddrs[0]; said != leader.Addr {
			return false, fmt.Sprintf("%s leads and the NameServer says %q", leader.Addr, said)
		}

		// A node that is down cannot be in sync, so do not wait for it.
		want := len(c.Nodes) - 1
		have := 0
		for _, n := range c.Nodes {
			if n != leader && !n.Running() {
				want--
			}
		}
		for _, p := range s.Peers {
			if p.InSync && p.Quiet >= 0 {
				have++
			}
		}
		return have >= want, fmt.Sprintf("%s leads, %d of %d replicas in sync: %+v",
			leader.ID, have, want, s.Peers)
	})
}

// CaughtUp returns when every replica that runs holds what the leader had written when this was called.
func (c *Cluster) CaughtUp(ctx context.Context) error {
	if len(c.Nodes) == 1 {
		return nil
	}
	var end int64
	if err := c.await(ctx, "a leader", func() (bool, string) {
		leader, s := c.lead(ctx)
		end = s.Written
		return leader != nil, noLeader
	}); err != nil {
		return err
	}
	return c.await(ctx, "replicas to catch up", func() (bool, string) {
		_, s := c.lead(ctx)
		behind := slices.ContainsFunc(s.Peers, func(p replication.Peer) bool {
			return p.Quiet >= 0 && p.Written < end && !c.ended(p)
		})
		return !behind && len(s.Peers) > 0, fmt.Sprintf("they hold %+v, the leader had %d", s.Peers, end)
	})
}

// Dispatched waits until the queues of a node have all that its log holds.
func (c *Cluster) Dispatched(ctx context.Context, n *Node) error {
	return c.await(ctx, "queues", func() (bool, string) {
		table, err := RuntimeInfo(ctx, c.client, n.Addr)
		if err != nil {
			return false, err.Error()
		}
		behind := table["dispatchBehindBytes"]
		return behind == "0", fmt.Sprintf("those of %s are %s bytes behind", n.Addr, behind)
	})
}

// ended reports whether the process of a peer has ended. A new leader does not report that.
func (c *Cluster) ended(p replication.Peer) bool {
	return slices.ContainsFunc(c.Nodes, func(n *Node) bool {
		return n.Addr == p.Client && !n.Running()
	})
}

// await polls ask until it reports ok, for at most openTimeout. It fails at once if a broker has exited with an error.
func (c *Cluster) await(ctx context.Context, what string, ask func() (ok bool, why string)) error {
	for end := time.Now().Add(openTimeout); ; {
		ok, why := ask()
		if ok {
			return nil
		}
		for _, n := range c.Nodes {
			if n.Process != nil && !n.Running() && n.ExitCode() > 0 {
				return fmt.Errorf("waiting for %s: %s: %w", what, n.ID, n.ended())
			}
		}
		if time.Now().After(end) {
			return fmt.Errorf("waited %v for %s: %s", openTimeout, what, why)
		}
		if err := Pause(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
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

// NameServerPID is the process of the NameServer.
func (c *Cluster) NameServerPID() int { return c.NameServers[0].PID() }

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
	if mode := c.Spec.Mode(); mode.Replicated() && !mode.Elects {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		leader, _ := c.lead(ctx)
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
	c.links = nil
	if c.client != nil {
		errs = append(errs, c.client.Close())
	}
	return errors.Join(errs...)
}
