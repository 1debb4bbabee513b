package raftlog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/raftlog/internal/raftlogtest"
	"rmq/message"
	"rmq/replication"
)

// queueOp is the append of a value to a queue.
type queueOp struct {
	queue int32
	value string
}

// queueResult is the offset that the value got. If the outcome was unknown, and the value was never read, it may have got one
// or none.
type queueResult struct {
	offset  int64
	unknown bool
}

// queueModel is a queue that grows at its end: its state is the next offset.
var queueModel = porcupine.NondeterministicModel{
	Partition: func(h []porcupine.Operation) [][]porcupine.Operation {
		by := map[int32][]porcupine.Operation{}
		for _, o := range h {
			q := o.Input.(queueOp).queue
			by[q] = append(by[q], o)
		}
		return slices.Collect(maps.Values(by))
	},
	Init: func() []any { return []any{int64(0)} },
	Step: func(state, _, output any) []any {
		next, out := state.(int64), output.(queueResult)
		switch {
		case out.unknown:
			return []any{next, next + 1}
		case out.offset != next:
			return nil
		}
		return []any{next + 1}
	},
	Equal:             func(a, b any) bool { return a == b },
	DescribeOperation: func(in, out any) string { return fmt.Sprintf("%+v -> %+v", in, out) },
}

// history is what clients have seen.
type history struct {
	mu    sync.Mutex
	began time.Time
	ops   []porcupine.Operation
	seen  map[place]string // acked or read
	acked map[place]bool
	twice []string // offsets that have meant two messages
	phase atomic.Int32
}

// place is an offset of a queue.
type place struct {
	queue  int32
	offset int64
}

func newHistory() *history {
	return &history{began: time.Now(), seen: map[place]string{}, acked: map[place]bool{}}
}

// saw notes the message at an offset. Called with mu held.
func (h *history) saw(p place, value string) {
	if old, ok := h.seen[p]; ok && old != value {
		h.twice = append(h.twice, fmt.Sprintf("%+v was %s and is %s", p, old, value))
	}
	h.seen[p] = value
}

func (h *history) now() int64 { return int64(time.Since(h.began)) }

func (h *history) add(client int, call int64, in queueOp, out queueResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	end := h.now()
	if out.unknown {
		end = 1 << 60 // it may still come
	}
	h.ops = append(h.ops, porcupine.Operation{ClientId: client, Input: in, Call: call, Output: out, Return: end})
	if !out.unknown {
		p := place{in.queue, out.offset}
		h.saw(p, in.value)
		h.acked[p] = true
	}
}

// client appends through whatever node says that it leads: to queue 0, and to one of the others, which take turns and expire
// in between.
func (c *cluster) client(ctx context.Context, h *history, id int, seed uint64, queues int32) error {
	rng := rand.New(rand.NewPCG(seed, uint64(id)))
	for k := 0; ctx.Err() == nil; k++ {
		n := c.node(c.ids[rng.IntN(len(c.ids))])
		if n == nil || n.Status().Role != replication.Leader {
			run.Sleep(ctx, time.Millisecond, nil)
			continue
		}
		in := queueOp{queue: rng.Int32N(2) * (1 + h.phase.Load()%(queues-1)), value: fmt.Sprintf("c%d-%d", id, k)}
		call := h.now()
		wait, cancel := context.WithTimeout(ctx, time.Second)
		res, err := n.Append(wait, record("t", in.queue, []byte(in.value+strings.Repeat(" ", rng.IntN(1500))))) // segments fill soon
		cancel()
		var out queueResult
		switch {
		case err == nil:
			out.offset = res.QueueOffset
		case errors.Is(err, replication.ErrNotLeader), errors.Is(err, engine.ErrBusy), errors.Is(err, engine.ErrClosed):
			continue // nothing was stored
		default:
			out.unknown = true
		}
		h.add(id, call, in, out)
	}
	return nil
}

// reader reads from random nodes what they show.
func (c *cluster) reader(ctx context.Context, h *history, seed uint64, queues int32) error {
	rng := rand.New(rand.NewPCG(seed, 77))
	for ctx.Err() == nil {
		if n := c.node(c.ids[rng.IntN(len(c.ids))]); n != nil {
			queue := rng.Int32N(queues)
			if low, high, _ := n.QueueRange("t", queue); low < high {
				_, _ = c.read(n, h, queue, low+rng.Int64N(high-low)) // the node may be stopped, or the message expire
			}
		}
		run.Sleep(ctx, time.Millisecond, nil)
	}
	return nil
}

