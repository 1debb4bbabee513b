package rpc

import (
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// permit answers GET_PERMIT with the rights of its sender. It runs on the reader, which owns the session.
func permit(c *remoting.Conn, req *protocol.Command) *protocol.Command {
	body, err := StateOf(c).User.Permit()
	if err != nil {
		return protocol.NewResponse(req, protocol.ResponseSystemError, err.Error())
	}
	resp := protocol.NewResponse(req, protocol.ResponseSuccess, "")
	resp.Body = body
	return resp
}
