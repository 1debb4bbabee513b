package proxy

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"rmq/internal/base/host"
	"rmq/internal/base/memory"
	"rmq/internal/broker/core/conf"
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
	budget *memory.Budget

	conns   *memory.Quota // shared by addresses; the others are shared by connections
	clients *memory.Quota // ids
	calls   *memory.Quota // unary ones
	streams *memory.Quota // receives and telemetry. They last, and must leave room for the calls that acknowledge.

	// Remoting takes from these two as well.
	reading *memory.Quota // bytes of requests that are read or served
	popped  *memory.Quota // bytes of messages that are being delivered

	queued   *memory.Quota // bytes that have arrived of requests which wait, or go to the spool
	unpacked *memory.Quota // bytes of compressed bodies that are being stored, after unpacking
	unsent   *memory.Quota // the same for those being delivered, and all encoded responses that the client has not read
}

// newLimits derives the limits from a broker's budget, and the bytes of memory that its process may use.
func newLimits(b *memory.Budget, total int64) limits {
	// A client may cost a connection, its streams, and two ends of a link to the broker.
	const clientBytes = 128 << 10
	const mostClients = 200_000
	clients := min(total/clientBytes, mostClients)
	return limits{
		budget:   b,
		conns:    memory.NewQuota(clients),
		clients:  memory.NewQuota(clients),
		calls:    memory.NewQuota(2 * clients),
		streams:  memory.NewQuota(2 * clients),
		reading:  b.In,
		popped:   b.Out,
		queued:   b.Windows,
		unpacked: b.Unpacked,
		unsent:   b.Encoded,
	}
}

// connection is a TCP connection of the port, with its shares of the limits.
type connection struct {
	admitted atomic.Pointer[conf.Config] // the last configuration that has admitted its address

	tcp    *net.TCPConn
	socket *memory.Socket
	called atomic.Bool // it has made a call

	clients, calls, streams   memory.Holder
	reading, queued, unpacked memory.Holder
	popped, unsent            memory.Holder

	// The sweep's: when the client last read some of its responses, and unsent.returned at that time.
	read     time.Time
	readUpTo int64
	acked    int64 // bytes, by the kernel
	received int64 // bytes of large requests
}

// connection returns the state of a new connection.
func (l *limits) connection(tcp *net.TCPConn) *connection {
	return &connection{
		tcp:      tcp,
		clients:  l.clients.Holder(),
		calls:    l.calls.Holder(),
		streams:  l.streams.Holder(),
		reading:  l.reading.Holder(),
		queued:   l.queued.Holder(),
		unpacked: l.unpacked.Holder(),
		popped:   l.popped.Holder(),
		unsent:   l.unsent.Holder(),
		read:     time.Now(),
	}
}

// connectionOf returns the connection of a call.
func (s *Server) connectionOf(ctx context.Context) *connection {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(authInfo); ok {
			if !info.conn.called.Load() {
				info.conn.called.Store(true)
			}
			return info.conn
		}
	}
	return s.limits.connection(nil) // a call from within the process
}

// stalled reports whether the client has read none of its responses for longer than patience. Only the sweep calls it.
func (c *connection) stalled(now time.Time, patience time.Duration) bool {
	unsent, returned := c.unsent.State()
	if unsent == 0 || returned != c.readUpTo {
		c.read = now
		c.readUpTo = returned
		return false
	}
	// A large response may take long. Pings move fewer bytes than this.
	const progress = 4 << 10
	acked := host.Acknowledged(c.tcp)
	if acked-c.acked >= progress {
		c.read = now
	}
	c.acked = acked
	return now.Sub(c.read) > patience
}