// read notes some messages of a queue, from an offset on, and gives the offset behind them.
func (c *cluster) read(n *Node, h *history, queue int32, from int64) (int64, error) {
	r, err := n.Get("t", queue, from, 32, 1<<20)
	defer r.Release()
	if err != nil {
		return from, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	r.Each(func(b []byte) {
		var rec message.Record
		if err = errors.Join(err, message.ParseRecord(b, &rec)); err == nil {
			h.saw(place{queue, rec.QueueOffset}, strings.TrimRight(string(rec.Body), " "))
			from = rec.QueueOffset + 1
		}
	})
	return from, err
}

// Proves, over a random schedule of partitions, kills, power cuts, hanging disks, hand-overs and members that come back without
// their directory, while segments are small and expire, that every node comes back by itself; that what was acked stands at its
// offset on every node in the end, unless it has expired there; that an offset never means two messages, also of a queue that was
// empty for a while; that histories of each queue are linearizable; and that committed logs agree. RAFT_CHAOS_SEEDS runs many,
// RAFT_CHAOS_SEED one.
func TestChaos(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	seeds := 1
	if s := os.Getenv("RAFT_CHAOS_SEEDS"); s != "" {
		n, err := strconv.Atoi(s)
		require.NoError(t, err)
		seeds = n
	}
	first := rand.Uint64()
	if s := os.Getenv("RAFT_CHAOS_SEED"); s != "" {
		n, err := strconv.ParseUint(s, 10, 64)
		require.NoError(t, err)
		first, seeds = n, 1
	}
	for i := range seeds {
		for _, flush := range []engine.FlushMode{engine.SyncFlush, engine.AsyncFlush} {
			seed := first + uint64(i)
			t.Run(fmt.Sprintf("%v/%d", flush, seed), func(t *testing.T) {
				t.Parallel()
				chaos(t, flush, seed)
			})
		}
	}
}

func chaos(t *testing.T, flush engine.FlushMode, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 99))
	c := newCluster(t, flush, 3)
	c.adapt = func(id string, o *Options) {
		quick(id, o)
		o.HeartbeatTimeout = 100 * time.Millisecond
		o.Engine.SegmentBytes, o.Engine.MaxMessageBytes, o.Engine.TailCache = 32<<10, 4<<10, 64<<10
		o.Engine.Retention.Pause = time.Millisecond
		o.Engine.Clock = func() time.Time { return time.Now().Add(1000 * time.Hour) } // every segment has expired; trouble removes them
		o.Fatal = func(err error) { t.Errorf("%s: %v", id, err) }
	}
	c.startAll()
	c.send("warm", 0, "up")
	h := newHistory()
	clients := run.New(t.Context(), "clients")
	const queues = 4
	for i := range 4 {
		clients.Go("client", func(ctx context.Context) error { return c.client(ctx, h, i, seed, queues) })
	}
	clients.Go("reader", func(ctx context.Context) error { return c.reader(ctx, h, seed, queues) })
	for range 12 {
		c.trouble(rng)
		h.phase.Add(rng.Int32N(2))
		time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
	}
	clients.Cancel()
	require.NoError(t, clients.Wait())
	for _, id := range c.ids {
		c.isolate(id, false)
		c.fault[id].Clear()
		if c.node(id) == nil {
			c.start(id)
		}
	}
	c.whole()
	c.send("warm", 0, "down")
	c.same()
	acked := 0
	for _, id := range c.ids {
		n := c.node(id)
		for q := range int32(queues) {
			low, high := int64(0), int64(0)
			if _, _, ok := n.QueueRange("t", q); ok {
				high = c.high(n, "t", q)
				low, _, _ = n.QueueRange("t", q)
			}
			for at := low; at < high; {
				next, err := c.read(n, h, q, at)
				require.NoError(t, err)
				require.Greater(t, next, at, "queue %d of %s shows %d to %d", q, id, low, high)
				at = next
			}
			for p := range h.acked {
				if p.queue == q {
					acked++
					require.Less(t, p.offset, high, "acked %s is gone from %s", h.seen[p], id)
				}
			}
		}
	}
	require.Empty(t, h.twice)
	where := map[string]place{}
	for p, v := range h.seen {
		require.NotContains(t, where, v, "it is at %+v too", p)
		where[v] = p
	}
	for i, o := range h.ops {
		value := o.Input.(queueOp).value
		if p, ok := where[value]; ok {
			h.ops[i].Output = queueResult{offset: p.offset}
			delete(where, value)
		}
	}
	require.Empty(t, where, "stored, though they were refused")
	res := porcupine.CheckOperationsTimeout(queueModel.ToModel(), h.ops, patience)
	t.Logf("%d operations, %d acked: %v", len(h.ops), acked/len(c.ids), res)
	require.NotEqual(t, porcupine.Illegal, res)
}

// whole waits until all nodes vote. Only then may another one forget what it has acked.
func (c *cluster) whole() {
	c.tb.Helper()
	require.Eventually(c.tb, func() bool {
		for _, id := range c.ids {
			if n := c.node(id); n == nil || n.self.Forgetful() || !n.mayVote() {
				return false
			}
		}
		return true
	}, patience, 5*time.Millisecond)
}

// trouble makes one fault, and takes most of it back after a while.
func (c *cluster) trouble(rng *rand.Rand) {
	id := c.ids[rng.IntN(len(c.ids))]
	n := c.node(id)
	if n == nil {
		c.start(id)
		return
	}
	pause := func() { time.Sleep(time.Duration(50+rng.IntN(300)) * time.Millisecond) }
	what := rng.IntN(10)
	c.tb.Logf("trouble %d with %s", what, id)
	switch what {
	case 0: // cut off
		c.isolate(id, true)
		pause()
		c.isolate(id, false)
	case 1: // one way
		other := c.ids[rng.IntN(len(c.ids))]
		c.sever(id, other, true)
		pause()
		c.sever(id, other, false)
	case 2: // kill -9
		c.kill(id, false, 0)
		pause()
		c.start(id)
	case 3: // power, and the network comes later than the node
		c.whole()
		c.kill(id, true, rng.Uint64())
		c.mu.Lock()
		c.boots[id] = fmt.Sprint("boot-", rng.Uint64())
		c.mu.Unlock()
		c.isolate(id, true)
		c.start(id)
		pause()
		c.isolate(id, false)
	case 4: // the disk hangs
		g := vfstest.NewGate()
		raftlogtest.StallLog(c.fault[id], g)
		pause()
		g.Open()
		c.fault[id].Clear()
	case 5, 6: // hand over
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_ = c.leader().Transfer(ctx, id) // or not: it may be behind
		cancel()
	case 7: // another machine
		c.whole()
		c.stop(id)
		c.wipe(id)
		c.start(id)
	default: // what has expired goes, on this node only or on all
		for _, other := range c.ids {
			if n := c.node(other); n != nil && (other == id || what == 9) {
				n.DeleteExpired()
			}
		}
		pause()
	}
}
