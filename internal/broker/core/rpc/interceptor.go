package rpc

import (
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// Interceptor lets a program that embeds the broker see requests before their processors. Its funcs run on any
// goroutine and must not block.
type Interceptor struct {
	Name string
	// Codes selects the requests.
	Codes func(code codec.RequestCode) bool
	// Before may answer in place of the processor; nil lets the request pass. req is valid during the
	// call. A nil func lets everything pass.
	Before func(c *remoting.Conn, req *codec.Command) *codec.Command
	// After is called with the answer of a processor, nil when there is none or none yet. It is not called for
	// sends and pulls, whose answers are not made by a processor. It may be nil.
	After func(c *remoting.Conn, req, resp *codec.Command)
}
