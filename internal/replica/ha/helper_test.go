package ha

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/crashtest"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/control"
	"rmq/replication"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "6") // those that are parallel wait most of the time; the flag is there
	goleak.VerifyTestMain(m)
}

const soon = time.Minute // the machine may be busy

// node is one node of a test, over all its lives.
type node struct {
	t    testing.TB
	o    Options
	heap *vfstest.Heap
	wrap func(vfs.FS) vfs.FS // nil: the node sees its heap as it is

	onDisk bool // instead
	log    *labtest.Text
	s      *Service
	cutOff atomic.Bool // its dials fail

	mu    sync.Mutex
	roles []replication.Status
	metas map[string]string
}

func smallEngine(heap *vfstest.Heap) engine.Options {
	return engine.Options{
		FS: heap, Dir: "/s", SegmentBytes: 64 << 10, QueueFileBytes: 2000, MaxHashSlots: 64, MaxIndexEntries: 1024,
		MaxMessageBytes: 8 << 10, MaxUnflushed: 8 << 20, MaxPending: 1 << 20, TailCache: 64 << 10, CheckpointBytes: 1 << 20,
		Flush: engine.AsyncFlush, FlushInterval: 5 * time.Millisecond, FlushThorough: 10 * time.Millisecond,
		Retention: engine.RetentionOptions{Disabled: true},
	}
}

func newNode(t testing.TB, id string, change func(*Options)) *node {
	port, err := cluster.FreePorts(t.Context(), 1) // which it keeps over all its lives
	require.NoError(t, err)
	n := &node{t: t, heap: vfstest.NewHeap(), log: &labtest.Text{}, metas: map[string]string{}}
	n.o = Options{
		Engine: smallEngine(n.heap), ID: id, Cluster: "c/broker-a", Listen: net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), Client: id + ":10911",
		Heartbeat: 50 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(n.log, nil)),
		Events: replication.Events{
			Role: func(st replication.Status) {
				n.mu.Lock()
				defer n.mu.Unlock()
				n.roles = append(n.roles, st)
			},
			Meta: func(name string, doc []byte) {
				n.mu.Lock()
				defer n.mu.Unlock()
				n.metas[name] = string(doc)
			},
		},
	}
	n.o.Engine.Logger = n.o.Logger
	if change != nil {
		change(&n.o)
	}
	t.Cleanup(func() {
		n.close()
		if t.Failed() {
			t.Logf("log of %s:\n%s", id, n.log)
		}
	})
	return n
}

// open starts the node.
func (n *node) open() *node {
	n.t.Helper()
	n.o.Engine.FS = n.heap
	if n.onDisk {
		n.o.Engine.FS = vfs.OS
	}
	if n.wrap != nil {
		n.o.Engine.FS = n.wrap(n.heap)
	}
	o := n.o
	o.EnsureDefaults()
	dial := o.Dial
	o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if n.cutOff.Load() {
			return nil, net.ErrClosed
		}
		return dial(ctx, addr)
	}
	s, err := Open(context.Background(), o)
	require.NoError(n.t, err)
	n.s = s
	return n
}

// promoteUnseen promotes the node at a moment at which it reaches no other, so that its master may run.
func (n *node) promoteUnseen() (control.PromoteReport, error) {
	n.cutOff.Store(true)
	defer n.cutOff.Store(false)
	return n.s.Promote(n.t.Context(), true)
}

func (n *node) close() {
	if n.s != nil {
		_ = n.s.Close() // after a test that failed it may be poisoned
		n.s = nil
	}
}

// kill takes the node away as kill -9 does, or as a power cut if seed is not zero.
func (n *node) kill(seed uint64) {
	if n.s != nil {
		n.hangUp() // first: a peer must not hear of an epoch or a byte that the image lacks
	}
	img := n.heap.KillImage()
	if seed != 0 {
		img = n.heap.CrashImage(seed)
	}
	n.close()
	n.heap = img
}

// hangUp ends the connections of a node abruptly, and refuses new ones, also those that it dials or has just accepted.
func (n *node) hangUp() {
	_ = n.s.listener.Close()
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	n.s.closed = true
	for c := range n.s.conns {
		c.close()
	}
}

