//go:build drills

package drills

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// outcome is what a producer knows of a message that it wrote to a connection.
type outcome uint8

const (
	unknown outcome = iota // no answer yet, or none that says
	acked
	refused // not stored
)

// write is one message on one connection. A retry is another write of the same message.
type write struct {
	message int64
	round   int32 // number of the connection
	queue   int32
	outcome outcome
	offset  int64 // that the broker answered
	pos     int64 // in the log, by the same answer
}

// loadOptions say how a load is made.
type loadOptions struct {
	topic, addr     string
	queues          int
	workers, window int  // connections, requests in flight on each
	bodyBytes       int  // at least ledger.HeaderBytes
	retry           bool // odd workers write again what had no answer
	properties      string

	addrs    []string      // whom to try in turn when one does not take messages; none: addr alone
	pace     time.Duration // least time between sends of a connection
	patience time.Duration // for an answer; 0: 10 s
}

// load sends to one broker from connections of its own, as fast as answers come, and keeps book. A worker
// whose connection is lost makes another one.
type load struct {
	o       loadOptions
	run     uint64          // of the bodies
	bodies  *ledger.Payload // tell the number of a write, see write
	client  *remoting.Client
	workers []*worker
	group   *run.Group
	stop    context.CancelFunc

	awake   atomic.Pointer[[]int32] // queues that are written to; nil: all
	expired int64                   // position in the log below which retention may have removed what was acknowledged

	mark, first atomic.Int64 // ns: the time of a fault; of the first ack of a send begun after it, 0: none yet
}

// write is the write with a number: those of the workers take turns.
func (l *load) write(n int64) *write {
	workers := int64(len(l.workers))
	return &l.workers[n%workers].writes[n/workers]
}

// number is that of the i-th write of a worker.
func (w *worker) number(i int) int64 { return int64(i)*int64(len(w.l.workers)) + int64(w.id) }

// writes are all writes by their numbers. The load must have ended.
func (l *load) writes() iter.Seq2[int64, *write] {
	return func(yield func(int64, *write) bool) {
		for _, w := range l.workers {
			for i := range w.writes {
				if !yield(w.number(i), &w.writes[i]) {
					return
				}
			}
		}
	}
}

// books are what the workers know, for the judge. The load must have ended.
func (l *load) books() *ledger.Books {
	most, workers := 0, int64(len(l.workers))
	for _, w := range l.workers {
		most = max(most, len(w.writes))
	}
	b := &ledger.Books{
		Sent:  int64(most) * workers,
		Lane:  func(n int64) int { return int(l.write(n).round)*len(l.workers) + int(n%workers) }, // a connection
		Place: func(n int64) (int32, int64) { return l.write(n).queue, l.write(n).offset },
	}
	for n := range b.Sent {
		if w := l.workers[n%workers]; n/workers >= int64(len(w.writes)) || l.write(n).outcome == refused {
			b.Refused.Add(n)
		} else if l.write(n).outcome == acked {
			b.Acked.Add(n)
		}
	}
	return b
}

// queueOf is the queue of a message.
func (l *load) queueOf(message int64) int32 {
	if awake := l.awake.Load(); awake != nil {
		return (*awake)[message%int64(len(*awake))]
	}
	return int32(message % int64(l.o.queues))
}

// scatter makes every producer go to the next node.
func (l *load) scatter() {
	for _, w := range l.workers {
		w.moved.Store(true)
	}
}

// fault remembers that something goes wrong now.
func (l *load) fault() {
	l.first.Store(0)
	l.mark.Store(time.Now().UnixNano())
}

// resumed is how long after the fault the first message sent behind it was acknowledged, and whether it was.
func (l *load) resumed() (time.Duration, bool) {
	first := l.first.Load()
	return time.Duration(first - l.mark.Load()), first != 0
}

type worker struct {
	l  *load
	id int32

	mu      sync.Mutex
	writes  []write
	unsent  []int64 // messages that no connection took
	again   []int64 // messages to be written again
	retries int
	trouble map[string]int  // answers that were none
	took    []time.Duration // by answer, only when timed

	next  int64 // message
	round int32
	acks  atomic.Int64
	conns atomic.Int64
	timed atomic.Bool

	turn  int         // of addrs
	hint  string      // who leads, by the last answer
	moved atomic.Bool // the connection leads to one who does not take messages
}

