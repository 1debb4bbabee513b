package transport

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/base/buffers"
	"rmq/internal/base/run"
	"rmq/internal/replica/guests"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
)

// accept serves connections until the network closes.
func (n *Network) accept(ctx context.Context) error {
	for {
		c, err := n.o.Listener.Accept()
		if err != nil && ctx.Err() == nil {
			n.o.Logger.Warn("connections of the raft group cannot be accepted", "addr", n.o.Addr, "error", err)
			if !run.Sleep(ctx, maxRedial, nil) {
				return nil
			}
			continue
		}
		if err != nil || !n.track(c) {
			return nil //nolint:nilerr // the network closes
		}

		// A connection is a guest until its peer has proven itself, and may be closed for a newer one.
		leave, closed := n.guests.Admit(c)
		if closed != nil && n.told.Due(guests.TooManyGuests) {
			n.o.Logger.Warn("raft connection rejected",
				"node", n.o.Name, "from", closed.RemoteAddr(),
				"error", guests.TooManyGuests+": "+guests.TooManyGuestsFix)
		}

		n.group.Go("serve", func(ctx context.Context) error {
			defer n.Drop(c)
			defer leave(false)
			n.serve(ctx, c, leave)
			return nil
		})
	}
}

// serve greets the node that has connected and answers it until the connection ends. It calls leave when the node has
// proven itself.
func (n *Network) serve(ctx context.Context, c net.Conn, leave func(proven bool)) {
	from := c.RemoteAddr() // no connection comes back from a TLS handshake that failed
	timeout := n.handshakeTimeout()
	err := c.SetDeadline(time.Now().Add(timeout))
	if err == nil && n.o.Secure != nil {
		c, err = n.o.Secure(ctx, c)
	}
	var r *bufio.Reader
	var h Hello
	if err == nil {
		if n.o.Screen != nil {
			defer n.o.Screen.Unwatch(c)
		}
		r = bufio.NewReader(c)
		h, err = n.welcome(c, r)
	}

	err = guests.Greeting(err, timeout)
	if err != nil {
		hungUp := errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed)
		if !hungUp && n.told.Due(err.Error()) {
			level := slog.LevelWarn
			if refused, ok := errors.AsType[*RefusedError](err); ok && refused.early {
				level = slog.LevelInfo
			}
			n.o.Logger.Log(ctx, level, "raft connection rejected",
				"node", n.o.Name, "from", from, "error", err)
		}
		return
	}

	leave(true)
	switch h.Lane {
	case laneData:
		n.serveData(ctx, c, r, h)
	case LaneRepair:
		n.serveRepair(c, r)
	default:
		n.serveControl(ctx, c, r, h)
	}
}

// pendingAnswer is an append whose answer waits: first for raft, then for the disk.
type pendingAnswer struct {
	head   header // of the request
	answer <-chan raft.RPCResponse
	to     *Transport
	last   uint64  // the last entry, 0 when there is none
	body   *[]byte // the request's buffer, which goes back to the pool after the answer
	began  time.Time
	direct []byte // the answer to a request that does not go through raft
	err    error
}

// serveData takes appends in order; a second goroutine answers them in order. The buffers go back once
// raft has answered: the log keeps no pointer into them.
func (n *Network) serveData(ctx context.Context, c net.Conn, r *bufio.Reader, h Hello) {
	queue := make(chan *pendingAnswer, pipelineDepth)
	answered := make(chan struct{})
	n.group.Go("answer", func(ctx context.Context) error {
		defer close(answered)
		n.answerData(ctx, c, queue)
		return nil
	})

	var scratch [headerBytes]byte
	counted := &countingReader{r, &n.Received}
	for {
		rh, err := readHeader(r, &scratch)
		if err != nil {
			break
		}
		body := buffers.Get(int(rh.length))
		if _, err := io.ReadFull(counted, *body); err != nil {
			buffers.Put(body)
			break
		}
		q, err := n.take(ctx, rh, body, h)
		if err != nil {
			n.o.Logger.Warn("entries of another member are rejected", "from", h.From, "error", err)
			break
		}
		queue <- q // answerData drains it to the end
	}
	close(queue)
	<-answered
}

