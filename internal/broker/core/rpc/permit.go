package rpc

import (
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// permit answers GET_PERMIT with the rights of its sender. It runs on the reader, which owns the session.
func permit(c *remoting.Conn, req *codec.Command) *codec.Command {
	body, err := StateOf(c).User.Permit()
	if err != nil {
		return codec.NewResponse(req, protocol.ResponseSystemError, err.Error())
	}
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	resp.Body = body
	return resp
}
