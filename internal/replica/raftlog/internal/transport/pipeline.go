package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/base/borrow"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/storage"
)

const (
	pipelineDepth = 128      // appends in flight
	maxInFlight   = 32 << 20 // bytes in flight to one follower
	maxRequest    = 16 << 20 // bytes of one append; a single frame may be longer
)

// isHeartbeat reports whether a request is a heartbeat and not an append, by the rule of the library.
func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0
}

// gathered is an append ready to be sent. It pins the log's bytes until release.
type gathered struct {
	bufs   net.Buffers
	pinned []*engine.RawResult
	bytes  int64
}

func (g *gathered) release() {
	for _, r := range g.pinned {
		r.Release()
	}
	g.pinned = nil
}

// gather collects the frames that q sends. It may take entries off q. The library allows that: it counts the entries
// that are left as sent. The commit index is lowered twice: to the entries that are durable here (the library counts
// this node's copy as soon as it is written), and to those that the request verifies.
func (n *Network) gather(q *raft.AppendEntriesRequest, id uint64) (*gathered, error) {
	if n.silent() {
		return nil, ErrMuted
	}

	g := &gathered{}
	var steps background.Steps
	w := appendRequest{
		term:     q.Term,
		prev:     q.PrevLogEntry,
		prevTerm: q.PrevLogTerm,
		commit:   q.LeaderCommitIndex,
		entries:  make([]raft.Log, 0, len(q.Entries)),
	}
	for i, e := range q.Entries {
		r, err := n.o.Log.Frame(e.Index, e.Term)
		if err != nil {
			g.release()
			return nil, err
		}
		if i > 0 && g.bytes+int64(len(r.Bytes)) > maxRequest {
			// The rest follows in the next request.
			r.Release()
			q.Entries = q.Entries[:i]
			break
		}
		if r.Cold { // the follower is behind
			steps.Add(len(r.Bytes))
		}
		g.pinned = append(g.pinned, r)
		g.bytes += int64(len(r.Bytes))
		sent := *e
		sent.Data = r.Bytes
		err = r.Use(func() {
			if storage.Filled(r.Bytes) {
				sent.Type = raft.LogCommand // whatever it was, the follower stores it verbatim
			}
		})
		if err != nil {
			g.release()
			return nil, err
		}
		w.entries = append(w.entries, sent)
	}

	if !n.o.Gates.Off(gate.Leader) {
		w.commit = min(w.commit, n.o.Log.DurableIndex())
	}
	if !n.o.Gates.Off(gate.ClampSend) {
		w.clamp()
	}

	headBytes := headerBytes + appendFixedBytes + len(w.entries)*entryFixedBytes
	head := w.appendHead(make([]byte, headerBytes, headBytes))
	bodyBytes := int64(len(head)) - headerBytes + g.bytes
	h := header{
		length: uint32(bodyBytes),
		kind:   KindAppend,
		id:     id,
	}
	h.put(head)

	g.bufs = append(g.bufs, head)
	for _, r := range g.pinned {
		g.bufs = append(g.bufs, r.Bytes)
	}
	return g, nil
}

// openData dials a data connection.
func (p *Peer) openData() (*Conn, error) {
	c, _, err := p.net.Dial(p.ctx, p.ID, p.addr, laneData)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	p.data = append(p.data, c)
	p.mu.Unlock()
	return NewConn(c), nil
}

func (p *Peer) closeData(c *Conn) {
	p.mu.Lock()
	p.data = slices.DeleteFunc(p.data, func(open net.Conn) bool { return open == c.Conn })
	p.mu.Unlock()
	p.net.Drop(c.Conn)
}

// takePlain returns the idle connection, or a new one.
func (p *Peer) takePlain() (*Conn, error) {
	p.mu.Lock()
	c := p.plain
	p.plain = nil
	p.mu.Unlock()
	if c != nil {
		return c, nil
	}
	return p.openData()
}

// givePlain keeps a connection on which nothing is under way.
func (p *Peer) givePlain(c *Conn) {
	p.mu.Lock()
	if p.plain == nil {
		p.plain = c
		c = nil
	}
	p.mu.Unlock()
	if c != nil {
		p.closeData(c)
	}
}

// readBody reads the answer with the given id, into b if it fits. Its timeout counts from began.
func (c *Conn) readBody(began time.Time, id uint64, b []byte) ([]byte, error) {
	if err := c.SetReadDeadline(began.Add(dataTimeout)); err != nil {
		return nil, err
	}
	var scratch [headerBytes]byte
	h, err := readHeader(c.r, &scratch)
	if err != nil {
		return nil, err
	}

	if h.id != id {
		return nil, fmt.Errorf("%w: response %d, expected %d", ErrWire, h.id, id)
	}
	if int(h.length) > cap(b) {
		b = make([]byte, h.length)
	}
	b = b[:h.length]
	if _, err := io.ReadFull(c.r, b); err != nil {
		return nil, err
	}
	if h.flags&flagError != 0 {
		return nil, errors.New(string(b))
	}
	return b, nil
}

