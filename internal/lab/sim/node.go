package sim

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"rmq/internal/base/freeport"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/lab/memnet"
	"rmq/replication"
)

// Node is a machine on which a broker runs, ends and runs again. One goroutine at a time may start and end it; any may
// look at it.
type Node struct {
	ID   string // n0, n1, …
	IP   string // at which it listens
	Port int    // listenPort; the one below it is free for the test
	Addr string // that it announces to clients
	Peer string // for its peers

	// A test may change these for the next start.
	Conf    Conf
	Options broker.Options      // without Settings; in memory also without disk, network and boot
	Store   string              // storePathRootDir
	Disk    *vfstest.Heap       // nil on a real directory
	Mount   func(vfs.FS) vfs.FS // returns Disk as a new process sees it; may be nil

	Boots    int  // power cuts so far
	Rebooted bool // no start has succeeded since the last of them

	cluster *Cluster
	host    *memnet.Host // of the last process
	broker  atomic.Pointer[broker.Broker]
}

// place gives the node its addresses: those of ip in memory, or else free ports.
func (n *Node) place(ctx context.Context, ip string) error {
	n.IP = ip
	n.Port = 10911
	if n.cluster.Net == nil {
		first, err := freeport.Take(ctx, 4) // fast port, (free), broker, peers
		if err != nil {
			return err
		}
		n.IP = loopback
		n.Port = first + 2
	}
	n.Addr = fmt.Sprint(cmp.Or(n.cluster.Spec.Conf["brokerIP1"], n.IP), ":", n.Port)
	n.Peer = fmt.Sprint(n.IP, ":", n.Port+1)
	n.Conf.Set("brokerIP1="+n.IP, "bindAddress="+n.IP, fmt.Sprint("listenPort=", n.Port), fmt.Sprint("haListenPort=", n.Port+1))
	return nil
}

// Settings loads the configuration of the next start.
func (n *Node) Settings() (*conf.Settings, error) {
	keys := maps.Clone(n.Conf).Set("storePathRootDir=" + n.Store)
	s, _, err := conf.LoadConfig(conf.LoadOptions{Flags: keys.flags(), Strict: true, Getenv: noEnv})
	return s, err
}

// Launch starts the broker of a node that does not run, and returns when it responds. ctx bounds only the start.
func (n *Node) Launch(ctx context.Context) (err error) {
	if n.Running() {
		return fmt.Errorf("BUG: the broker at %s runs", n.Addr)
	}
	o := n.Options
	if o.Settings, err = n.Settings(); err != nil {
		return err
	}
	if net := n.cluster.Net; net != nil {
		n.host = net.Host(n.IP)
		o.Dial = n.host.Dial
		o.Listen = n.host.Listen
		o.BootID = fmt.Sprint(n.ID, "-", n.Boots)
		o.Rebooted = n.Rebooted
		o.FS = n.Disk
		if n.Mount != nil {
			o.FS = n.Mount(n.Disk)
		}
	}
	b, err := broker.New(o)
	if err != nil {
		return err
	}
	if err := b.Start(ctx); err != nil {
		n.Unplug()
		return err
	}
	n.Rebooted = false
	n.broker.Store(b)
	return nil
}

// Stop ends the broker in order, if it runs.
func (n *Node) Stop() error {
	b := n.broker.Swap(nil)
	if b == nil {
		return nil
	}
	defer n.Unplug()
	return End(b.Shutdown)
}

// Unplug takes the network in memory from the process for good, so that it acknowledges nothing more.
func (n *Node) Unplug() {
	if n.host != nil {
		n.host.Down()
	}
}

// Kill ends the broker as kill -9 does, if it runs: all that it wrote stays.
func (n *Node) Kill() {
	if n.Running() {
		n.end((*vfstest.Heap).KillImage)
	}
}

// CutPower ends the machine. The seed chooses the part of the unsynced writes that stays.
func (n *Node) CutPower(seed uint64) {
	n.Boots++
	n.Rebooted = true
	n.end(func(h *vfstest.Heap) *vfstest.Heap { return h.CrashImage(seed) })
}

// end leaves the machine with an image of its disk. The broker ends in its own time, on the old disk and without a network.
func (n *Node) end(image func(*vfstest.Heap) *vfstest.Heap) {
	needMemory(n.cluster.Net)
	n.Unplug()
	n.Disk = image(n.Disk)
	if b := n.broker.Swap(nil); b != nil {
		n.cluster.killed.Go(func() {
			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			_ = b.Shutdown(ctx) // it has no network, so it may fail in any way
		})
	}
}

// Broker returns the running broker, or nil.
func (n *Node) Broker() *broker.Broker { return n.broker.Load() }

// Running reports whether the broker has started, and has not begun to end.
func (n *Node) Running() bool { return n.Broker() != nil }

// Leads reports whether the node takes messages.
func (n *Node) Leads() bool {
	b := n.Broker()
	return b != nil && b.Leads()
}

// Status returns the state of the node's log. One that does not run is a follower without a log.
func (n *Node) Status() replication.Status {
	b := n.Broker()
	if b == nil {
		return replication.Status{Role: replication.Follower}
	}
	return b.Replication()
}

// ClientAddr returns Addr, for the clients of package virtual.
func (n *Node) ClientAddr() string { return n.Addr }

// End calls the Shutdown or Close of a server or a client, with a limit of a minute.
func End(end func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return end(ctx)
}
