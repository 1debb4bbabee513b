package daemon

import (
	"bufio"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"
)

// eitherListener accepts HTTP and HTTPS on one port, so that probes and scrapers need no certificate.
type eitherListener struct {
	net.Listener
	config *tls.Config
}

func (l eitherListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &eitherConn{peekedConn: peekedConn{c, bufio.NewReaderSize(c, 1)}, config: l.config}, nil
}

// peekedConn is a connection whose next byte can be inspected.
type peekedConn struct {
	net.Conn
	in *bufio.Reader
}

func (c peekedConn) Read(p []byte) (int, error) { return c.in.Read(p) }

// eitherConn chooses its protocol in the first Read. In Accept, a silent client would block all others.
type eitherConn struct {
	peekedConn
	config  *tls.Config // nil after the choice
	secured atomic.Pointer[tls.Conn]
}

// tlsHandshake is the first byte of a TLS connection.
const tlsHandshake = 0x16

func (c *eitherConn) Read(p []byte) (int, error) {
	if c.config != nil {
		first, err := c.in.Peek(1)
		if err != nil {
			return 0, err
		}
		if first[0] == tlsHandshake {
			c.secured.Store(tls.Server(c.peekedConn, c.config))
		}
		c.config = nil
	}
	return c.chosen().Read(p)
}

func (c *eitherConn) Write(p []byte) (int, error) { return c.chosen().Write(p) }
func (c *eitherConn) Close() error                { return c.chosen().Close() }

func (c *eitherConn) chosen() net.Conn {
	if secured := c.secured.Load(); secured != nil {
		return secured
	}
	return &c.peekedConn
}

// connKey is the key of a request's connection in its context.
type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// withTLSState sets [http.Request.TLS], which the server does only for connections that begin as TLS.
func withTLSState(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, ok := r.Context().Value(connKey{}).(*eitherConn); ok && c.secured.Load() != nil {
			state := c.secured.Load().ConnectionState()
			r = r.WithContext(r.Context())
			r.TLS = &state
		}
		h.ServeHTTP(w, r)
	})
}
