package node

import (
	"context"
	"net"

	"rmq/remoting"
)

// ListenAt opens a port of this broker.
func (n *Node) ListenAt(ctx context.Context, addr string) (net.Listener, error) {
	if n.Env.Listen != nil {
		return n.Env.Listen(ctx, addr)
	}
	lc := net.ListenConfig{KeepAlive: -1}
	return lc.Listen(ctx, "tcp", addr)
}

// Dialer returns the dialer for the client ports of other nodes; nil means TCP.
func (n *Node) Dialer() remoting.Dialer {
	if n.Env.Listen == nil {
		return nil
	}
	return &dialer{n.Env.Dial}
}

// dialer adapts Options.Dial to [remoting.Dialer].
type dialer struct {
	dial func(ctx context.Context, addr string) (net.Conn, error)
}

// DialContext implements [remoting.Dialer].
func (d *dialer) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return d.dial(ctx, addr)
}
