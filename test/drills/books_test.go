//go:build drills

package drills

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/ledger"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// stored is one message as a node gave it out.
type stored struct {
	run     uint64 // of the load
	n       int64  // number of the write
	bytes   int32  // of the record
	corrupt bool
}

// fetched is a part of a queue.
type fetched struct {
	code           protocol.ResponseCode
	remark         string
	next, min, max int64
	from           int64 // offset of the first message
	messages       []stored
}

// fetch asks one node for messages of a queue; an error is of the connection.
func fetch(ctx context.Context, conn *remoting.Conn, topic string, queue int32, from int64) (*fetched, error) {
	resp, err := cluster.Pull(ctx, conn, 5*time.Second, &codec.PullHeader{
		ConsumerGroup: []byte("TOOLS_CONSUMER"), Topic: []byte(topic), QueueID: queue, QueueOffset: from, MaxMsgNums: 1024,
		SysFlag: codec.PullSubscription, Subscription: []byte("*"), ExpressionType: []byte("TAG"),
	})
	if err != nil {
		return nil, err
	}
	f := &fetched{code: protocol.ResponseCode(resp.Code), remark: string(resp.Remark)}
	var h codec.PullResponse
	switch f.code {
	case protocol.ResponseSuccess, protocol.ResponsePullNotFound, protocol.ResponsePullRetryImmediately, protocol.ResponsePullOffsetMoved:
		if err := codec.ParsePullResponse(resp, &h); err != nil {
			return nil, err
		}
	}
	f.next, f.min, f.max = h.NextBeginOffset, h.MinOffset, h.MaxOffset
	f.from = -1
	for b := resp.Body; len(b) > 0; {
		var r message.Record
		if err := message.ParseRecord(b, &r); err != nil {
			return nil, fmt.Errorf("a record of a pull: %w", err)
		}
		if f.from < 0 {
			f.from = r.QueueOffset
		}
		if want := f.from + int64(len(f.messages)); r.QueueOffset != want {
			return nil, fmt.Errorf("a pull gave offset %d behind %d", r.QueueOffset, want-1)
		}
		run, n, err := ledger.Identify(r.Body)
		f.messages = append(f.messages, stored{run, n, r.Size, err != nil})
		b = b[r.Size:]
	}
	return f, nil
}

// unreadable is a place of a queue that a node refuses to give out.
type unreadable struct {
	queue  int32
	offset int64
	why    string
}

// holding is all that a node gives out of a topic: by queue, from offset 0 on. A gap is where it refused.
type holding struct {
	queues  [][]*stored
	gaps    []unreadable
	expired []int64 // by queue: what the node says was removed by retention
}

// readNode reads all queues of a topic from one node. It waits until each reaches to least, if given, for a
// bounded time. What is refused with an error is a gap.
func readNode(t testing.TB, cl *remoting.Client, addr, topic string, queues int, least []int64) *holding {
	t.Helper()
	h := &holding{queues: make([][]*stored, queues), expired: make([]int64, queues)}
	patience, settled := time.Now().Add(30*time.Second), time.Now().Add(2*time.Second)
	for id := range queues {
		for from := int64(0); ; {
			f := fetchFrom(t, cl, addr, topic, int32(id), from)
			if len(f.messages) > 0 && f.from != from {
				require.Greater(t, f.from, from, "queue %d of %s", id, addr)
				h.expire(int32(id), &from, f.from) // retention is at work
			}
			for i := range f.messages {
				h.queues[id] = append(h.queues[id], &f.messages[i])
				from++
			}
			if len(f.messages) == 0 && from < f.min { // a slave leaves it to its master to send readers on
				h.expire(int32(id), &from, f.min)
				continue
			}
			switch {
			case f.code == protocol.ResponsePullRetryImmediately && f.next > from && time.Now().Before(settled):
				time.Sleep(5 * time.Millisecond) // retention takes the log first, and then its queues
			case f.code == protocol.ResponsePullRetryImmediately && f.next > from: // passed over as corrupt
				for from < f.next {
					h.gap(int32(id), &from, fmt.Sprintf("%d %s", f.code, f.remark))
				}
			case len(f.messages) > 0 || f.code == protocol.ResponsePullRetryImmediately && f.next <= from && from < f.max:
			case f.code == protocol.ResponsePullNotFound || f.code == protocol.ResponsePullOffsetMoved || f.code == protocol.ResponsePullRetryImmediately:
				if from >= f.max && (least == nil || from >= least[id] || time.Now().After(patience)) {
					goto next
				}
				if time.Now().After(patience) {
					h.gap(int32(id), &from, fmt.Sprintf("%d %s, to %d of %d", f.code, f.remark, f.next, f.max))
					continue
				}
				time.Sleep(5 * time.Millisecond) // what is acknowledged is on its way into its queue
			default:
				h.gap(int32(id), &from, fmt.Sprintf("%d %s", f.code, f.remark))
			}
			if len(h.gaps) > 2000 {
				goto next
			}
		}
	next:
	}
	return h
}