// finish ends a request on a connection from takePlain. Unless its write has failed with err, decode gets the answer.
func (p *Peer) finish(c *Conn, err error, decode func([]byte) error) error {
	var b []byte
	if err == nil {
		b, err = c.readBody(time.Now(), 1, nil)
	}
	if err == nil {
		err = decode(b)
	}
	if err != nil {
		// An answer that is still on its way would be taken for that of the next request.
		p.closeData(c)
		return err
	}
	p.givePlain(c)
	return nil
}

// answered fills resp from the wire and notes how far the peer is.
func (p *Peer) answered(b []byte, resp *raft.AppendEntriesResponse) (appendResponse, error) {
	a, err := parseAppendResponse(b)
	if err != nil {
		return a, err
	}
	*resp = a.AppendEntriesResponse
	resp.RPCHeader = p.header()
	p.Written.Store(a.written)
	p.Durable.Store(a.durable)
	p.Heard.Store(time.Now().UnixNano())
	return a, nil
}

// AppendEntries is the plain way: a heartbeat on the control lane, or an append that waits for its answer.
func (t *Transport) AppendEntries(
	id raft.ServerID,
	addr raft.ServerAddress,
	q *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	if err := t.up(); err != nil {
		return err
	}
	if r := t.raft.Load(); r != nil && (r.State() != raft.Leader || r.CurrentTerm() != q.Term) {
		return ErrMuted // hazard H15
	}
	p := t.net.Peer(id, addr)
	if isHeartbeat(q) {
		// This node has stopped for good (fatal), or its disk hangs. Without its heartbeats the others elect a leader
		// that works.
		if t.net.silent() {
			return ErrMuted
		}
		return p.beat(q, resp)
	}

	c, err := p.awaitPlain(t)
	if err != nil {
		return err
	}
	g, err := t.net.gather(q, 1)
	if err != nil {
		p.givePlain(c)
		return err
	}

	err = borrow.Write(c.Conn, &g.bufs, g.pinned)
	g.release()
	if err == nil {
		p.BytesOut.Add(g.bytes)
	}
	err = p.finish(c, err, func(b []byte) error {
		_, err := p.answered(b, resp)
		return err
	})
	if err != nil {
		return fmt.Errorf("append to %s at %s: %w", p.ID, p.addr, err)
	}
	return nil
}

// awaitPlain is takePlain, and waits for a member that is away until the instance of raft ends. Failing at once would do
// harm: the library waits twice as long after each failure, up to ten seconds, and sends nothing meanwhile, even if the
// peer is back.
//
// For a peer that is not a member, any more or yet, it waits only a while. The library keeps calling a removed member
// until it has sent the removal, or has failed to.
func (p *Peer) awaitPlain(t *Transport) (*Conn, error) {
	_, up := p.connection()
	late := time.NewTimer(deadAfter)
	defer late.Stop()
	for {
		select {
		case <-up:
			return p.takePlain()
		case <-t.done:
			return nil, ErrNotReady
		case <-p.ctx.Done():
			return nil, context.Cause(p.ctx)
		case <-late.C:
			if p.net.expel(p) {
				return nil, fmt.Errorf("%s at %s is not connected, and is not a member", p.ID, p.addr)
			}
		}
	}
}

// beat sends a heartbeat on the control lane.
func (p *Peer) beat(q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	w := appendRequest{term: q.Term}
	var b []byte
	if err := p.Ask(KindAppend, w.appendHead(nil), &b); err != nil {
		return err
	}
	_, err := p.answered(b, resp)
	return err
}

// pipeline sends appends without waiting for the answers, which come in order. Its first failure, an
// answer without success included, breaks it for good: every later send fails at once (hazard H3).
// It implements [raft.AppendPipeline].
type pipeline struct {
	t    *Transport
	p    *Peer
	c    *Conn
	sent chan *inFlight
	done chan raft.AppendFuture

	broken  chan struct{}
	breaker sync.Once
	ended   chan struct{} // the decoder has returned

	mu     sync.Mutex
	room   *sync.Cond
	flying int64 // bytes of the appends that wait for an answer
	nextID uint64
	sentAt time.Time // of the newest entries
}

// inFlight is an append that waits for its answer. It implements [raft.AppendFuture].
type inFlight struct {
	id    uint64
	start time.Time
	wrote time.Time
	bytes int64
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	err   error
}

func (f *inFlight) Error() error                          { return f.err }
func (f *inFlight) Start() time.Time                      { return f.start }
func (f *inFlight) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *inFlight) Response() *raft.AppendEntriesResponse { return f.resp }