// take hands one request of the data lane to raft.
func (n *Network) take(
	ctx context.Context,
	rh header,
	body *[]byte,
	h Hello,
) (*pendingAnswer, error) {
	q := &pendingAnswer{
		head:  rh,
		body:  body,
		began: time.Now(),
	}
	switch rh.kind {
	case KindSnapshot:
		q.direct, q.err = n.handle(ctx, rh.kind, *body, h)
		return q, nil
	case KindAppend:
	default:
		return nil, fmt.Errorf("%w: kind %d on the data lane", ErrWire, rh.kind)
	}

	w, err := parseAppend(*body)
	if err != nil {
		return nil, err
	}
	for i, e := range w.entries {
		// The log verifies the frames of commands. Of the others it gets only the payload.
		if e.Type != raft.LogCommand && len(e.Data) >= storage.HeaderBytes {
			if _, err := storage.ParseFrame(e.Data); err != nil {
				return nil, fmt.Errorf("entry %d: %w", e.Index, err)
			}
			w.entries[i].Data = storage.Payload(e.Data) // the library reads it; the log makes the same frame of it
		}
	}
	t := n.sink.Load()
	if t == nil {
		// An error in q becomes the answer and keeps the connection. A returned error would end it.
		q.err = ErrNotReady
		return q, nil
	}

	q.to = t
	if len(w.entries) > 0 {
		q.last = w.prev + uint64(len(w.entries))
	}
	q.answer, q.err = t.deliver(ctx, n.request(w, h))
	return q, nil
}

// request converts an append from the wire into the library's request.
func (n *Network) request(w *appendRequest, h Hello) *raft.AppendEntriesRequest {
	if !n.o.Gates.Off(gate.ClampReceive) {
		w.clamp()
	}
	q := &raft.AppendEntriesRequest{
		RPCHeader:         fromHello(h),
		Term:              w.term,
		PrevLogEntry:      w.prev,
		PrevLogTerm:       w.prevTerm,
		LeaderCommitIndex: w.commit,
		Entries:           make([]*raft.Log, len(w.entries)),
	}
	for i := range w.entries {
		q.Entries[i] = &w.entries[i]
	}
	return q
}

// fromHello returns the header of a request. The library records a vote by the candidate's address, which another member
// may have later. So the id is added (hazard H16). Alone it would also match a copy of that member.
func fromHello(h Hello) raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(h.From),
		Addr:            []byte(h.From + "@" + h.Addr),
	}
}

// answerData answers what comes through the queue until it is closed.
func (n *Network) answerData(ctx context.Context, c net.Conn, queue <-chan *pendingAnswer) {
	w := bufio.NewWriter(c)
	var b []byte
	for q := range queue {
		// Answers that are ready must not wait for the sync of later entries. A failed flush shows at the next write.
		if w.Buffered() > 0 && q.last > n.o.Log.DurableIndex() {
			_ = w.Flush()
		}
		var err error
		b, err = n.settle(ctx, q, b[:0])
		if q.body != nil {
			buffers.Put(q.body)
		}

		// After a failed write w takes no more. The queue is still drained, so that the reader does not block and the
		// buffers go back.
		h, body := q.head.response(b, err)
		var head [headerBytes]byte
		h.put(head[:])
		_, _ = w.Write(head[:]) // the next write repeats its error
		_, err = w.Write(body)
		// If more answers wait, one flush covers them all.
		if err == nil && len(queue) == 0 {
			err = w.Flush()
		}
		if err != nil {
			_ = c.Close() // ends the reader too
		}
	}
}

