//go:build drills

package memory

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
)

var programs = cluster.Programs{Dir: "../../../bin"}

// sendTimeout is the default of Apache's producer.
const sendTimeout = 3 * time.Second

// Proves that a broker in a control group outlives thousands of clients of every kind, for a minute a round. It loses no
// acknowledged message, and a low-rate producer and its consumer are served all the time.
func TestMix(t *testing.T) {
	labtest.Needs(t, labtest.Root)
	for _, limit := range []int64{256 * mb, 1024 * mb} {
		for _, repl := range []string{"none", "raft"} {
			t.Run(fmt.Sprint(repl, "-", limit/mb), func(t *testing.T) {
				m := start(t, repl, limit)
				m.run(t, time.Duration(labtest.Rounds(t, 10))*time.Minute)
				m.audit(t)
			})
		}
	}
}

// mix is the brokers and the clients of one run.
type mix struct {
	cluster                *cluster.Cluster
	groups                 []cgroup
	limit                  int64
	seed                   uint64
	addr, grpcAddr, broker string // of the leader
	largePos               int64  // of a large message
	running                sync.WaitGroup

	mu       sync.Mutex
	bodies   *ledger.Sized
	books    ledger.Books
	outcomes map[string]int
}

func start(t *testing.T, repl string, limit int64) *mix {
	ctx := t.Context()
	m := &mix{limit: limit, seed: labtest.Seed(t), outcomes: map[string]int{}}
	m.bodies = ledger.NewSized(m.seed, 4*mb, 1, m.seed)
	var err error
	m.cluster, err = cluster.New(ctx, programs, t.TempDir(), cluster.Spec{Flush: "async", Repl: repl, SegmentBytes: 256 * mb, Pages: true})
	require.NoError(t, err)
	t.Cleanup(m.cluster.Kill)
	port, err := cluster.FreePorts(ctx, len(m.cluster.Nodes), "127.0.0.1")
	require.NoError(t, err)
	for i, n := range m.cluster.Nodes {
		n.Args = append(n.Args, "--grpcServerPort="+strconv.Itoa(port+i))
		m.groups = append(m.groups, confine(t, n, limit))
	}
	require.NoError(t, m.cluster.Launch(ctx))
	t.Cleanup(func() { m.showWarnings(t) })
	leader, err := m.cluster.Leader(ctx)
	require.NoError(t, err)
	require.Contains(t, leader.Output(), fmt.Sprintf(`msg="memory limit" bytes=%d from="cgroup`, limit))
	m.addr = leader.Addr
	m.grpcAddr = net.JoinHostPort("127.0.0.1", strconv.Itoa(port+slices.Index(m.cluster.Nodes, leader)))
	m.broker = "broker-a"

	admin, err := remoting.NewClient(ctx, remoting.ClientOptions{CallTimeout: time.Minute})
	require.NoError(t, err)
	defer admin.Close()
	topics := cluster.Topics{Client: admin, Names: []string{small, large, idle, flood, quiet}, Queues: queues}
	require.NoError(t, topics.Make(ctx, m.addr, ""))
	require.NoError(t, cluster.Topics{Client: admin, Names: []string{lite}, Queues: 1}.Make(ctx, m.addr, "+message.type=LITE"))
	require.NoError(t, cluster.Topics{Client: admin, Names: []string{wide}, Queues: wideQueues}.Make(ctx, m.addr, ""))

	seq, body := m.body(2 * mb)
	resp, err := m.link(ctx, t).call(sendRequest(large, 0, 0, body))
	require.NoError(t, m.sent(seq, err))
	id, err := message.ParseID(resp.GetString("msgId"))
	require.NoError(t, err)
	m.largePos = id.Pos
	return m
}

