package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"rmq/broker/internal/core/conf"
	"rmq/broker/internal/core/stats"
	"rmq/engine"
	"rmq/internal/base/clockstep"
	"rmq/internal/base/config"
	"rmq/internal/base/host"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/base/steady"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/sendtime"
	"rmq/internal/wire/remoting"
)

// Environment is what a program that embeds a broker, or a test, puts in place of the machine's. See [broker.Options].
type Environment struct {
	FS           vfs.FS
	Dial         func(ctx context.Context, addr string) (net.Conn, error)
	Listen       func(ctx context.Context, addr string) (net.Listener, error)
	BootID       string
	Rebooted     bool
	DiskPatience time.Duration
	MemoryLimit  int64
}

// Node has what all features of a broker share: the configuration, the role, and the log to read and append to. Its
// fields are set before the first feature loads. Safe for concurrent use from then on.
type Node struct {
	Env        Environment
	Settings   atomic.Pointer[conf.Settings]
	Log        *slog.Logger
	Clock      func() time.Time
	History    *clockstep.History // of Clock
	StoreClock *steady.Clock      // for store times, and what is compared with them
	TLS        conf.Encryption
	StoreHost  netip.AddrPort // the address in records and message ids
	HostMemory int64          // bytes, see the function hostMemory
	Memory     *memory.Budget
	Stats      *stats.BrokerStats
	Times      *sendtime.Recorder

	Store Store
	Tier  Tier // nil without a bucket
	Can   abilities
	// TakesBatches is set if Store passes each append to its engine before SubmitFront returns, and reads no records.
	TakesBatches bool
	Tasks        *run.Group // owns the goroutines that run until the store closes

	Peers    *remoting.Client // calls other brokers
	Leader   *remoting.Client // calls the leader for a client, and gives up early
	InRoutes atomic.Bool      // name servers list this follower in routes, under a name of its own

	Loaded   chan struct{} // closed when all features have loaded
	Serving  atomic.Bool   // started, and not stopping
	Draining atomic.Bool   // it is about to stop, and waits for its clients to move

	Damage       damage
	StoreTrouble Trouble
	// Unreached is set while the log says that it has a bucket, and this node has none. It matches [engine.ErrRepairing].
	Unreached atomic.Pointer[error]
	Absent    atomic.Pointer[AbsentBucket] // set with Unreached, and also while the bucket is switched off
	Poison    atomic.Pointer[error]        // the first fatal error of the store
	Failed    chan struct{}                // receives once, when poison is set

	roles  roles
	oldest atomic.Pointer[oldest]
}

// New returns a node without a configuration and a store.
func New(o Environment, log *slog.Logger, clock func() time.Time) *Node {
	if clock == nil {
		clock = time.Now
	}
	boot := cmp.Or(o.BootID, host.MonotonicID())
	if o.Rebooted {
		boot = ""
	}
	n := &Node{
		Env:        o,
		Log:        log,
		Clock:      clock,
		History:    clockstep.New(clock, boot, log),
		StoreClock: steady.New(clock, log),
		HostMemory: hostMemory(o.MemoryLimit),
		Times:      sendtime.New(),
		Loaded:     make(chan struct{}),
		Failed:     make(chan struct{}, 1),
		roles:      roles{kick: make(chan struct{}, 1)},
	}
	n.Memory = memory.NewBudget(memory.Limit(o.MemoryLimit), n.spool("spool-in"), n.spool("spool-out"))
	return n
}

// Configure gives the node its first settings. It resolves its address and reads its certificates.
func (n *Node) Configure(s *conf.Settings) error {
	n.Settings.Store(s)
	c := s.Get()
	ip, err := ResolveIP(c.BrokerIP1)
	if err != nil {
		return err
	}
	n.StoreHost = netip.AddrPortFrom(ip, uint16(c.ListenPort))
	n.TLS, err = c.ReadTLS(n.Log)
	return err
}

