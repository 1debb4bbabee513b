package ha

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/memnet"
	"rmq/internal/server/witness"
	"rmq/replication"
)

// site is some nodes and a witness on a network whose links can be cut.
type site struct {
	t       *testing.T
	net     *memnet.Net
	members []*member
	witness atomic.Pointer[witness.Witness]
	known   atomic.Int32 // members that the witness knows
	claims  atomic.Int32
	master  atomic.Value // the client address of the master that it has
}

// member is a node of a site, and its [witness.Client].
type member struct {
	*node
	w         *site
	ip        string
	host      *memnet.Host
	disk      *vfstest.Faulty
	full      atomic.Bool
	noWitness atomic.Bool
	deaf      atomic.Bool // its claims arrive, but it gets no response
}

// newSite starts two nodes. The third is left to the test.
func newSite(t *testing.T, change func(*Options)) (w *site, a, b *member) {
	w = newEmptySite(t, change)
	return w, w.members[0].start(), w.members[1].start()
}

func newEmptySite(t *testing.T, change func(*Options)) *site {
	w := &site{t: t, net: memnet.New()}
	w.witness.Store(witness.New())
	w.known.Store(2)
	for i := range 3 {
		m := &member{w: w, ip: fmt.Sprint("10.0.0.", i+1)}
		m.node = newNode(t, fmt.Sprint("a:", i), both(func(o *Options) {
			o.Advertise = m.ip + ":1"
			o.Witnesses = m
			o.FailoverTimeout = 500 * time.Millisecond
			o.HoldOff = 20 * time.Millisecond
			if o.Slave = i > 0; o.Slave {
				o.Master = "10.0.0.1:1"
			}
		}, change))
		m.wrap = func(fs vfs.FS) vfs.FS {
			m.disk = vfstest.NewFaulty(fillable{fs, &m.full})
			return m.disk
		}
		w.members = append(w.members, m)
	}
	return w
}

func withFailover(o *Options) { o.Failover = true }

func (m *member) start() *member {
	m.host = m.w.net.Host(m.ip)
	l, err := m.host.Listen(m.t.Context(), m.o.Advertise)
	require.NoError(m.t, err)
	m.o.Listener = l
	host := m.host
	m.o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		return host.Dial(ctx, addr)
	}
	m.open()
	return m
}

// crash is a kill, or a power cut if seed is not zero.
func (m *member) crash(seed uint64) {
	was := m.noWitness.Swap(true)
	m.host.Down()
	m.kill(seed)
	m.o.Rebooted = seed != 0
	m.noWitness.Store(was)
}

func (m *member) Poll(context.Context) []witness.Info {
	if m.noWitness.Load() {
		return nil
	}
	info := witness.Info{Addr: "witness", Run: m.w.witness.Load().Run()}
	info.Master, _ = m.w.master.Load().(string)
	for _, other := range m.w.members[:m.w.known.Load()] {
		info.Replicas = append(info.Replicas, other.ip+":1")
	}
	return []witness.Info{info}
}

func (m *member) Reach(context.Context, string) error {
	if m.noWitness.Load() || m.deaf.Load() {
		return net.ErrClosed
	}
	return nil
}

func (m *member) Claim(_ context.Context, _ string, t witness.Ticket, node string) (bool, error) {
	if m.noWitness.Load() {
		return false, net.ErrClosed
	}
	defer m.w.claims.Add(1)
	granted := m.w.witness.Load().Claim(t, node)
	if m.deaf.Load() {
		return false, net.ErrClosed
	}
	return granted, nil
}

func (m *member) await(phase string) {
	m.t.Helper()
	eventually(m.t, func() bool { return m.s.Failover().Phase == phase }, "%s is %q", m.o.ID, phase)
}

// paired waits until two nodes hold a ticket of the present witness.
func (w *site) paired() (master, slave *member) {
	w.t.Helper()
	eventually(w.t, func() bool {
		found := map[string]*member{}
		for _, m := range w.members {
			if m.s != nil && m.s.Failover().Witness != "" && m.s.state().Ticket.Run == w.witness.Load().Run() {
				found[m.s.Failover().Phase] = m
			}
		}
		master, slave = found["master"], found["slave"]
		return master != nil && slave != nil && master.s.state().Ticket == slave.s.state().Ticket
	}, "paired")
	return master, slave
}

func (w *site) cut(a, b *member, yes bool) {
	w.net.Cut(w.net.Host(a.ip), w.net.Host(b.ip), yes)
}

// during sends to the nodes that run now, in turn, until f has returned. It returns the errors of those that led.
func (w *site) during(x *sender, f func()) (errs []error) {
	var nodes []*node
	for _, m := range w.members {
		if m.s != nil {
			nodes = append(nodes, &node{s: m.s})
		}
	}
	var done atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; !done.Load(); i++ {
			err := x.one(w.t.Context(), nodes[i%len(nodes)])
			if err != nil && !errors.Is(err, replication.ErrNotLeader) {
				errs = append(errs, err)
			}
			time.Sleep(time.Millisecond) // keeps the log small
		}
	})
	f()
	done.Store(true)
	wg.Wait()
	return errs
}

// unconfirmed appends a record that cannot reach the slave, and returns the end of the log before it.
func (m *member) unconfirmed(x *sender) (before int64) {
	m.t.Helper()
	before = m.s.Appended()
	ctx, cancel := context.WithCancel(m.t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- x.one(ctx, m.node) }()
	require.NoError(m.t, m.s.WaitRaw(ctx, before, engine.UptoFlushed))
	cancel()
	require.Error(m.t, <-result)
	return before
}