// settle waits until a request may be answered and appends the body of the answer to b.
func (n *Network) settle(ctx context.Context, q *pendingAnswer, b []byte) ([]byte, error) {
	if q.err != nil {
		return b, q.err
	}
	if q.answer == nil {
		return append(b, q.direct...), nil
	}

	r, err := q.to.await(ctx, q.answer)
	if errors.Is(err, ErrNotReady) || ctx.Err() != nil {
		q.body = nil // the library has not answered: it may be reading the entries still
	}
	resp, err := n.appended(r, err)
	if err != nil {
		return b, err
	}

	// The leader counts a success towards the commit, so the entries must be durable here first.
	stored := time.Now()
	if resp.Success && q.last > 0 && !n.o.Gates.Off(gate.Follower) {
		if err := n.o.Log.WaitDurable(ctx, q.last); err != nil {
			return b, fmt.Errorf("entry %d does not become durable: %w", q.last, err)
		}
	}

	a := n.response(resp)
	a.appendNanos = clip(stored.Sub(q.began))
	a.flushNanos = clip(time.Since(stored))
	return a.append(b), nil
}

// clip returns d in nanoseconds, limited to the range of a uint32.
func clip(d time.Duration) uint32 {
	return uint32(min(max(d, 0), math.MaxUint32))
}

// response converts the library's answer for the wire, and adds the positions of this node's log.
func (n *Network) response(r *raft.AppendEntriesResponse) appendResponse {
	a := appendResponse{AppendEntriesResponse: *r}
	a.written, a.durable = n.o.Log.Positions()
	return a
}

// serveControl serves the control lane. It answers plain heartbeats at once, on this goroutine. Every other request,
// and a heartbeat that changes the term or the role, runs on a goroutine of its own.
func (n *Network) serveControl(ctx context.Context, c net.Conn, r *bufio.Reader, h Hello) {
	out := &call{c: c}
	var busy sync.WaitGroup
	defer busy.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for {
		rh, body, err := readMessage(r)
		// Heartbeats that were answered for a former incarnation would keep a leader without a majority in office.
		if err != nil || h.To != serverid.Name(h.To) && h.To != n.Self() {
			return
		}
		if rh.kind == KindAppend {
			// A heartbeat must not wait behind a request that takes long: a late answer costs the leader its lease.
			if b, past, err := n.heartbeat(body, h); past {
				n.reply(ctx, out, rh, b, err)
				continue
			}
		}

		busy.Add(1)
		n.group.Go("answer", func(context.Context) error {
			defer busy.Done()
			b, err := n.handle(ctx, rh.kind, body, h)
			n.reply(ctx, out, rh, b, err)
			return nil
		})
	}
}

// reply answers the request rh on the control lane: with body, or with the text of err.
func (n *Network) reply(ctx context.Context, out *call, rh header, body []byte, err error) {
	h, body := rh.response(body, err)
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	_ = out.write(ctx, h, body) // it has closed the connection, which ends the reader
}

// heartbeat hands a heartbeat to the library, past its main goroutine, if this node is a follower in the heartbeat's
// term. The term cannot change meanwhile. Otherwise past is false, and the heartbeat must go through that goroutine.
// If it did not, the library would change the term concurrently. A leader that has been away would then store its
// waiting appends under the term of its successor, as entries that look like the successor's.
func (n *Network) heartbeat(body []byte, h Hello) (b []byte, past bool, err error) {
	w, err := parseAppend(body)
	if err != nil {
		return nil, true, err
	}
	t := n.sink.Load()
	if t == nil {
		return nil, true, ErrNotReady
	}
	cb := t.heartbeat.Load()
	isAppend := len(w.entries) > 0 || w.prev > 0 || w.commit > 0
	if cb == nil || isAppend {
		return nil, true, fmt.Errorf("%w: no heartbeat", ErrWire)
	}

	ch := make(chan raft.RPCResponse, 1)
	beat := func() {
		rpc := raft.RPC{Command: n.request(w, h), RespChan: ch}
		(*cb)(rpc)
	}
	follows := t.follows.Load()
	if follows == nil || !(*follows)(w.term, beat) {
		return nil, false, nil
	}

	// beat has run on this goroutine, so the answer is there already, unless the library has shut down.
	select {
	case r := <-ch:
		b, err = n.beaten(r.Response, r.Error)
		return b, true, err
	default:
		return nil, true, ErrNotReady
	}
}