// showWarnings prints the first warnings of each broker after a failure.
func (m *mix) showWarnings(t *testing.T) {
	if !t.Failed() {
		return
	}
	warning := regexp.MustCompile(`(?m)^.*level=(WARN|ERROR).{0,300}`)
	for _, n := range m.cluster.Nodes {
		t.Logf("%s:\n%s", n.ID, strings.Join(warning.FindAllString(n.Output(), 100), "\n"))
	}
}

func (m *mix) link(ctx context.Context, t *testing.T) link {
	conn, err := dial(ctx, m.addr, pace{}, pace{})
	require.NoError(t, err)
	return link{conn}
}

func (m *mix) body(size int) (seq int64, body []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	seq = m.books.Sent
	m.books.Sent++
	return seq, bytes.Clone(m.bodies.Body(size, seq, ledger.NoLane, 0))
}

// sent records the outcome of a send, and returns it.
func (m *mix) sent(seq int64, err error) error {
	if err == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.books.Acked.Add(seq)
	}
	return err
}

var numbers = regexp.MustCompile(`[0-9][0-9.:]*`)

// note counts the outcome of a step.
func (m *mix) note(who string, err error) {
	what := "ok"
	if err != nil {
		what = fmt.Sprintf("%.150s", numbers.ReplaceAllString(err.Error(), "N"))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outcomes[who+": "+what]++
}

func (m *mix) run(t *testing.T, length time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), length)
	defer m.running.Wait()
	defer cancel()
	producer, consumer := m.link(t.Context(), t), m.link(t.Context(), t)
	m.running.Go(func() { m.lowRate(ctx, t, producer, consumer) })
	clients := 0
	for k := range kinds {
		for range kinds[k].count * int(min(m.limit/(256*mb), 2)) {
			clients++
			c := &client{mix: m, kind: &kinds[k], name: fmt.Sprint("client-", clients), rnd: rand.New(rand.NewPCG(m.seed, uint64(clients)))}
			c.queue = c.rnd.Int32N(queues)
			m.running.Go(func() { c.run(ctx) })
		}
	}
	m.running.Go(func() { m.lateProducers(ctx, t) })
	m.watch(ctx, t)
	cancel()
	m.running.Wait()

	t.Logf("%d clients", clients)
	for _, what := range slices.Sorted(maps.Keys(m.outcomes)) {
		t.Logf("%8d %s", m.outcomes[what], what)
	}
	for _, k := range kinds {
		// Those that are slow or pause may be closed or rejected each time.
		assert.True(t, k.in != pace{} || k.out != pace{} || m.outcomes[k.name+": ok"] > 0, "no %s was served", k.name)
	}
}

// quiet is the topic of the low-rate producer.
const quiet = "quiet"

// lowRate sends five messages a second, of up to 1 MiB, and reads each. Neither may fail or take longer than sendTimeout.
func (m *mix) lowRate(ctx context.Context, t *testing.T, producer, consumer link) {
	var slowest [2]time.Duration
	timed := func(i int, l link, req *codec.Command) error {
		began := time.Now()
		_, err := l.call(req)
		slowest[i] = max(slowest[i], time.Since(began))
		return err
	}
	var offset int64
	sizes := []int{kb, kb, 30 * kb, kb, 100 * kb, kb, kb, kb, kb, mb}
	for ; run.Sleep(ctx, 200*time.Millisecond, nil); offset++ {
		deadline := time.Now().Add(time.Minute)
		seq, body := m.body(sizes[offset%int64(len(sizes))])
		err := errors.Join(producer.SetDeadline(deadline), consumer.SetDeadline(deadline))
		err = errors.Join(err, m.sent(seq, timed(0, producer, sendRequest(quiet, 0, 0, body))))
		if !assert.NoError(t, err, "send %d of the low-rate producer", offset) ||
			!assert.NoError(t, timed(1, consumer, pullRequest(quiet, 0, offset, longPoll)), "its consumer") {
			break
		}
	}
	t.Logf("low-rate producer: %d sends, the slowest took %v, the slowest pull %v", offset, slowest[0], slowest[1])
	assert.Less(t, slowest[0], sendTimeout)
	assert.Less(t, slowest[1], sendTimeout)
}

