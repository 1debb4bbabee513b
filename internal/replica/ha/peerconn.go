package ha

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/borrow"
	"rmq/internal/base/run"
)

// peerConn is a connection to another node, of either kind. Any goroutine may write frames; one
// reads.
type peerConn struct {
	s      *Service
	conn   net.Conn
	br     *bufio.Reader
	stock  bool
	closed atomic.Bool
	heard  atomic.Int64 // nanoseconds of the clock of hops: the last frame that came

	keyed bool                   // the peer has proven a key; set before peer
	peer  atomic.Pointer[string] // the peer's id, after the handshake
	noted atomic.Bool            // the epoch file has the peer's host

	pair pairConn

	writing sync.Mutex // guards what follows
	head    []byte
	bufs    [2][]byte
	iov     net.Buffers
	wrote   int64 // nanoseconds: the last frame with a position of the log

	// Of a master's connection.
	replica   *replica
	sent      atomic.Int64  // end of the log bytes sent; stored just before they are written
	confirmed atomic.Int64  // newest confirm position that was sent
	metaSent  atomic.Int64  // number of the newest document that was sent
	acked     atomic.Int64  // end of what the slave has
	stamp     atomic.Uint32 // of the ack that set acked
	times     sentRing

	// Only the reading goroutine uses these.
	in       [HeaderBytes]byte
	body     []byte
	limit    int              // longest body that is taken
	verifier *engine.Verifier // of the log bytes that come; nil before the first
}

func newPeerConn(s *Service, conn net.Conn) *peerConn {
	c := &peerConn{
		s:     s,
		conn:  conn,
		head:  make([]byte, 0, HeaderBytes),
		limit: maxHelloBytes,
	}
	c.br = bufio.NewReaderSize(countingReader{conn, &c.pair.reads}, 64<<10)
	c.pair.turn = s.state().Turn
	c.pair.wake = make(chan struct{}, 1)
	c.pair.done = make(chan struct{})
	c.heard.Store(s.hops.now())
	return c
}

// track registers the connection for Close and a change of the role. It returns false if the node is closing.
func (c *peerConn) track() bool {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	if c.s.closed {
		return false
	}
	c.s.conns[c] = struct{}{}
	return true
}

func (c *peerConn) untrack() {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	delete(c.s.conns, c)
}

func (c *peerConn) close() {
	if !c.closed.Swap(true) {
		_ = c.conn.Close() // the reader reports the error
		close(c.pair.done)
		run.Wake(c.pair.wake)
	}
}

// write sends one frame. Body is not kept.
func (c *peerConn) write(h Header, body []byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.writeLocked(h, body)
}

// writeLocked is write for a caller that holds writing.
func (c *peerConn) writeLocked(h Header, body []byte) error {
	c.head = AppendHeader(c.head[:0], h, body)
	return c.writeRaw(c.head, body)
}

// writeRaw sends head and body with one call. Called with writing held.
// from has the result from which body may be borrowed.
func (c *peerConn) writeRaw(head, body []byte, from ...*engine.RawResult) error {
	if c.stock {
		c.wrote = c.s.hops.now()
	}
	if len(body) == 0 {
		_, err := c.conn.Write(head)
		return err
	}

	c.bufs = [2][]byte{head, body}
	c.iov = c.bufs[:]
	err := borrow.Write(c.conn, &c.iov, from)
	c.bufs = [2][]byte{}
	if err != nil && len(from) > 0 {
		c.close() // the socket may be sound, and nothing may follow half a frame
	}
	return err
}

// writeData is writeLocked for bytes of the log, which may be borrowed.
func (c *peerConn) writeData(h Header, r *engine.RawResult) error {
	if err := r.Use(func() { c.head = AppendHeader(c.head[:0], h, r.Bytes) }); err != nil {
		c.close() // no heartbeat may name the position of bytes that never left
		return err
	}
	return c.writeRaw(c.head, r.Bytes, r)
}

// writeJSON sends a frame whose body is v.
func (c *peerConn) writeJSON(t FrameType, v any) error {
	return c.writeJSONWith(c.header(t), v)
}

// writeJSONWith is writeJSON with the caller's header.
func (c *peerConn) writeJSONWith(h Header, v any) error {
	t := h.Type
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(body) > t.maxBody() {
		return fmt.Errorf("%v of %d bytes: %w", t, len(body), ErrTooLong)
	}
	return c.write(h, body)
}

// header returns a header of type t with this node's group, epoch and end of log.
func (c *peerConn) header(t FrameType) Header {
	h := Header{
		Type:  t,
		Group: c.s.recordedGroup(),
		Epoch: c.s.epochs.Load().Last(),
	}
	if c.s.isOpen() {
		h.End = c.s.Written()
	}
	return h
}