// appended returns the library's answer to an append, once this node's term is on disk.
func (n *Network) appended(r any, err error) (*raft.AppendEntriesResponse, error) {
	if err != nil {
		return nil, err
	}
	resp, ok := r.(*raft.AppendEntriesResponse)
	if !ok {
		return nil, fmt.Errorf("BUG: an append is answered by %T", r)
	}
	return resp, n.o.Settle()
}

// beaten encodes the library's answer to a heartbeat.
func (n *Network) beaten(r any, err error) ([]byte, error) {
	resp, err := n.appended(r, err)
	if err != nil {
		return nil, err
	}
	return n.response(resp).append(nil), nil
}

// handle answers a request that may wait for others.
func (n *Network) handle(ctx context.Context, k Kind, body []byte, h Hello) ([]byte, error) {
	switch k {
	case KindAppend, KindVote, kindPreVote, KindTimeoutNow:
	default:
		v, err := n.o.Handle(ctx, h, k, body)
		if err != nil {
			return nil, err
		}
		return json.Marshal(v)
	}

	t := n.sink.Load()
	if t == nil {
		return nil, ErrNotReady
	}

	if k == KindAppend { // a heartbeat, by way of the library's main goroutine
		w, err := parseAppend(body)
		if err != nil {
			return nil, err
		}
		return n.beaten(t.process(ctx, n.request(w, h)))
	}

	// The log of an earlier incarnation is gone: its vote would help to elect a leader that lacks entries which it had
	// confirmed.
	self := n.Self()
	if self == "" || h.To != self {
		return nil, fmt.Errorf("%s is asked to vote, this is %s: it was wiped, or has been let in again",
			h.To, cmp.Or(self, n.o.Name))
	}

	// A process that was frozen or cut off during a move still has its connections.
	if why, _ := n.misplaced(&h); why != "" {
		return nil, errors.New(why)
	}

	var v VoteRequest
	if err := json.Unmarshal(body, &v); err != nil {
		return nil, err
	}
	if k != KindTimeoutNow {
		if err := n.o.MayLead(v.LastTerm, v.LastIndex); err != nil {
			return nil, err
		}
	}

	var cmd any = &raft.TimeoutNowRequest{RPCHeader: fromHello(h)}
	switch k {
	case KindVote:
		cmd = &raft.RequestVoteRequest{
			RPCHeader:          fromHello(h),
			Term:               v.Term,
			LastLogIndex:       v.LastIndex,
			LastLogTerm:        v.LastTerm,
			LeadershipTransfer: v.Transfer,
		}
	case kindPreVote:
		cmd = &raft.RequestPreVoteRequest{
			RPCHeader:    fromHello(h),
			Term:         v.Term,
			LastLogIndex: v.LastIndex,
			LastLogTerm:  v.LastTerm,
		}
	}

	r, err := t.process(ctx, cmd)
	// A term that is not on disk yet could be forgotten in a crash, and this node could vote twice in it. The answer to
	// KindTimeoutNow has no term.
	if err == nil && k != KindTimeoutNow {
		err = n.o.Settle()
	}
	if err != nil {
		return nil, err
	}

	gap := n.o.Gap()
	switch r := r.(type) {
	case *raft.RequestVoteResponse:
		return json.Marshal(VoteReply{r.Term, r.Granted, gap})
	case *raft.RequestPreVoteResponse:
		return json.Marshal(VoteReply{r.Term, r.Granted, gap})
	}
	return []byte("{}"), nil
}
