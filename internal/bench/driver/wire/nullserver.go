package wire

import (
	"context"
	"fmt"

	"rmq/internal/measure/factor"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// ServeNull answers sends as if they had been stored, and refuses all other requests, until ctx ends. A run against it
// measures the cost of the wire and the harness.
func ServeNull(ctx context.Context, addr string) error {
	opts := remoting.ServerOptions{Name: factor.Null, Handler: nullHandler{}}
	s, err := remoting.NewServer(ctx, opts)
	if err != nil {
		return err
	}
	if _, err := s.Listen(factor.Null, addr); err != nil {
		_ = s.Close() // nothing was served
		return fmt.Errorf("--listen=%s: %w", addr, err)
	}
	<-ctx.Done()
	return s.Close()
}

// nullHandler implements [remoting.Handler] for [ServeNull].
type nullHandler struct{}

func (nullHandler) Opened(c *remoting.Conn) {
	c.SetState(&nullConn{})
}

func (nullHandler) Drained(*remoting.Conn) {}

func (nullHandler) Closed(*remoting.Conn, error) {}

// nullConn holds the buffers of a connection.
type nullConn struct {
	head codec.SendHeader
	resp codec.SendResponse
}

// nullID is the message id in every answer.
var nullID = []byte("7F00000100002A9F0000000000000000")

// Serve implements [remoting.Handler].
func (nullHandler) Serve(c *remoting.Conn, req *codec.Command) {
	n := c.State().(*nullConn)
	switch codec.RequestCode(req.Code) {
	case codec.RequestSendMessage, codec.RequestSendMessageV2, codec.RequestSendBatchMessage:
		if err := codec.ParseSendHeader(req, &n.head); err != nil {
			c.Reply(req, codec.NewResponse(req, protocol.ResponseSystemError, err.Error()))
			return
		}
		n.resp = codec.SendResponse{MsgID: nullID, QueueID: n.head.QueueID}
		if !req.IsOneway() {
			out := c.Begin()
			out = codec.AppendSendResponse(out, req.Opaque, req.Serialize, protocol.ResponseSuccess, "", &n.resp)
			c.End(out)
		}
	default:
		resp := codec.NewResponse(req, protocol.ResponseRequestCodeNotSupported, "the null server takes sends")
		c.Reply(req, resp)
	}
}