func newLoad(t testing.TB, o loadOptions) *load {
	t.Helper()
	l := &load{o: o, run: rand.Uint64()}
	l.bodies = ledger.NewPayload(l.run, o.bodyBytes, 1, l.run)
	var err error
	l.client, err = remoting.NewClient(context.WithoutCancel(t.Context()), remoting.ClientOptions{Name: "load", DialTimeout: time.Second})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.client.Close()) })
	for i := range o.workers {
		l.workers = append(l.workers, &worker{l: l, id: int32(i)})
	}
	return l
}

// start begins, or goes on, to send.
func (l *load) start(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	l.stop = cancel
	l.group = run.New(context.WithoutCancel(t.Context()), "load")
	for _, w := range l.workers {
		l.group.Go("worker", func(context.Context) error { w.run(ctx); return nil })
	}
}

// end stops sending, and returns when everything that was sent has been answered or is lost.
func (l *load) end(t testing.TB) {
	t.Helper()
	l.stop()
	require.NoError(t, l.group.Wait())
}

// total is how many messages were acknowledged.
func (l *load) total() (n int64) {
	for _, w := range l.workers {
		n += w.acks.Load()
	}
	return n
}

// ends are the offsets after the last acknowledged message, by queue, without writes that a fault was allowed to take. The load
// must have ended.
func (l *load) ends(without map[int64]bool) []int64 {
	ends := make([]int64, l.o.queues)
	for n, wr := range l.writes() {
		if wr.outcome == acked && !without[n] {
			ends[wr.queue] = max(ends[wr.queue], wr.offset+1)
		}
	}
	return ends
}

// awaitAcks waits until every worker has had so many more messages acknowledged.
func (l *load) awaitAcks(t testing.TB, more int64) {
	t.Helper()
	var from []int64
	for _, w := range l.workers {
		from = append(from, w.acks.Load())
	}
	labtest.Eventually(t, 2*time.Minute, "every producer goes on", func() bool {
		for i, w := range l.workers {
			if w.acks.Load() < from[i]+more {
				return false
			}
		}
		return true
	})
}

// run sends over one connection after the other.
func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		conn, err := w.l.client.Dial(ctx, w.target())
		if err != nil {
			w.turn++
			run.Sleep(ctx, 5*time.Millisecond, nil)
			continue
		}
		w.round++
		w.conns.Add(1)
		w.session(ctx, conn)
		_ = conn.Close() // it may be closed
		if w.moved.Swap(false) {
			w.turn++
			run.Sleep(ctx, 2*time.Millisecond, nil)
		}
	}
}

// target is whom to send to next.
func (w *worker) target() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if hint := w.hint; hint != "" {
		w.hint = ""
		return hint
	}
	if len(w.l.o.addrs) == 0 {
		return w.l.o.addr
	}
	return w.l.o.addrs[w.turn%len(w.l.o.addrs)]
}

// slot is one request in flight.
type slot struct {
	call  remoting.Call
	n     int64 // of the write
	began time.Time
}

// session sends over conn until it breaks or ctx ends, and waits for all answers.
func (w *worker) session(ctx context.Context, conn *remoting.Conn) {
	free := make(chan *slot, w.l.o.window)
	for range w.l.o.window {
		free <- &slot{}
	}
	out := 0
	for ctx.Err() == nil {
		var s *slot
		select {
		case s = <-free:
		case <-ctx.Done():
			continue
		}
		if w.moved.Load() {
			out = 1
			_ = conn.Close() // what is under way there is of unknown outcome
			break
		}
		if w.l.o.pace > 0 {
			time.Sleep(w.l.o.pace) // the load, not a wait for anything
		}
		if !w.send(conn, s, free) {
			out = 1
			break
		}
	}
	for ; out < w.l.o.window; out++ {
		<-free
	}
}

