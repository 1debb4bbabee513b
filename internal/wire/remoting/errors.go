package remoting

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
)

var (
	// ErrClosed means that the connection, or its owner, is closed. The peer may or may not have
	// carried out the requests that it has not answered.
	ErrClosed = errors.New("remoting: connection closed")
	// ErrNotSent is beside the cause in the errors of [Client.Call] for a request that found no open connection.
	ErrNotSent = errors.New("remoting: request not sent")
	// ErrTimeout means that no answer came in time. The peer may still carry out the request.
	ErrTimeout = errors.New("remoting: no response in time")
	// ErrBusy means that the connection has too many calls outstanding or too many bytes unsent; nothing was sent.
	ErrBusy = errors.New("remoting: connection busy")
	// ErrIdle closes a connection without a byte in either direction for IdleTimeout.
	ErrIdle = errors.New("remoting: idle connection")
	// ErrSlowPeer closes a connection whose peer does not read what is sent to it.
	ErrSlowPeer = errors.New("remoting: peer does not read")
	// ErrPlain closes a connection without TLS to a server that requires it.
	ErrPlain   = errors.New("remoting: no TLS on a port that requires it: turn TLS on at the peer (tls.enable=true)")
	errLeaving = errors.New("the server is shutting down")
	// ErrTLS closes a connection that begins with a TLS handshake on a port without TLS.
	ErrTLS = errors.New("remoting: TLS handshake on a plain port: turn TLS off at the peer (tls.enable=false)")
)

// unsent marks the error of a request that never left. The two errors that callers may compare with == stay as they are.
func unsent(ctx context.Context, err error) error {
	if err == ctx.Err() || err == ErrClosed { //nolint:errorlint // see above
		return err
	}
	return notSent{err}
}

// notSent adds [ErrNotSent] to an error, and keeps its text.
type notSent struct{ error }

func (e notSent) Unwrap() error { return e.error }

func (notSent) Is(target error) bool { return target == ErrNotSent }

// FrameError is a frame that breaks the rules of the wire; its connection is closed without an answer.
type FrameError struct {
	Peer   netip.AddrPort
	Length int   // value of the frame's length word
	Limit  int   // largest frame taken, length word included
	Err    error // what is wrong with the header, nil if the length is
}

func (e *FrameError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("%s: %v (%d bytes)", e.Peer, e.Err, e.Length)
	}
	if e.Length == http2 {
		return fmt.Sprintf("%s speaks gRPC, as clients of RocketMQ 5 do: "+
			"give it the port that grpcServerPort names, 8081 unless set", e.Peer)
	}
	return fmt.Sprintf("frame from %s: length word says %d (%#x), allowed are 4 to %d: "+
		"not a RocketMQ peer, or a message beyond the frame limit",
		e.Peer, e.Length, uint32(e.Length), e.Limit-4)
}

// http2 is the length word of a peer that begins with "PRI ", as HTTP/2 does.
const http2 = 0x50524920

func (e *FrameError) Unwrap() error { return e.Err }
