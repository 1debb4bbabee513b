package conf

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/server/certs"
	"rmq/internal/server/daemon"
	"rmq/internal/wire/acl"
)

// reviewTLS checks the TLS keys of outgoing connections. Unless useTLS is set, they use TLS if this broker enforces it.
func (c *Config) reviewTLS(r *config.Review) {
	c.ReviewTLSClient(r)
	if !r.Set("useTLS") {
		c.TLS = c.TLSMode == daemon.TLSEnforcing
	}
}

// Encryption has the TLS settings of a broker's ports and of its connections to others.
type Encryption struct {
	Port   certs.Port
	Client *tls.Config    // nil: others are called without TLS
	stock  []netip.Prefix // haStockPeers
}

// ReadTLS builds the TLS settings for both directions from the configuration.
func (c *Config) ReadTLS(log *slog.Logger) (e Encryption, err error) {
	if e.Port, err = c.NodeTLS(log, c.TLSClientTrust); err != nil {
		return e, err
	}
	e.stock, _ = acl.ParseNetworks(c.HAStockPeers) // reviewReplication has checked them
	if !c.TLS {
		return e, nil
	}
	peerTrust := c.TLSTrust
	if c.TLSNeedClientAuth == "none" {
		peerTrust = ""
	}
	e.Client, err = c.NodeClientTLS(log, peerTrust, e.Port.Watch)
	return e, err
}

// ClientTLS returns the TLS configuration for connections to others, nil without TLS.
func (c *Config) ClientTLS(log *slog.Logger) (*tls.Config, error) {
	if !c.TLS {
		return nil, nil
	}
	return c.TLSClientConfig.ClientTLS(log)
}

// apache reports whether a is the address of an Apache node. Those replicate without TLS.
func (e *Encryption) apache(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && e.ApacheAt(tcp.AddrPort().Addr().Unmap())
}

// ApacheAt reports whether haStockPeers includes addr.
func (e *Encryption) ApacheAt(addr netip.Addr) bool {
	return slices.ContainsFunc(e.stock, func(p netip.Prefix) bool {
		return p.Contains(addr)
	})
}

// handshakeTime limits the TLS handshake with another node.
const handshakeTime = 6 * time.Second

// SecureDial adds TLS to the connections that dial opens to other nodes; a nil dial is TCP.
func (e *Encryption) SecureDial(
	dial func(ctx context.Context, addr string) (net.Conn, error),
) func(ctx context.Context, addr string) (net.Conn, error) {
	if e.Client == nil {
		return dial
	}
	if dial == nil {
		d := &net.Dialer{Timeout: 3 * time.Second}
		dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", addr)
		}
	}

	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		if err != nil || e.apache(conn.RemoteAddr()) {
			return conn, err
		}

		ctx, cancel := context.WithTimeout(ctx, handshakeTime)
		defer cancel()
		t := tls.Client(conn, certs.ForServer(e.Client, addr))
		if err := t.HandshakeContext(ctx); err != nil {
			_ = conn.Close() // the handshake may have closed it
			return nil, fmt.Errorf("TLS with %s: %w", addr, certs.Explain(err))
		}
		return t, nil
	}
}

// AcceptSlave is [certs.Port.Accept] for the replication port, where nodes of Apache need no TLS.
func (e *Encryption) AcceptSlave(ctx context.Context, conn net.Conn) (net.Conn, error) {
	port := e.Port
	port.Required = port.Required && !e.apache(conn.RemoteAddr())
	secured, err := port.Accept(ctx, conn)
	if errors.Is(err, certs.ErrRequired) {
		err = fmt.Errorf("%w; haStockPeers names brokers of Apache, which cannot", err)
	}
	return secured, err
}