// send writes the next message and says whether that was possible.
func (w *worker) send(conn *remoting.Conn, s *slot, free chan *slot) bool {
	o := &w.l.o
	w.mu.Lock()
	m := w.next
	switch {
	case len(w.unsent) > 0:
		m, w.unsent = w.unsent[0], w.unsent[1:]
	case len(w.again) > 0:
		m, w.again = w.again[0], w.again[1:]
		w.retries++
	default:
		w.next++
	}
	s.n = int64(len(w.writes))
	queue := w.l.queueOf(m)
	w.writes = append(w.writes, write{message: m, round: w.round, queue: queue, offset: -1})
	w.mu.Unlock()
	s.began = time.Now()
	s.call = remoting.Call{
		Build: func(dst []byte, opaque int32) []byte {
			h := codec.SendHeader{
				ProducerGroup: []byte("drill"), Topic: []byte(o.topic), DefaultTopic: []byte("TBW102"), DefaultTopicQueueNums: 4,
				QueueID: queue, BornMillis: s.began.UnixMilli(), Properties: []byte("TAGS\x01drill\x02" + o.properties),
			}
			dst = codec.AppendSendRequest(dst, codec.RequestSendMessageV2, opaque, 0, protocol.JSON, &h, o.bodyBytes)
			body := w.l.bodies.Body()
			w.l.bodies.Fill(body, w.number(int(s.n)), s.began.UnixNano())
			return append(dst, body...)
		},
		Timeout: cmp.Or(o.patience, 10*time.Second),
		Done:    func(c *remoting.Call) { w.answered(c, s); free <- s },
	}
	if err := conn.Start(&s.call); err != nil {
		w.mu.Lock()
		w.writes[s.n].outcome = refused // nothing was sent
		w.unsent = append(w.unsent, m)
		w.mu.Unlock()
		return false
	}
	return true
}

func (w *worker) answered(c *remoting.Call, s *slot) {
	took := time.Since(s.began)
	w.mu.Lock()
	defer w.mu.Unlock()
	wr := &w.writes[s.n]
	switch {
	case c.Err != nil:
		w.count(c.Err.Error())
		w.moved.Store(len(w.l.o.addrs) > 0)
		if w.l.o.retry && w.id%2 == 1 {
			w.again = append(w.again, wr.message)
		}
	case c.Response.Code == int32(protocol.ResponseSuccess):
		var h codec.SendResponse
		if err := codec.ParseSendResponse(c.Response, &h); err != nil {
			panic(err)
		}
		wr.outcome, wr.offset, wr.pos = acked, h.QueueOffset, positionOf(h.MsgID)
		w.acks.Add(1)
		if mark := w.l.mark.Load(); mark != 0 && s.began.UnixNano() > mark {
			w.l.first.CompareAndSwap(0, time.Now().UnixNano())
		}
		if w.timed.Load() {
			w.took = append(w.took, took)
		}
	case !bytes.HasPrefix(c.Response.Remark, []byte("[UNKNOWN_OUTCOME]")):
		wr.outcome = refused
		w.count(fmt.Sprintf("%d %s", c.Response.Code, c.Response.Remark))
		w.refused(c.Response)
	default:
		w.count(fmt.Sprintf("%d %s", c.Response.Code, c.Response.Remark))
	}
}

// positionOf is where in the log a message is: the last 16 digits of its id.
func positionOf(id []byte) int64 {
	pos, err := strconv.ParseInt(string(id[max(0, len(id)-16):]), 16, 64)
	if err != nil {
		panic(err)
	}
	return pos
}

// refused follows the hint of a node that does not lead. Called with mu held.
func (w *worker) refused(resp *codec.Command) {
	code := protocol.ResponseCode(resp.Code)
	if len(w.l.o.addrs) == 0 || code != protocol.ResponseServiceNotAvailable && code != protocol.ResponseNoPermission {
		return
	}
	w.moved.Store(true)
	if hint, ok := resp.Get("leaderAddr"); ok {
		w.hint = string(hint)
	}
}

// count remembers what went wrong how often. Called with mu held.
func (w *worker) count(what string) {
	if w.trouble == nil {
		w.trouble = map[string]int{}
	}
	w.trouble[what]++
}

// trouble is what went wrong, how often, in all.
func (l *load) trouble() map[string]int {
	all := map[string]int{}
	for _, w := range l.workers {
		w.mu.Lock()
		for what, n := range w.trouble {
			all[what] += n
		}
		w.mu.Unlock()
	}
	return all
}