// lateProducers connects anew every few seconds, and sends to a topic that exists. None may be rejected.
func (m *mix) lateProducers(ctx context.Context, t *testing.T) {
	for run.Sleep(ctx, 5*time.Second, nil) {
		l := m.link(t.Context(), t)
		seq, body := m.body(kb)
		_, err := l.call(sendRequest(small, 0, 0, body))
		m.note("late producer", m.sent(seq, err))
		assert.NoError(t, errors.Join(err, l.Close()), "a producer that connects late")
	}
}

// watch scrapes the brokers and follows their memory until ctx ends.
func (m *mix) watch(ctx context.Context, t *testing.T) {
	peaks := map[string]float64{}
	defer func() {
		for _, name := range slices.Sorted(maps.Keys(peaks)) {
			t.Logf("peak %6.1f MiB %s", peaks[name]/mb, name)
		}
	}()
	share := regexp.MustCompile(`(?m)^rmq_(?:memory_used_bytes.*share="(\w+)"|(spool)_bytes).* (\S+)$`)
	for range run.Ticks(ctx, time.Second) {
		for i, n := range m.cluster.Nodes {
			require.True(t, n.Running(), "%s has ended:\n%s", n.ID, n.LastLines())
			peak := func(name string, bytes float64) { peaks[n.ID+" "+name] = max(peaks[n.ID+" "+name], bytes) }
			var sum float64
			for name, bytes := range m.groups[i].pinned(n.PID()) {
				peak(name, bytes)
				sum += bytes
			}
			peak("anonymous, kernel and sockets", sum)
			assert.Less(t, sum, float64(m.limit), n.ID)
			page, err := n.Page(ctx, "/metrics")
			m.note("scrape", errors.Join(err, ctx.Err()))
			for _, f := range share.FindAllStringSubmatch(string(page), -1) {
				bytes, _ := strconv.ParseFloat(f[3], 64)
				peak(strings.Join(f[1:3], ""), bytes)
			}
		}
	}
}

// audit reads the topics until every acknowledged message was found. Timed ones may still be on their way.
func (m *mix) audit(t *testing.T) {
	for _, n := range m.cluster.Nodes {
		require.True(t, n.Running(), "%s has ended:\n%s", n.ID, n.LastLines())
	}
	reading := ledger.NewReading(&m.books)
	next := map[string]int64{}
	var lost []int64
	defer func() { t.Logf("%d messages found, %d lost", reading.Found.Load(), len(lost)) }()
	labtest.Eventually(t, 5*time.Minute, "all acknowledged messages are found", func() bool {
		l := m.link(t.Context(), t)
		defer l.Close()
		for topic, count := range map[string]int32{small: queues, large: queues, quiet: 1, lite: 1} {
			for queue := range count {
				key := fmt.Sprint(topic, queue)
				next[key] = m.readQueue(t, l, reading, topic, queue, next[key])
			}
		}
		lost = slices.Collect(reading.Lost())
		return len(lost) == 0
	})
	require.Zero(t, reading.Phantom.Load())
	require.Zero(t, reading.Duplicated.Load())
}

// readQueue reads as far as it gets, and returns that offset.
func (m *mix) readQueue(t *testing.T, l link, reading *ledger.Reading, topic string, queue int32, offset int64) int64 {
	for {
		resp, err := l.call(pullRequest(topic, queue, offset, 0))
		if err != nil {
			return offset
		}
		var r message.Record
		for rest := resp.Body; len(rest) > 0; rest = rest[r.Size:] {
			require.NoError(t, message.ParseRecord(rest, &r))
			seq, err := ledger.ParsePayload(r.Body, m.seed)
			require.NoError(t, err, "%s %d at %d", topic, queue, offset)
			reading.Take(ledger.WithoutLane(seq), func() string { return topic })
			offset++
		}
	}
}