// expire notes that a node no longer has what lies before an offset.
func (h *holding) expire(queue int32, from *int64, to int64) {
	h.queues[queue] = append(h.queues[queue], make([]*stored, to-*from)...)
	*from, h.expired[queue] = to, to
}

func (h *holding) gap(queue int32, from *int64, why string) {
	h.gaps = append(h.gaps, unreadable{queue, *from, why})
	h.queues[queue] = append(h.queues[queue], nil)
	*from++
}

// fetchFrom fetches, on a new connection when one breaks.
func fetchFrom(t testing.TB, cl *remoting.Client, addr, topic string, queue int32, from int64) *fetched {
	t.Helper()
	var last error
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		conn, err := cl.Conn(t.Context(), addr)
		if err == nil {
			var f *fetched
			if f, err = fetch(t.Context(), conn, topic, queue, from); err == nil {
				return f
			}
		}
		last = err
	}
	t.Fatalf("read queue %d from %d of %s: %v", queue, from, addr, last)
	return nil
}

// judgement holds what a node has against the books of a load.
type judgement struct {
	lost      []int64 // writes that were acknowledged and are not there
	lostBytes int64
	hole      bool // something newer than what was lost is there, in the same queue
	guessed   int  // writes that are there, and whose producer does not know
}

// judge adds to run what is wrong with a holding. The load must have ended. Writes in pardoned were lost
// before, and that was allowed.
func judge(l *load, h *holding, run *fault.Run, pardoned map[int64]bool) *judgement {
	j, size, r := &judgement{}, int64(0), ledger.NewReading(l.books())
	for id, list := range h.queues {
		q := r.Queue(fmt.Sprint(id), int32(id))
		for offset, s := range list {
			switch {
			case s == nil: // a gap, or expired
			case s.corrupt:
				r.Damage(fmt.Sprintf("queue %d offset %d", id, offset), errors.New("the body is damaged"))
			case s.run != l.run:
				q.Take(int64(offset), -1)
			default:
				size = int64(s.bytes)
				q.Take(int64(offset), s.n)
			}
		}
	}
	for n, wr := range l.writes() {
		if wr.outcome == unknown && r.Fate(n) != ledger.Absent {
			j.guessed++
		}
	}
	for n := range r.Lost() {
		wr := l.write(n)
		if pardoned[n] {
			continue
		}
		if int(wr.offset) < len(h.queues[wr.queue]) {
			if h.queues[wr.queue][wr.offset] == nil && (wr.offset >= h.expired[wr.queue] || wr.pos < l.expired) {
				continue // a gap: it is refused, not lost; or it was time for it to go
			}
			j.hole = true
		}
		j.lost = append(j.lost, n)
	}
	j.lostBytes = int64(len(j.lost)) * size
	run.Phantom += r.Phantom.Load()
	run.Reordered += r.Reordered.Load()
	run.Corrupt += r.Damaged.Load()
	retries := int64(0)
	for _, w := range l.workers {
		retries += int64(w.retries)
	}
	copies := r.Copies(func(n int64) int64 { return l.write(n).message*int64(len(l.workers)) + n%int64(len(l.workers)) })
	run.Duplicate += r.Duplicated.Load() + max(0, copies-retries)
	return j
}

