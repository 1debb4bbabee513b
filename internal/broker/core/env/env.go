// Package env holds a broker's share of its process and its machine: configuration, logger, clocks, memory and connections.
package env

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

	"rmq/engine"
	"rmq/internal/base/clockstep"
	"rmq/internal/base/config"
	"rmq/internal/base/host"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/base/steady"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/stats"
	"rmq/internal/disk/sendtime"
	"rmq/internal/wire/remoting"
)

// Machine replaces the real one in a test. See [broker.Options].
type Machine struct {
	FS           vfs.FS
	Dial         func(ctx context.Context, addr string) (net.Conn, error)
	Listen       func(ctx context.Context, addr string) (net.Listener, error)
	BootID       string
	Rebooted     bool
	DiskPatience time.Duration
	MemoryLimit  int64
}

// Env is the environment of a broker's features. Its fields are set before the first feature loads. Safe for concurrent use
// from then on.
type Env struct {
	Machine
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
	Tasks      *run.Group // owns the goroutines that run until the store closes

	Peers  *remoting.Client // calls other brokers
	Leader *remoting.Client // calls the leader for a client, and gives up early

	Loaded   chan struct{} // closed when all features have loaded
	Serving  atomic.Bool   // started, and not stopping
	Draining atomic.Bool   // it is about to stop, and waits for its clients to move
}

// New returns an environment without a configuration.
func New(o Machine, log *slog.Logger, clock func() time.Time) *Env {
	if clock == nil {
		clock = time.Now
	}
	boot := cmp.Or(o.BootID, host.MonotonicID())
	if o.Rebooted {
		boot = ""
	}
	e := &Env{
		Machine:    o,
		Log:        log,
		Clock:      clock,
		History:    clockstep.New(clock, boot, log),
		StoreClock: steady.New(clock, log),
		HostMemory: hostMemory(o.MemoryLimit),
		Times:      sendtime.New(),
		Loaded:     make(chan struct{}),
	}
	e.Memory = memory.NewBudget(memory.Limit(o.MemoryLimit), e.spool("spool-in"), e.spool("spool-out"))
	return e
}

// Configure sets the first settings. It resolves the broker's address and reads its certificates.
func (e *Env) Configure(s *conf.Settings) error {
	e.Settings.Store(s)
	c := s.Get()
	ip, err := ResolveIP(c.BrokerIP1)
	if err != nil {
		return err
	}
	e.StoreHost = netip.AddrPortFrom(ip, uint16(c.ListenPort))
	e.TLS, err = c.ReadTLS(e.Log)
	return err
}

// RegisterWait bounds the wait for a new topic to be registered before its first message is answered.
const RegisterWait = time.Second

// LeaderDial bounds one attempt to connect to the leader.
const LeaderDial = 500 * time.Millisecond

// Begin makes what a running node needs before its store opens. After an error the caller still calls end.
func (e *Env) Begin(ctx context.Context) (err error) {
	ctx = context.WithoutCancel(ctx)
	e.Tasks = run.New(ctx, "broker")
	e.Stats = stats.New(e.Clock, e.Memory)

	o := remoting.ClientOptions{
		Name:        "broker-peers",
		Dialer:      e.Dialer(),
		TLS:         e.TLS.Client,
		Credentials: e.Conf().Node(),
		Logger:      e.Log,
	}
	if e.Peers, err = remoting.NewClient(ctx, o); err != nil {
		return err
	}
	o.Name = "forward"
	o.DialTimeout = LeaderDial
	e.Leader, err = remoting.NewClient(ctx, o)
	return err
}

// End closes the connections to other brokers. The store repairs itself through them, so it closes first.
func (e *Env) End() (err error) {
	for _, c := range []*remoting.Client{e.Peers, e.Leader} {
		if c != nil {
			err = errors.Join(err, c.Close())
		}
	}
	return err
}

// GoEvery runs f once a period in g.
func GoEvery(g *run.Group, name string, period time.Duration, f func()) {
	g.Go(name, func(ctx context.Context) error {
		Every(ctx, period, f)
		return nil
	})
}

// Conf returns the current configuration. A change does not affect what Start has built from earlier values.
func (e *Env) Conf() *conf.Config {
	return e.Settings.Load().Get()
}

// SendLimits bound the time until the answer to a send.
type SendLimits struct {
	Disk    time.Duration // while it waits for this node's disk
	Replica time.Duration // while it waits for other nodes
}

// SendLimits returns how long a send may wait for the disk and for replicas.
func (e *Env) SendLimits() SendLimits {
	c := e.Conf()
	return SendLimits{Disk: c.SyncFlushTimeout, Replica: c.SlaveTimeout}
}

// AppendWait returns the time for which the broker waits until a message of its own is stored.
func (e *Env) AppendWait() time.Duration {
	l := e.SendLimits()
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
func (e *Env) Advertised() string {
	c := e.Conf()
	return c.Address(c.BrokerIP1, c.ListenPort)
}

// EngineOptions returns the configured options of the store, under the memory limit.
func (e *Env) EngineOptions() engine.Options {
	limited := *e.Conf()
	limited.MemoryLimit = config.Size(e.Memory.Limit)
	return limited.EngineOptions()
}
