package proxy

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
)

// service describes the methods to gRPC, each wrapped by [Server.serve]. The generated description would let gRPC read
// and decode a whole request before any of our code runs.
func (s *Server) service() *grpc.ServiceDesc {
	generated := &v2.MessagingService_ServiceDesc
	own := &grpc.ServiceDesc{ServiceName: generated.ServiceName, HandlerType: generated.HandlerType}
	add := func(d grpc.StreamDesc) {
		method := d
		d.Handler = func(_ any, stream grpc.ServerStream) error {
			return s.serve(&method, stream)
		}
		own.Streams = append(own.Streams, d)
	}

	for _, m := range generated.Methods {
		unary := func(srv any, stream grpc.ServerStream) error {
			resp, err := m.Handler(srv, stream.Context(), stream.RecvMsg, nil)
			if err != nil {
				return err
			}
			return stream.SendMsg(resp)
		}
		add(grpc.StreamDesc{StreamName: m.MethodName, Handler: unary})
	}
	for _, d := range generated.Streams {
		add(d)
	}
	return own
}

// frames is the part of gRPC's transport that reads the length of a request apart from its bytes. The client sends no
// more than streamWindow until Read is called.
type frames interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// call is the stream of one call. It reads requests and writes responses within the limits of the port.
type call struct {
	grpc.ServerStream
	s      *Server
	method *grpc.StreamDesc
	conn   *connection
	frames frames

	request    mem.Buffer // the decoded one may refer to it
	held, kept int64      // bytes of the request: in conn.reading, or else in its quota
}

// rejection is the error of a request that was not read.
type rejection struct{ status *v2.Status }

func (r *rejection) Error() string { return r.status.Message }

func reject(code v2.Code, format string, args ...any) error {
	return &rejection{statusf(code, format, args...)}
}

// serve runs one call. A panic costs that call instead of the process.
func (s *Server) serve(method *grpc.StreamDesc, stream grpc.ServerStream) (err error) {
	defer s.recovered(method.StreamName, &err)
	ctx := stream.Context()
	c := &call{
		ServerStream: stream,
		s:            s,
		method:       method,
		conn:         s.connectionOf(ctx),
		frames:       grpc.ServerTransportStreamFromContext(ctx).(frames),
	}

	calls := &c.conn.calls
	if method.ServerStreams {
		calls = &c.conn.streams
	}
	if !calls.Take(1, grantedCalls) {
		no := statusf(v2.Code_TOO_MANY_REQUESTS,
			"this connection has as many calls open as the memory of the broker allows: make fewer, or raise memoryLimit")
		s.logRefusal(ctx, method.StreamName, &v2.HeartbeatResponse{Status: no})
		// A response with only a status would make clients drop their receipt, see ChangeInvisibleDuration.
		return status.Error(codes.ResourceExhausted, no.Message)
	}
	defer calls.Release(1)
	defer c.release()

	err = method.Handler(s, c)
	if no, ok := errors.AsType[*rejection](err); ok {
		// Every response has its status in field 1, so one type serves all methods.
		return c.SendMsg(&v2.HeartbeatResponse{Status: no.status})
	}
	return err
}

// recovered turns a panic into the error of a call, unless it is a remoting.Fatal. It must be deferred.
func (s *Server) recovered(method string, err *error) {
	p := recover()
	if p == nil {
		return
	}
	if _, fatal := p.(remoting.Fatal); fatal {
		panic(p)
	}
	s.log.Error("a call of a client of RocketMQ 5 has failed because of a bug in this broker",
		"method", method, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
	*err = status.Error(codes.Internal, "a fault of the broker, see its log")
}

// RecvMsg implements grpc.ServerStream. It returns a *rejection for a request that it does not read.
func (c *call) RecvMsg(into any) error {
	var head [5]byte // whether the request is compressed, and its length
	if err := c.frames.ReadMessageHeader(head[:]); err != nil {
		return err
	}
	if head[0] != 0 {
		return status.Error(codes.Unimplemented, "the request is compressed: turn the compression of gRPC off")
	}

	size := int64(binary.BigEndian.Uint32(head[1:]))
	whole, err := c.read(size)
	if c.method.ClientStreams {
		defer c.release() // the stream outlives each of its requests
	}
	if err != nil {
		return err
	}
	c.request = whole

	// Further bytes would take memory for as long as the call waits.
	if !c.method.ClientStreams && !errors.Is(c.frames.ReadMessageHeader(head[:1]), io.EOF) {
		return status.Error(codes.InvalidArgument, "the call has more than one request")
	}
	return decode(whole.ReadOnlyData(), into.(proto.Message))
}

// SendMsg implements grpc.ServerStream.
func (c *call) SendMsg(resp any) error {
	c.s.logRefusal(c.Context(), c.method.StreamName, resp)
	return c.ServerStream.SendMsg(response{resp.(proto.Message), c.conn})
}
