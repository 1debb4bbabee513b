package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"

	"google.golang.org/grpc/credentials"

	"rmq/internal/base/host"
	"rmq/internal/server/certs"
)

// transport accepts connections with TLS and without on one port: the official clients disagree about the default.
type transport struct {
	s    *Server
	port certs.Port
}

// newTransport returns the credentials for a port.
func newTransport(s *Server, port certs.Port) *transport {
	if port.Config != nil {
		port.Config = withHTTP2(port.Config)
	}
	return &transport{s, port}
}

// withHTTP2 returns a copy of config that offers HTTP/2 by ALPN. Clients hang up without it.
func withHTTP2(config *tls.Config) *tls.Config {
	c := config.Clone()
	c.NextProtos = []string{"h2"}

	// Certificate files are read again when they change, and their configuration replaces this one.
	if current := c.GetConfigForClient; current != nil {
		c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			now, err := current(hello)
			if err != nil {
				return nil, err
			}
			return withHTTP2(now), nil
		}
	}
	return c
}

// authInfo describes the security of a connection to gRPC, which hands it to each call.
type authInfo struct {
	credentials.CommonAuthInfo
	conn *connection
}

func (authInfo) AuthType() string { return "rmq" }

// ServerHandshake implements credentials.TransportCredentials.
func (t *transport) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	state := t.s.port.find(conn)
	if state == nil {
		return nil, nil, net.ErrClosed
	}
	secured, err := t.port.Accept(context.Background(), conn) // the server has set a deadline
	if err != nil {
		t.logRefusal(conn, err)
		return nil, nil, err
	}

	level := credentials.NoSecurity
	if _, ok := secured.(*tls.Conn); ok {
		level = credentials.PrivacyAndIntegrity
	}
	info := credentials.CommonAuthInfo{SecurityLevel: level}
	return secured, authInfo{info, state}, nil
}

// logRefusal logs a failed handshake, of which a client shows only that the port is unavailable.
func (t *transport) logRefusal(conn net.Conn, err error) {
	var why string
	switch {
	case errors.Is(err, certs.ErrRequired):
		why = "it does not speak TLS: turn TLS on in the client, or set tls.server.mode=permissive here"
	case errors.Is(err, certs.ErrOff):
		why = "it wants TLS: turn TLS off in the client, or set tls.server.mode=permissive here"
	case errors.Is(err, io.EOF), host.IsReset(err), errors.Is(err, net.ErrClosed):
		return // a probe of the port
	default:
		why = err.Error()
	}
	if t.s.told.Due("handshake") {
		t.s.log.Warn("a gRPC connection was rejected", "peer", conn.RemoteAddr(), "why", why)
	}
}

// ClientHandshake implements credentials.TransportCredentials.
func (*transport) ClientHandshake(
	_ context.Context,
	_ string,
	conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	return conn, authInfo{}, nil
}

// Info implements credentials.TransportCredentials.
func (*transport) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{}
}

// Clone implements credentials.TransportCredentials.
func (t *transport) Clone() credentials.TransportCredentials { return t }

// OverrideServerName implements credentials.TransportCredentials.
func (*transport) OverrideServerName(string) error { return nil }
