package remoting

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"

	"rmq/internal/base/memory"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// A server that has no descriptors or no memory for clients must still be reached by other nodes and by its operator. They use the
// same port, and only their requests set them apart. So a few spare connections are accepted from the reserve. One is
// closed when it begins to produce or consume, or when a newer one needs its place.

const sparesWithoutMemory = 32

// spare is the state of such a connection.
type spare struct {
	shortage error
	used     atomic.Int64 // at its last request, by the coarse clock; 0: it has sent none
}

// trimSpares closes the least recently used spare connection if there are more than places, but never the newest.
func (e *endpoint) trimSpares(places int) {
	var evicted *Conn
	e.mu.Lock()
	if len(e.spares) > places {
		evicted = slices.MinFunc(e.spares[:len(e.spares)-1], func(a, b *Conn) int {
			return cmp.Compare(a.spare.used.Load(), b.spare.used.Load())
		})
		e.dropSpare(evicted)
	}
	e.mu.Unlock()

	if evicted != nil {
		evicted.fail(evicted.rejectSpare())
	}
}

// dropSpare frees the place of c. Called with e.mu held.
func (e *endpoint) dropSpare(c *Conn) {
	e.spares = slices.DeleteFunc(e.spares, func(other *Conn) bool { return other == c })
}

// serves reports whether a spare connection may send req, and records its use.
func (s *spare) serves(req *codec.Command, now int64) bool {
	s.used.Store(now + 1)
	switch codec.RequestCode(req.Code) {
	case codec.RequestSendMessage,
		codec.RequestSendMessageV2,
		codec.RequestSendBatchMessage,
		codec.RequestSendCompact,
		codec.RequestPullMessage,
		codec.RequestLitePullMessage,
		codec.RequestPopMessage,
		codec.RequestHeartBeat:
		return req.GetString(codec.ExtForwardedFor) != ""
	}
	return true
}

// rejectUse ends a spare connection that has begun to produce or consume. If memory is short, the client is told so first.
func (c *Conn) rejectUse(req *codec.Command) error {
	if errors.As(c.spare.shortage, new(*memory.LackError)) {
		c.Reply(req, codec.NewResponse(req, protocol.ResponseSystemBusy, "[OVERLOAD]"+c.spare.shortage.Error()))
		c.Rest()
	}
	return c.rejectSpare()
}

// rejectSpare counts and logs the end of a spare connection, and returns the cause to close it with.
func (c *Conn) rejectSpare() error {
	c.ep.countRejection()
	c.ep.logRejection(c.remote, c.spare.shortage)
	return errors.Join(ErrClosed, c.spare.shortage)
}

func (e *endpoint) countRejection() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.refusedConns++
}