var errBroken = errors.New("the pipeline is broken")

// AppendEntriesPipeline implements [raft.Transport].
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	if err := t.up(); err != nil {
		return nil, err
	}
	p := t.net.Peer(id, addr)
	c, err := p.takePlain()
	if err != nil {
		return nil, err
	}
	l := &pipeline{
		t:      t,
		p:      p,
		c:      c,
		sent:   make(chan *inFlight, pipelineDepth),
		done:   make(chan raft.AppendFuture, pipelineDepth),
		broken: make(chan struct{}),
		ended:  make(chan struct{}),
	}
	l.room = sync.NewCond(&l.mu)
	if !t.net.group.TryGo("pipeline", l.decode) {
		p.closeData(c)
		return nil, net.ErrClosed
	}
	return l, nil
}

// AppendEntries sends one append. It blocks while too much is in flight.
func (l *pipeline) AppendEntries(
	q *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	if len(q.Entries) == 0 && l.busy() {
		// The library is woken once for each batch, also if an earlier append has taken that along. It ignores the future,
		// and sends the commit index again after CommitTimeout. Only one is dropped: during a transfer the library repeats
		// them without a pause until the follower responds.
		l.sentAt = time.Time{}
		return &inFlight{req: q, resp: resp}, nil
	}
	l.nextID++
	g, err := l.t.net.gather(q, l.nextID)
	if err != nil {
		return nil, err
	}
	defer g.release()
	if err := l.reserve(g.bytes); err != nil {
		return nil, err
	}

	f := &inFlight{
		id:    l.nextID,
		start: time.Now(),
		bytes: g.bytes,
		req:   q,
		resp:  resp,
	}
	if err := borrow.Write(l.c.Conn, &g.bufs, g.pinned); err != nil {
		// A part of the request may have been written, so the connection is of no further use.
		l.fail()
		return nil, err
	}
	f.wrote = time.Now()
	l.p.BytesOut.Add(g.bytes)
	if len(q.Entries) > 0 {
		l.sentAt = f.wrote
		l.t.net.o.Hops.Send.Add(f.wrote.Sub(f.start))
	}

	// The decoder reads the answers in the order of this channel.
	select {
	case l.sent <- f:
		return f, nil
	case <-l.broken:
		return nil, errBroken
	}
}

// busy reports whether entries have just left.
func (l *pipeline) busy() bool {
	return time.Since(l.sentAt) < time.Millisecond
}

// reserve waits for room; one append is always let through.
func (l *pipeline) reserve(n int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		select {
		case <-l.broken:
			return errBroken
		default:
		}
		if l.flying == 0 || l.flying+n <= maxInFlight {
			l.flying += n
			return nil
		}
		l.room.Wait()
	}
}

// fail breaks the pipeline and wakes all that wait in it.
func (l *pipeline) fail() {
	l.breaker.Do(func() {
		close(l.broken)
		l.mu.Lock()
		l.room.Broadcast()
		l.mu.Unlock()
		l.p.closeData(l.c)
	})
}

// decode reads answers. However it ends, it hands the failed append to the library, whose decoder sees a failure in no
// other way.
func (l *pipeline) decode(context.Context) error {
	defer close(l.ended)
	defer l.fail()
	buf := make([]byte, appendRespBytes)
	for first := true; ; first = false {
		began := time.Now()
		if !first && len(l.sent) == 0 {
			// Wait at the socket, so that the next append need not wake this goroutine. The deadline of the last response
			// ends the wait, and any other error comes again below.
			_, _ = l.c.r.Peek(1)
		}
		var f *inFlight
		select {
		case f = <-l.sent:
		case <-l.broken:
			return nil
		}

		if f.wrote.After(began) {
			began = f.wrote
		}
		b, err := l.c.readBody(began, f.id, buf)
		var a appendResponse
		if err == nil {
			a, err = l.p.answered(b, f.resp)
		}
		if err != nil {
			f.err = err
			l.fail()
		} else {
			// After a refusal the appends in flight do not fit the follower's log either.
			if !a.Success && !l.t.net.o.Gates.Off(gate.FailForward) {
				l.fail()
			}
			if len(f.req.Entries) > 0 {
				hops := l.t.net.o.Hops
				hops.RemoteAppend.Add(time.Duration(a.appendNanos))
				hops.RemoteFlush.Add(time.Duration(a.flushNanos))
			}
		}

		l.mu.Lock()
		l.flying -= f.bytes
		l.room.Signal()
		l.mu.Unlock()
		select {
		case l.done <- f:
		case <-l.broken:
			// There is room unless the library has left.
			select {
			case l.done <- f:
			default:
			}
		}
	}
}

func (l *pipeline) Consumer() <-chan raft.AppendFuture { return l.done }

func (l *pipeline) Close() error {
	l.fail()
	<-l.ended
	return nil
}