func master(t testing.TB, change func(*Options)) *node {
	return newNode(t, "a:0", change).open()
}

func slave(t testing.TB, m *node, id string, change func(*Options)) *node {
	return newNode(t, id, func(o *Options) {
		o.Slave, o.Master, o.MasterClient = true, m.s.Addr(), m.o.Client
		if change != nil {
			change(o)
		}
	}).open()
}

func syncMode(o *Options) { o.Mode = replication.Sync }

func syncFlush(o *Options) { o.Engine.Flush = engine.SyncFlush }

func both(fs ...func(*Options)) func(*Options) {
	return func(o *Options) {
		for _, f := range fs {
			if f != nil {
				f(o)
			}
		}
	}
}

// eventually waits for ok, looking again and again.
func eventually(t testing.TB, ok func() bool, what string, args ...any) {
	t.Helper()
	labtest.Eventually(t, soon, fmt.Sprintf(what, args...), ok)
}

// caughtUp waits until the slave has and shows all that the master has.
func caughtUp(t testing.TB, m *node, slaves ...*node) {
	t.Helper()
	for _, s := range slaves {
		eventually(t, func() bool { return s.s.Written() == m.s.Written() && s.s.Visible() == m.s.Visible() },
			"%s catches up with %s", s.o.ID, m.o.ID)
	}
}

// inSync waits until the master counts so many slaves as in sync.
func inSync(t testing.TB, m *node, count int) {
	t.Helper()
	eventually(t, func() bool { return int(m.s.transfer.count.Load()) == count }, "%d in sync", count)
}

// sender appends messages that can be recognised and remembers the acks.
type sender struct {
	src  crashtest.Source
	seq  uint64
	acks []crashtest.Ack
}

func newSender(seed uint64) *sender { return &sender{src: crashtest.Source{Seed: seed, MaxBody: 900}} }

// send appends n messages one after the other; those that are acked are remembered.
func (x *sender) send(n *node, count int) error {
	for range count {
		if err := x.one(context.Background(), n); err != nil {
			return err
		}
	}
	return nil
}

func (x *sender) one(ctx context.Context, n *node) error {
	seq := x.seq
	x.seq++
	queue := int32(seq % 3)
	rec, err := x.src.AppendRecord(nil, queue, 0, seq)
	if err != nil {
		return err
	}
	res, err := n.s.Append(ctx, rec)
	if err == nil {
		x.acks = append(x.acks, crashtest.Ack{Queue: queue, Seq: seq, Pos: res.Pos, Offset: res.QueueOffset})
	}
	return err
}

// audit checks the store of n against the acks; nothing may be lost.
func (x *sender) audit(n *node) {
	n.t.Helper()
	rep, err := crashtest.Audit(context.Background(), n.s.Store, x.src, x.acks)
	require.NoError(n.t, err)
	require.Empty(n.t, rep.Lost, rep.LostText())
	require.Zero(n.t, n.s.Stats().OrderViolations)
}

// sameLog proves that two logs have the same bytes from the later begin to the earlier end.
func sameLog(t testing.TB, a, b *node) {
	t.Helper()
	from, to := max(a.s.Min(), b.s.Min()), min(a.s.Written(), b.s.Written())
	require.LessOrEqual(t, from, to)
	x, err := a.s.checksum(context.Background(), from, to)
	require.NoError(t, err)
	y, err := b.s.checksum(context.Background(), from, to)
	require.NoError(t, err)
	require.Equal(t, x, y, "bytes from %d to %d", from, to)
}

// What a link between two nodes does.
var (
	passes = cluster.LinkState{}
	down   = cluster.LinkState{Reset: true}
	frozen = cluster.LinkState{Hole: true}
)

// newLink makes a link to a node, and starts the node again: other nodes remember the address that it gives them, and would go round the link.
func newLink(t testing.TB, to *node) *cluster.Link {
	l, err := cluster.NewLink(t.Context(), "127.0.0.1:0", to.o.Listen)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	to.close()
	to.o.Advertise = l.Addr()
	to.open()
	return l
}

func (n *node) String() string { return fmt.Sprintf("%s at %d", n.o.ID, n.s.Written()) }