// RegisterWait bounds the wait for a new topic to be registered before its first message is answered.
const RegisterWait = time.Second

// LeaderDial bounds one attempt to connect to the leader.
const LeaderDial = 500 * time.Millisecond

// Begin makes what a running node needs before its store opens. After an error the caller still calls end.
func (n *Node) Begin(ctx context.Context) (err error) {
	ctx = context.WithoutCancel(ctx)
	n.Tasks = run.New(ctx, "broker")
	n.Stats = stats.New(n.Clock)

	o := remoting.ClientOptions{
		Name:        "broker-peers",
		Dialer:      n.Dialer(),
		TLS:         n.TLS.Client,
		Credentials: n.Conf().Node(),
		Logger:      n.Log,
	}
	if n.Peers, err = remoting.NewClient(ctx, o); err != nil {
		return err
	}
	o.Name = "forward"
	o.DialTimeout = LeaderDial
	n.Leader, err = remoting.NewClient(ctx, o)
	return err
}

// End closes the store, and then the connections to other brokers, through which it repairs itself.
func (n *Node) End() (err error) {
	if n.Store != nil {
		err = n.Store.Close()
	}
	for _, c := range []*remoting.Client{n.Peers, n.Leader} {
		if c != nil {
			err = errors.Join(err, c.Close())
		}
	}
	return err
}

// Fail records a fatal error of the store. Only the first one counts.
func (n *Node) Fail(err error) {
	if n.Poison.CompareAndSwap(nil, &err) {
		n.Failed <- struct{}{}
	}
}

// GoEvery runs f once a period in g.
func GoEvery(g *run.Group, name string, period time.Duration, f func()) {
	g.Go(name, func(ctx context.Context) error {
		Every(ctx, period, f)
		return nil
	})
}

// Conf returns the current configuration. A change does not affect what Start has built from earlier values.
func (n *Node) Conf() *conf.Config {
	return n.Settings.Load().Get()
}

// SendLimits bound the time until the answer to a send.
type SendLimits struct {
	Disk    time.Duration // while it waits for this node's disk
	Replica time.Duration // while it waits for other nodes
}

// SendLimits returns how long a send may wait for the disk and for replicas.
func (n *Node) SendLimits() SendLimits {
	c := n.Conf()
	return SendLimits{Disk: c.SyncFlushTimeout, Replica: c.SlaveTimeout}
}

// AppendWait returns the time for which the broker waits until a message of its own is stored.
func (n *Node) AppendWait() time.Duration {
	l := n.SendLimits()
	return max(l.Disk, l.Replica)
}

// ResolveIP returns the address of host that goes into records.
func ResolveIP(host string) (netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap(), nil
	}
	ips, err := net.DefaultResolver.LookupNetIP(context.Background(), "ip", host)
	if err != nil || len(ips) == 0 {
		return netip.Addr{}, fmt.Errorf("brokerIP1 is %s, which cannot be resolved: use an address: %w", host, err)
	}
	return ips[0].Unmap(), nil
}

// hostMemory returns the bytes of memory of this machine, or limit if that is set and lower.
func hostMemory(limit int64) int64 {
	total := cmp.Or(host.Memory(), 4<<30)
	if limit > 0 {
		total = min(total, limit)
	}
	return total
}

// Every calls f once a period until ctx ends.
func Every(ctx context.Context, period time.Duration, f func()) {
	for range run.Ticks(ctx, period) {
		f()
	}
}

// Advertised returns the address at which clients reach the broker.
func (n *Node) Advertised() string {
	c := n.Conf()
	return c.Address(c.BrokerIP1, c.ListenPort)
}

// EngineOptions returns the configured options of the store, under the memory limit.
func (n *Node) EngineOptions() engine.Options {
	limited := *n.Conf()
	limited.MemoryLimit = config.Size(n.Memory.Limit)
	return limited.EngineOptions()
}
