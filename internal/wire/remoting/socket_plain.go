//go:build !linux || plain

package remoting

import (
	"crypto/tls"
	"errors"
	"net"
	"time"

	"rmq/internal/server/certs"
)

// socket is a TCP connection that is driven like any other net.Conn.
type socket struct {
	*stream
	tcp *net.TCPConn
}

// newSocket sets the options of the tuned socket that all systems have. Only the sweeper notices a peer that has vanished.
func newSocket(conn *net.TCPConn, c *Conn, _ time.Duration) (*socket, error) {
	err := conn.SetNoDelay(true)
	if c.listener != "" {
		err = errors.Join(err, conn.SetLinger(0))
	}
	return &socket{stream: newStream(conn, c), tcp: conn}, err
}

// belowTLS returns the connection for a TLS handshake that begins with head, and a function that makes the transport
// once the handshake is over.
func (s *socket) belowTLS(head []byte) (net.Conn, func(*tls.Conn) transport) {
	return certs.Unread(s.tcp, head), func(t *tls.Conn) transport {
		return newStream(t, s.c)
	}
}

func (s *socket) close() error {
	_ = s.tcp.SetLinger(-1) // fails where the peer has closed it
	return s.tcp.Close()
}

// hangups is needed only by the tuned socket.
type hangups struct{}
