package proxy

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/peer"
)

// Limits that do not depend on the memory.
const (
	maxRequestBytes = 130 << 20 // of a send, as with Apache's proxy
	maxOtherBytes   = 4 << 20   // of any other request
	maxHeaderBytes  = 16 << 10
	maxNameBytes    = 512  // of a topic or group that is worth a look; brokers allow fewer
	maxIDBytes      = 512  // of a client
	maxStreams      = 4096 // on one connection; a client queues further calls

	// smallBytes is the size up to which a request never waits for memory, so that acknowledgements pass large sends.
	smallBytes = 4 << 10
	// streamWindow is what a client may send of a request before the server decides to read it.
	streamWindow = 64 << 10
	// Whatever others have taken, a connection may have so many calls open, and so many bytes of messages under way.
	grantedCalls = 4
	grantedBytes = 64 << 10
	// settingsBytes of a client's settings count as one more client id.
	settingsBytes = 32 << 10
	// slowTime is the time that a client has to send a large request, or to read some of its responses.
	slowTime = 30 * time.Second
)

// limits are the quotas of the port. They follow from the memory of the broker.
type limits struct {
	conns   quota // shared by addresses; the others are shared by connections
	clients quota // ids
	calls   quota // unary ones
	streams quota // receives and telemetry. They last, and must leave room for the calls that acknowledge.

	reading  quota // bytes of requests that are read or served
	queued   quota // bytes that have arrived of requests which wait for that
	unpacked quota // bytes of compressed bodies that are being stored, after unpacking
	popped   quota // bytes of messages that are being delivered
	unsent   quota // bytes of encoded responses that the client has not read
}

// set derives the limits from the bytes of memory that the process may use.
func (l *limits) set(memory int64) {
	// A client costs a connection, its streams, and two ends of a link to the broker.
	const clientBytes = 128 << 10
	const mostClients = 200_000
	clients := min(memory/clientBytes, mostClients)
	l.conns.limit = clients
	l.clients.limit = clients
	l.calls.limit = 2 * clients
	l.streams.limit = 2 * clients

	// A message is copied up to four times on its way between the socket and the log.
	bytes := min(memory/16, maxRequestBytes)
	l.reading.limit = bytes
	l.queued.limit = bytes
	l.unpacked.limit = bytes
	l.popped.limit = bytes
	l.unsent.limit = bytes
}

// connection is a TCP connection of the port, with its shares of the limits.
type connection struct {
	tcp *net.TCPConn

	clients, calls, streams   share
	reading, queued, unpacked share
	popped, unsent            share

	// The sweep's: when the client last read some of its responses, and unsent.returned at that time.
	read     time.Time
	readUpTo int64
}

// connection returns the state of a new connection.
func (l *limits) connection(tcp *net.TCPConn) *connection {
	return &connection{
		tcp:      tcp,
		clients:  share{q: &l.clients},
		calls:    share{q: &l.calls},
		streams:  share{q: &l.streams},
		reading:  share{q: &l.reading},
		queued:   share{q: &l.queued},
		unpacked: share{q: &l.unpacked},
		popped:   share{q: &l.popped},
		unsent:   share{q: &l.unsent},
		read:     time.Now(),
	}
}

// connectionOf returns the connection of a call.
func (s *Server) connectionOf(ctx context.Context) *connection {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(authInfo); ok {
			return info.conn
		}
	}
	return s.limits.connection(nil) // a call from within the process
}

// stalled reports whether the client has read none of its responses for slowTime. Only the sweep calls it.
func (c *connection) stalled(now time.Time) bool {
	unsent, returned := c.unsent.state()
	if unsent == 0 || returned != c.readUpTo {
		c.read = now
		c.readUpTo = returned
	}
	return now.Sub(c.read) > slowTime
}
