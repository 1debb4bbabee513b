package codec

import (
	"context"

	"rmq/remoting/protocol"
)

// Invoker is a client.Admin.
type Invoker interface {
	Invoke(ctx context.Context, addr string, code int32, header any, body []byte) (*protocol.Response, error)
}

// Invoke sends a request through a client, and returns the response whatever its code.
func Invoke(ctx context.Context, a Invoker, addr string, code RequestCode, header any, body []byte) (*Command, error) {
	r, err := a.Invoke(ctx, addr, int32(code), header, body)
	if err != nil {
		return nil, err
	}
	resp := NewResponse(NewRequest(code), r.Code, r.Remark)
	resp.Body = r.Body
	for key, value := range r.Fields {
		resp.Add(key, value)
	}
	return resp, nil
}
