package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
)

// Port is the TLS setting of a port. The first byte of a connection shows whether the peer uses TLS, so one port
// serves both kinds.
type Port struct {
	Config   *tls.Config // nil: TLS is refused
	Required bool        // connections without TLS are refused
	Watch    *Watch      // of the certificates of the node; may be nil
}

// handshake is the first byte of a TLS connection. No protocol of ours or of Apache's begins with it.
const handshake = 0x16

// Why a [Port] refuses a connection.
var (
	ErrOff      = errors.New("it wants TLS, which is off here: set tls.server.mode=permissive here, or turn TLS off there")
	ErrRequired = errors.New("it does not speak TLS, which tls.server.mode=enforcing requires: set useTLS=true there")
)

// Choose reports whether a connection with this first byte speaks TLS.
func (p Port) Choose(first byte) (secure bool, err error) {
	secure = first == handshake
	switch {
	case secure && p.Config == nil:
		err = ErrOff
	case !secure && p.Required:
		err = ErrRequired
	}
	return secure, err
}

// Accept waits for the first byte of a connection. It returns the connection to use, with TLS after its handshake.
// The deadline of conn bounds all this. After an error the caller
// closes conn.
func (p Port) Accept(ctx context.Context, conn net.Conn) (net.Conn, error) {
	first, conn, err := peek(conn)
	if err != nil {
		return nil, err
	}
	secure, err := p.Choose(first)
	if err != nil || !secure {
		return conn, err
	}
	t := tls.Server(conn, p.Config)
	if err := t.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS handshake: %w", Explain(err))
	}
	return t, nil
}
