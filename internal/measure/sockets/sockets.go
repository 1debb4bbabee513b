// Package sockets lets one goroutine write to and read from many connections, and wait for them and for a time at once.
//
// On Linux no other thread takes part. With a reader for each connection, a load generator on a busy machine would mostly
// measure how long its own threads wait for a core.
package sockets

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"
)

// readBytes is the most that one read takes.
const readBytes = 64 << 10

// Handler gets the events of a connection, within the calls of its [Set] and [Conn].
type Handler interface {
	// Received returns the number of bytes that it has used. The rest comes again, with more. An error closes the connection.
	Received(b []byte) (int, error)
	// Closed is called once.
	Closed(err error)
}

// Set is the connections of one goroutine. It is not safe for concurrent use.
type Set struct {
	poller *poller
	buffer []byte
}

// NewSet returns an empty set.
func NewSet() (*Set, error) {
	p, err := newPoller()
	return &Set{poller: p, buffer: make([]byte, readBytes)}, err
}

// Add takes a TCP connection over, also if it fails. With a config it first completes a TLS handshake.
func (s *Set) Add(ctx context.Context, nc net.Conn, config *tls.Config, h Handler) (_ *Conn, err error) {
	c := &Conn{set: s, handler: h}
	if config != nil {
		c.tls = tls.Client(belowTLS{nc, c}, config)
		if err := c.tls.HandshakeContext(ctx); err != nil {
			_ = nc.Close() // the handshake may have closed it
			return nil, err
		}
	}
	c.socket, err = s.poller.add(nc, c)
	return c, err
}

// Poll serves the connections that are ready. If none is, it waits for one, but no longer than until. It may return earlier.
func (s *Set) Poll(until time.Time) { s.poller.poll(until) }

// Close frees a set whose connections are closed.
func (s *Set) Close() { s.poller.close() }

// Conn is a connection that never blocks.
type Conn struct {
	// Out takes the bytes for the next Flush.
	Out []byte

	set     *Set
	handler Handler
	socket  *socket
	tls     *tls.Conn // may be nil
	unsent  []byte    // what the socket had no room for; it is sent by Poll
	partial []byte    // what the handler has not used
	err     error
}

// Err returns why the connection is closed; nil while it is open.
func (c *Conn) Err() error { return c.err }

// Unsent returns the number of flushed bytes that still wait for the peer to read.
func (c *Conn) Unsent() int { return len(c.unsent) }

// Flush sends and empties Out.
func (c *Conn) Flush() {
	var err error
	switch {
	case c.err != nil || len(c.Out) == 0:
	case c.tls != nil:
		_, err = c.tls.Write(c.Out)
	default:
		err = c.write(c.Out)
	}
	c.Out = c.Out[:0]
	c.failWrite(err)
}

func (c *Conn) write(b []byte) (err error) {
	n := 0
	if len(c.unsent) == 0 {
		n, err = c.socket.write(b)
	}
	c.unsent = append(c.unsent, b[n:]...)
	return err
}

// writable is called when the socket has room again.
func (c *Conn) writable() {
	if c.err == nil && len(c.unsent) > 0 {
		n, err := c.socket.write(c.unsent)
		c.unsent = c.unsent[n:]
		c.failWrite(err)
	}
}

// failWrite closes the connection after an error. It reads first: an audit needs the last responses of a killed peer.
func (c *Conn) failWrite(err error) {
	if err != nil {
		c.readable()
		c.Close(err)
	}
}

// readable hands all that has arrived to the handler.
func (c *Conn) readable() {
	for b := c.set.buffer; c.err == nil; {
		var n int
		var err error
		if c.tls != nil {
			n, err = c.tls.Read(b)
		} else {
			n, err = c.socket.read(b)
		}
		if n > 0 {
			c.deliver(b[:n])
		}
		switch {
		case err == nil && c.tls == nil && n < len(b), errors.Is(err, errEmpty):
			return
		case err != nil:
			c.Close(err)
		}
	}
}

func (c *Conn) deliver(b []byte) {
	if len(c.partial) > 0 {
		c.partial = append(c.partial, b...)
		b = c.partial
	}
	used, err := c.handler.Received(b)
	c.partial = append(c.partial[:0], b[used:]...)
	if err != nil {
		c.Close(err)
	}
}

// Close closes the connection for a reason, unless it is closed.
func (c *Conn) Close(why error) {
	if c.err == nil {
		c.err = why
		c.unsent = nil
		c.socket.close()
		c.handler.Closed(why)
	}
}

// errEmpty ends a read that would block. Package tls resumes a record only after a temporary error.
var errEmpty net.Error = emptyError{}

type emptyError struct{}

func (emptyError) Error() string   { return "nothing to read" }
func (emptyError) Timeout() bool   { return true }
func (emptyError) Temporary() bool { return true }

// belowTLS is the blocking connection during the handshake, and then the socket.
type belowTLS struct {
	net.Conn
	c *Conn
}

func (t belowTLS) Read(b []byte) (int, error) {
	if t.c.socket == nil {
		return t.Conn.Read(b)
	}
	return t.c.socket.read(b)
}

func (t belowTLS) Write(b []byte) (int, error) {
	if t.c.socket == nil {
		return t.Conn.Write(b)
	}
	return len(b), t.c.write(b)
}
