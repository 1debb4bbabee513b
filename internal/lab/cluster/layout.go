package cluster

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"rmq/internal/lab/wan"
	"rmq/replication/modes"
)

const loopback = "127.0.0.1"

// spot holds the place at which a broker listens.
type spot struct {
	host           string
	broker, member int // ports
}

func address(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// spots returns the places of the brokers, and the first ports of name servers and links. On one machine they are one run:
//
//	| name servers | 5 for each broker | 1 for each member of a group | n×n links |
func (c *Cluster) spots(ctx context.Context, servers int) (all []spot, first, links int, err error) {
	if p := c.Spec.Placement; p != nil {
		for i, host := range p.Hosts {
			all = append(all, spot{host, p.Ports[i] + 3, p.Ports[i] + 1 + portsEach})
		}
		return all, p.Ports[0], 0, nil
	}
	n := c.Spec.Nodes()
	first, err = FreePorts(ctx, servers+n*portsEach+n+n*n)
	members := first + servers + n*portsEach
	for i := range n {
		all = append(all, spot{loopback, first + servers + 2 + portsEach*i, members + i})
	}
	return all, first, members + n, err
}

// layOut makes the nodes and their links, and writes their configuration.
func (c *Cluster) layOut(ctx context.Context) error {
	servers := max(1, c.Spec.NameServers)
	spots, first, links, err := c.spots(ctx, servers)
	if err != nil {
		return err
	}
	if c.wan, err = wan.Open(c.Spec.Network, len(spots)); err != nil {
		return err
	}
	elsewhere := func(i int) bool { return c.Spec.Placement != nil && c.Spec.Placement.Here != i }

	var known []string
	if other := c.Spec.Beside; other != nil {
		known = []string{other.NameServer}
		servers = 0
	}
	for i := range servers {
		dir := filepath.Join(c.dir, "namesrv"+strconv.Itoa(i))
		ns := c.Programs.Node("mqnamesrv", dir, address(spots[0].host, first+i))
		ns.elsewhere = elsewhere(0)
		err := ns.configure(append([]string{
			"bindAddress=" + spots[0].host,
			"listenPort=" + strconv.Itoa(first+i),
			"httpPort=0",
			"kvConfigPath=" + filepath.Join(ns.Dir, "kvConfig.json"),
		}, c.Spec.Placement.admins()...)...)
		if err != nil {
			return err
		}
		c.NameServers = append(c.NameServers, ns)
		known = append(known, ns.Addr)
	}
	c.NameServer = known[0]

	var peers []string
	for i, at := range spots {
		id := modes.NodeID(i)
		dir := c.dir
		if len(spots) > 1 {
			dir = filepath.Join(c.dir, id)
		}
		peerHost := at.host
		if len(c.wan) > 0 {
			peerHost = c.wan.Host(i)
		}
		node := c.Programs.Node("mqbroker", dir, address(at.host, at.broker))
		node.ID = id
		node.elsewhere = elsewhere(i)
		node.Peer = address(peerHost, at.broker+1)
		node.Store = filepath.Join(dir, "store")
		node.Raft = c.Spec.Mode().Format() != ""
		if c.Spec.Mode().HasMembers() {
			node.Peer = address(peerHost, at.member)
		}
		peers = append(peers, node.Peer)
		if c.Spec.Pages {
			node.HTTP = address(loopback, at.broker+2)
		}
		if c.Spec.Disks {
			node.watchRules()
		}
		if c.Spec.Machines {
			// Go listens with multipath TCP, whose sockets lack the option that makes them drop packets.
			node.Env = append(node.Env, "GODEBUG="+os.Getenv("GODEBUG")+",multipathtcp=0")
		}
		c.Nodes = append(c.Nodes, node)
	}

	// Links and configurations name the other nodes, so they come after all nodes have their addresses.
	if c.Spec.Links {
		if err := c.makeLinks(ctx, links); err != nil {
			return err
		}
	}
	for i, node := range c.Nodes {
		reached, err := c.reach(ctx, node, known)
		if err != nil {
			return err
		}
		if err := node.configure(append(c.config(i, spots[i], reached, peers), c.Spec.Placement.admins()...)...); err != nil {
			return err
		}
	}
	return nil
}

// admins returns the configuration that lets other machines register and make topics. p may be nil.
func (p *Placement) admins() []string {
	if p == nil {
		return nil
	}
	return []string{"anonymousAdminFrom=" + strings.Join(p.Admins, ";")}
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

// NameServerID is the id of a name server in a [Link].
const NameServerID = "namesrv"

// reach returns the addresses at which a broker reaches the name servers.
func (c *Cluster) reach(ctx context.Context, from *Node, nameServers []string) (addrs []string, err error) {
	if !c.Spec.NameServerLinks {
		return nameServers, nil
	}
	for _, to := range nameServers {
		l, err := NewLink(ctx, address(loopback, 0), to)
		if err != nil {
			return nil, err
		}
		l.From = from.ID
		l.To = NameServerID
		c.links = append(c.links, l)
		addrs = append(addrs, l.Addr())
	}
	return addrs, nil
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
func (c *Cluster) config(i int, at spot, nameServers, peers []string) []string {
	node := c.Nodes[i]
	port := at.broker
	peerHost, _, _ := net.SplitHostPort(node.Peer) // layOut has joined it
	lines := []string{
		"brokerClusterName=DefaultCluster",
		"brokerName=" + c.Spec.name(),
		"brokerIP1=" + at.host,
		"brokerIP2=" + peerHost,
		"bindAddress=" + at.host,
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
	lines = append(lines, c.Spec.Mode().Keys(c.Spec.name(), i, peers)...)
	if c.Spec.SegmentBytes > 0 {
		lines = append(lines, "mappedFileSizeCommitLog="+strconv.FormatInt(c.Spec.SegmentBytes, 10))
	}
	return append(lines, c.Spec.Conf...)
}