// refuse ends the connection with a reason for the peer.
func (c *peerConn) refuse(why string) {
	if len(why) > maxTextBytes {
		why = why[:maxTextBytes]
	}
	_ = c.write(c.header(FrameRefuse), []byte(why)) // it may be gone already
}

// read returns the next frame. The body is valid until the next call.
func (c *peerConn) read() (Header, []byte, error) {
	if _, err := io.ReadFull(c.br, c.in[:]); err != nil {
		return Header{}, nil, err
	}
	if c.pair.released.Load() {
		_, _ = io.Copy(io.Discard, c.br) // until the partner hangs up, or releaseWait ends
		return Header{}, nil, io.EOF
	}
	h, err := ParseHeader(c.in[:])
	if err != nil {
		return Header{}, nil, err
	}
	if h.Len > c.limit {
		return Header{}, nil, fmt.Errorf("%v of %d bytes is not expected here: %w", h.Type, h.Len, ErrTooLong)
	}

	body, err := c.readBody(h.Len)
	if err != nil {
		return Header{}, nil, err
	}
	c.heard.Store(c.s.hops.now())
	return h, body, CheckBody(c.in[:], body)
}

// readBody reads n bytes. Its buffer grows as the bytes arrive, not to the announced size at once.
func (c *peerConn) readBody(n int) ([]byte, error) {
	body := c.body[:0]
	for len(body) < n {
		step := min(n-len(body), max(MaxDataBytes, len(body)))
		if cap(body)-len(body) < step {
			grown := make([]byte, len(body), len(body)+step)
			copy(grown, body)
			body = grown
		}

		at := len(body)
		body = body[:at+step]
		if _, err := io.ReadFull(c.br, body[at:]); err != nil {
			return nil, err
		}
	}

	if cap(body) <= MaxDataBytes {
		c.body = body // larger ones are rare
	}
	return body, nil
}

// checkSilence closes the connection if the peer has been silent for too long. It also sends Apache's heartbeat to an idle
// Apache slave.
func (c *peerConn) checkSilence() {
	s := c.s
	silence := s.hops.now() - c.heard.Load()
	if silence > int64(s.o.Housekeeping) {
		s.o.Logger.Warn("replication connection closed: no response from the other side",
			"remote", c.conn.RemoteAddr(), "for", s.o.Housekeeping)
		c.close()
		return
	}

	if !c.writing.TryLock() {
		return
	}
	defer c.writing.Unlock()
	if c.stock && time.Duration(s.hops.now()-c.wrote) >= s.o.StockBeat {
		head := appendStockHeader(c.head[:0], c.sent.Load(), 0)
		_ = c.writeRaw(head, nil) // the reader sees what went wrong
	}
}

// sendPosition sends a slave an empty data frame, unless it has had a data frame within a heartbeat.
func (c *peerConn) sendPosition() error {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.replica == nil || time.Duration(c.s.hops.now()-c.wrote) < c.s.o.Heartbeat*9/10 {
		return nil
	}
	return c.writeLocked(c.dataHeader(c.sent.Load()), nil)
}

// dataHeader returns the header for log bytes, or none, at pos, and notes it as sent. The caller holds writing.
func (c *peerConn) dataHeader(pos int64) Header {
	s := c.s
	epoch, _ := s.epochs.Load().At(pos)
	h := Header{
		Type:    FrameData,
		Group:   s.transfer.group.Load(),
		Epoch:   epoch,
		Pos:     pos,
		Confirm: s.Visible(),
		End:     s.Written(),
	}
	c.confirmed.Store(h.Confirm)
	c.wrote = s.hops.now()
	return h
}

// bye ends the stream to a slave in order. With lease the slave may lead from now on.
func (c *peerConn) bye(lease bool) {
	c.last(func(h *Header) {
		h.Type = FrameBye
		if lease {
			h.Flags |= FlagLease
			h.Pos = int64(c.stamp.Load())
		}
	})
}

// last sends one of the last frames: a heartbeat, as modified by change. It returns false if the peer is not a slave
// of ours, or does not read: nothing waits for such a peer.
func (c *peerConn) last(change func(*Header)) bool {
	// The deadline comes before the lock, so that it also ends a write that is under way.
	deadline := time.Now().Add(100 * time.Millisecond)
	_ = c.conn.SetWriteDeadline(deadline)
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.replica == nil || c.stock {
		return false
	}

	h := c.dataHeader(c.sent.Load())
	change(&h)
	return c.writeLocked(h, nil) == nil
}

// serves makes c the connection of r, of the stock wire or of ours.
func (c *peerConn) serves(r *replica, stock bool) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.replica = r
	c.stock = stock
	c.wrote = c.s.hops.now()
}

// ended reports whether err is the ordinary end of a connection.
func ended(ctx context.Context, err error) bool {
	return ctx.Err() != nil ||
		errors.Is(err, io.EOF) ||
		errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed) ||
		errors.Is(err, context.Canceled)
}
