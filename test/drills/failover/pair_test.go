//go:build drills

package failover

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/internal/lab/virtual"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/replication/modes"
)

const (
	topic    = "Failover"
	senders  = 4 // at each broker
	patience = time.Minute
	// callTimeout outlasts a freeze, so that the late responses of a former master are audited too.
	callTimeout = 10 * time.Second
)

var (
	programs = cluster.Programs{Dir: "../../../bin", FaultsDir: "../../../bin/faults"}
	// padding makes the log roll during a test.
	padding = []string{"PAD", strings.Repeat("x", 700)}
)

// pair is two brokers and their witness.
type pair struct {
	*cluster.Cluster
	t        *testing.T
	client   *remoting.Client
	rand     *rand.Rand
	history  ledger.History
	stopLoad func()

	cuts        map[direction]int // by how many faults
	witnessBack time.Time         // the end of the last fault of the witness or its links
	lostSectors int

	delivered atomic.Int64
	mu        sync.Mutex
	acks      []ack // in the order of their arrival
}

// ack is a response SEND_OK.
type ack struct {
	master string // from the message id, because a slave forwards
	sent   time.Time
}

// faulty returns a pair whose links and disks can fail.
func faulty(flush string) cluster.Spec {
	return cluster.Spec{
		Flush:           flush,
		Repl:            modes.SyncFailover,
		SegmentBytes:    1 << 20,
		Links:           true,
		NameServerLinks: true,
		Disks:           true,
	}
}

// start returns a pair that is in sync and has the topic.
func start(t *testing.T, spec cluster.Spec) *pair {
	t.Helper()
	seed := labtest.Seed(t)
	p := &pair{t: t, rand: rand.New(rand.NewPCG(seed, 0)), cuts: map[direction]int{}}

	// Automatic creation would hide a lost topic.
	spec.Conf = append(spec.Conf, "autoCreateTopicEnable=false", "grpcServerPort=0")
	var err error
	p.Cluster, err = cluster.New(t.Context(), programs, t.TempDir(), spec)
	require.NoError(t, err)
	p.client, err = remoting.NewClient(context.WithoutCancel(t.Context()), remoting.ClientOptions{Name: "drill"})
	require.NoError(t, err)
	t.Cleanup(p.close)

	for _, n := range p.Nodes {
		n.Env = append(n.Env, "RMQ_FAULT_POWERCUT="+journal(n), "RMQ_FAULT_BOOT="+n.ID)
	}
	require.NoError(t, p.Launch(t.Context()))
	p.must(p.master(), createTopic(topic))
	return p
}

// journal returns the directory in which a broker records its unsynced writes.
func journal(n *cluster.Node) string { return filepath.Join(n.Dir, "unsynced") }

// close ends all processes. After a failure it prints the end of their logs.
func (p *pair) close() {
	p.Kill()
	for _, n := range slices.Concat(p.Nodes, p.NameServers) {
		if p.t.Failed() && n.Process != nil {
			text, _ := os.ReadFile(n.Log) // the test has failed already
			p.t.Logf("%s %s at %s:\n%s", n.Name, n.ID, n.Addr, text[max(0, len(text)-100_000):])
		}
	}
	require.NoError(p.t, p.client.Close())
	require.NoError(p.t, p.Stop())
}

func (p *pair) master() *cluster.Node {
	p.t.Helper()
	n, err := p.Leader(p.t.Context())
	require.NoError(p.t, err)
	return n
}

func (p *pair) other(n *cluster.Node) *cluster.Node {
	return p.Nodes[1-slices.Index(p.Nodes, n)]
}

func (p *pair) awaitInSync() {
	p.t.Helper()
	require.NoError(p.t, p.AwaitInSync(p.t.Context()))
}

// awaitAcks waits until the master at addr, or any for "", has acknowledged new messages.
func (p *pair) awaitAcks(addr string) {
	p.t.Helper()
	now := time.Now()
	p.mu.Lock()
	from := len(p.acks)
	p.mu.Unlock()
	labtest.Eventually(p.t, patience, "acknowledgements of "+cmp.Or(addr, "any master"), func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		n := 0
		for _, a := range p.acks[from:] {
			if a.sent.After(now) && (addr == "" || a.master == addr) {
				n++
			}
		}
		return n >= 20
	})
}

// call returns an error unless the response reports success.
func (p *pair) call(ctx context.Context, n *cluster.Node, req *codec.Command) (*codec.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := p.client.Call(ctx, n.Addr, req)
	if err != nil {
		return nil, err
	}
	return resp, resp.Err()
}

