package rpc

import (
	"time"

	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/stats"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Exchange is one request on its way to an answer.
type Exchange struct {
	Conn *remoting.Conn
	Req  *codec.Command
	Resp *codec.Command // SUCCESS, to be filled
}

// NoHeader is for requests without ext fields.
type NoHeader struct{}

// Handle makes a processor of f. f gets the decoded header of the request and fills the answer, or
// returns an error: a [*reject.Error], or any other error,
// which becomes a SYSTEM_ERROR.
func Handle[H any](f func(x *Exchange, h *H) error) Processor {
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		x := Exchange{
			Conn: c,
			Req:  req,
			Resp: codec.NewResponse(req, protocol.ResponseSuccess, ""),
		}
		var h H
		err := codec.DecodeExt(req, &h)
		if err == nil {
			err = f(&x, &h)
		}
		if err != nil {
			return reject.Of(err).Answer(req)
		}
		return x.Resp
	}
}

// Timed makes a processor of f that records its duration: in times[0] if it fails, else in times[1].
func Timed[H any](times [2]*stats.Histogram, f func(x *Exchange, h *H) error) Processor {
	return Handle(func(x *Exchange, h *H) error {
		began := time.Now()
		err := f(x, h)
		good := 0
		if err == nil {
			good = 1
		}
		took := time.Since(began)
		times[good].Add(int64(took), 1)
		return err
	})
}

// Body makes v the body of the answer.
func (x *Exchange) Body(v any) error {
	x.Resp.Body = codec.EncodeBody(v)
	if n := len(x.Resp.Body); n > MaxBodyBytes {
		return reject.Errorf(protocol.ResponseSystemError,
			"the response has %d bytes, a frame has room for %d: ask for less", n, MaxBodyBytes)
	}
	return nil
}

// Ext makes the members of h the ext fields of the answer.
func (x *Exchange) Ext(h any) error {
	codec.EncodeExt(x.Resp, h)
	return nil
}

// MaxBodyBytes leaves room for a header in the largest frame.
const MaxBodyBytes = codec.MaxFrameBytes - 64<<10

// Table answers with an encoded table as the body and ext as the header.
func (x *Exchange) Table(body []byte, ext any) error {
	if len(body) > MaxBodyBytes {
		return reject.Errorf(protocol.ResponseSystemError,
			"the metadata has %d bytes, a frame has room for %d: ask for it in pages", len(body), MaxBodyBytes)
	}
	x.Resp.Body = body
	return x.Ext(ext)
}
