package remoting

import (
	"fmt"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Handler answers what arrives on connections. One Handler serves all connections of a [Server] or [Client], each
// from its own reader goroutine, or within the process from that of the writer; calls for one connection never overlap.
type Handler interface {
	// Opened comes first, before anything is served and before a client's caller sees the connection.
	Opened(c *Conn)
	// Serve handles one request. req aliases the read buffer and is valid until Serve returns; Clone it to keep it.
	// Serve must not block on disk, network or another call: slow work belongs to an executor. Its writes to c leave
	// at the latest when the bytes already read have been served. If it panics the request is answered with
	// SYSTEM_ERROR, see [Fatal].
	Serve(c *Conn, req *codec.Command)
	// Drained is called when everything read so far has been served. The handler then passes on what Serve has
	// gathered.
	Drained(c *Conn)
	// Closed comes last, once. err is the reason: io.EOF when the peer closed, [ErrClosed] when this side did.
	Closed(c *Conn, err error)
}

// refuser answers every request with REQUEST_CODE_NOT_SUPPORTED.
type refuser struct{}

func (refuser) Opened(*Conn)        {}
func (refuser) Drained(*Conn)       {}
func (refuser) Closed(*Conn, error) {}
func (refuser) Serve(c *Conn, req *codec.Command) {
	if req.IsOneway() {
		return
	}
	remark := fmt.Sprintf("request type %d not supported", req.Code)
	c.Reply(req, codec.NewResponse(req, protocol.ResponseRequestCodeNotSupported, remark))
}