// tally counts what a load knows itself. It must have ended.
func tally(l *load, run *fault.Run) {
	run.Sent, run.Acked, run.Failed, run.Indeterminate = 0, 0, 0, 0
	for _, wr := range l.writes() {
		run.Sent++
		switch wr.outcome {
		case acked:
			run.Acked++
		case refused:
			run.Failed++
		default:
			run.Indeterminate++
		}
	}
}

// reader consumes while faults fall: what it has seen must stay.
type reader struct {
	client *remoting.Client
	topic  string
	addrs  []string

	mu   sync.Mutex
	seen []map[int64]stored // by queue and offset

	group *run.Group
	stop  context.CancelFunc
}

func newReader(cl *remoting.Client, topic string, queues int, addrs []string) *reader {
	r := &reader{client: cl, topic: topic, addrs: addrs}
	for range queues {
		r.seen = append(r.seen, map[int64]stored{})
	}
	return r
}

// start reads from one node after the other, each queue where it has got to there.
func (r *reader) start(t testing.TB) {
	var ctx context.Context
	ctx, r.stop = context.WithCancel(t.Context())
	r.group = run.New(context.WithoutCancel(t.Context()), "reader")
	for _, addr := range r.addrs {
		r.group.Go(addr, func(context.Context) error { r.follow(ctx, addr); return nil })
	}
}

func (r *reader) end(t testing.TB) {
	r.stop()
	require.NoError(t, r.group.Wait())
}

func (r *reader) follow(ctx context.Context, addr string) {
	next := make([]int64, len(r.seen))
	for ctx.Err() == nil {
		for id := range next {
			conn, err := r.client.Conn(ctx, addr)
			if err != nil {
				break
			}
			f, err := fetch(ctx, conn, r.topic, int32(id), next[id])
			if err != nil {
				break
			}
			switch {
			case len(f.messages) > 0:
			case f.max < next[id]:
				next[id] = max(f.max, 0) // it has lost what it had, within what is allowed
			case f.min > next[id]:
				next[id] = f.min // retention was quicker
			}
			r.mu.Lock()
			for i := range f.messages {
				if _, ok := r.seen[id][f.from+int64(i)]; !ok {
					r.seen[id][f.from+int64(i)] = f.messages[i]
				}
				next[id] = f.from + int64(i) + 1
			}
			r.mu.Unlock()
		}
		run.Sleep(ctx, 20*time.Millisecond, nil) // how often it looks
	}
}

// unseen counts what was read and is not there any more, or another message. Offsets in gaps do not count.
func (r *reader) unseen(h *holding) (n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, seen := range r.seen {
		for offset, s := range seen {
			switch {
			case offset >= int64(len(h.queues[id])):
				n++
			case h.queues[id][offset] != nil && *h.queues[id][offset] != s:
				n++
			}
		}
	}
	return n
}

// forget drops what was seen from certain offsets on: the fault was allowed to take it.
func (r *reader) forget(h *holding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, seen := range r.seen {
		for offset, s := range seen {
			if offset >= int64(len(h.queues[id])) || h.queues[id][offset] == nil || *h.queues[id][offset] != s {
				delete(seen, offset)
			}
		}
	}
}

// readBack reads everything back from a node and proves that every acknowledged write is there, where the node said, once, in
// the order of its connection, and nothing else. The load must have ended. It returns the books.
func readBack(t testing.TB, l *load, n *node) (*fault.Run, *judgement) {
	t.Helper()
	run := &fault.Run{}
	h := readNode(t, l.client, n.addr(), l.o.topic, l.o.queues, l.ends(nil))
	j := judge(l, h, run, nil)
	run.Lost = int64(len(j.lost))
	for _, g := range h.gaps {
		t.Fatalf("%s does not give out queue %d at %d: %s", n.addr(), g.queue, g.offset, g.why)
	}
	require.Empty(t, faults(run), n.addr())
	tally(l, run)
	return run, j
}