func (p *pair) must(n *cluster.Node, req *codec.Command) *codec.Command {
	p.t.Helper()
	resp, err := p.call(p.t.Context(), n, req)
	require.NoError(p.t, err)
	return resp
}

func createTopic(name string) *codec.Command {
	return virtual.Request(codec.RequestUpdateAndCreateTopic, "topic", name, "defaultTopic", "TBW102",
		"readQueueNums", "1", "writeQueueNums", "1", "perm", "6", "topicFilterType", "SINGLE_TAG", "order", "false")
}

// startLoad starts senders and a consumer at each broker, whatever its role.
func (p *pair) startLoad() {
	ctx, cancel := context.WithCancel(p.t.Context())
	var clients sync.WaitGroup
	for _, n := range p.Nodes {
		for i := range senders {
			clients.Go(func() { p.produce(ctx, n, i) })
		}
		clients.Go(func() { p.consume(ctx, n) })
	}
	p.stopLoad = func() {
		cancel()
		clients.Wait()
	}
	p.t.Cleanup(p.stopLoad)
	p.awaitAcks("")
}

func (p *pair) produce(ctx context.Context, n *cluster.Node, sender int) {
	for i := 0; run.Sleep(ctx, rand.N(20*time.Millisecond), nil); i++ {
		m := ledger.Message{ID: fmt.Sprintf("%s/%d/%d", n.ID, sender, i), Sent: time.Now()}
		resp, err := p.call(ctx, n, virtual.SendRequest(topic, 0, m.ID, 0, padding))
		if err != nil {
			p.history.Send(m)
			continue
		}
		m.Responded = time.Now()
		var r codec.SendResponse
		id, err := message.ParseID(resp.GetString("msgId"))
		if err = cmp.Or(err, codec.ParseSendResponse(resp, &r)); err != nil {
			p.t.Errorf("the response to %s: %v", m.ID, err)
			return
		}
		m.Response = ledger.Acknowledged
		m.Place = place(r.QueueOffset)
		p.history.Send(m)
		p.mu.Lock()
		p.acks = append(p.acks, ack{id.Host.String(), m.Sent})
		p.mu.Unlock()
	}
}

// place is in the only queue, so that the offsets of two masters collide.
func place(offset int64) ledger.Place { return ledger.Place{Queue: topic, Offset: offset} }

func (p *pair) consume(ctx context.Context, n *cluster.Node) {
	next := int64(0)
	for range run.Ticks(ctx, 10*time.Millisecond) {
		_ = p.read(ctx, n, topic, next, func(offset int64, body string) { // the node may be down
			p.history.Deliver(body, ledger.Delivery{Group: n.ID, Place: place(offset)})
			p.delivered.Add(1)
			next = offset + 1
		})
	}
}

// read passes the messages of a topic from an offset on to found.
func (p *pair) read(ctx context.Context, n *cluster.Node, topic string, from int64, found reader) error {
	conn, err := p.client.Conn(ctx, n.Addr)
	if err != nil {
		return err
	}
	return wire.ReadQueue(ctx, conn, topic, 0, from, found)
}

// reader implements [wire.QueueReader]. The audit finds missing messages itself.
type reader func(offset int64, body string)

func (r reader) Body(offset int64, body []byte) { r(offset, string(body)) }
func (reader) Missing(int64, error)             {}

// violations ends the load, and audits the queue of the master.
func (p *pair) violations() ledger.Violations {
	p.t.Helper()
	p.awaitInSync()
	p.awaitAcks("")
	p.stopLoad()
	found := ledger.Found{}
	// Only a pull that finds nothing waits for the dispatcher, so read until one does.
	for from, next := int64(-1), int64(0); from < next; {
		from = next
		require.NoError(p.t, p.read(p.t.Context(), p.master(), topic, from, func(offset int64, body string) {
			found.Add(body, ledger.Copy{Place: place(offset)})
			next = offset + 1
		}))
	}
	require.Positive(p.t, p.delivered.Load())

	reigns := slices.CompactFunc(slices.Clone(p.acks), func(a, b ack) bool { return a.master == b.master })
	p.t.Logf("%d acknowledged, %d delivered, %d stored; %d changes of master; power cuts undid %d sectors",
		len(p.acks), p.delivered.Load(), len(found), len(reigns)-1, p.lostSectors)
	return p.history.Audit(found)
}
