package remoting

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"rmq/internal/base/memory"
	"rmq/internal/server/certs"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

const (
	// handshakeTimeout bounds a TLS handshake, from its first byte on.
	handshakeTimeout = 10 * time.Second
	// refusal is the opaque of the frame that gives a client the reason why its connection ends. No request has it.
	refusal = -1
)

// greet detects TLS by the first byte of a connection. A server that offers TLS queues its frames
// until then. secured is set if a handshake has consumed the bytes that were read.
func (c *Conn) greet() (secured bool, err error) {
	if c.inProcess {
		return false, nil
	}
	config := c.ep.port.Config
	hello, no := c.ep.port.Choose(c.in.b[0])
	switch {
	case errors.Is(no, certs.ErrOff):
		c.warnTLS("a client wants TLS, which is off here: "+
			"set tls.server.mode=permissive here, or turn TLS off at the client (tls.enable=false)", nil)
		return false, ErrTLS
	case errors.Is(no, certs.ErrRequired):
		c.warnTLS("a client without TLS was rejected: turn TLS on there ("+turnOn+"), "+
			"or set tls.server.mode=permissive here", nil)
		c.refusePlain()
		return false, ErrPlain
	case hello:
		// The bytes read so far begin the handshake and are not a frame. Move them from the inbox to TLS.
		head := bytes.Clone(c.in.unserved())
		c.in.start = 0
		c.in.end = 0
		c.unborrow()
		if c.greetedWithTLS = c.socket != nil; c.greetedWithTLS {
			c.ep.memory.Charge(memory.Encryption, 1)
		}

		serve := func(nc net.Conn) *tls.Conn { return tls.Server(nc, config) }
		timeout := min(handshakeTimeout, c.ep.slowTimeout)
		err := c.secure(c.ep.group.Context(), head, timeout, serve)
		if err != nil {
			err = fmt.Errorf("TLS handshake with %s: %w", c.remote, certs.Explain(err))
			c.warnTLS("a client was rejected during the TLS handshake", err)
		}
		return true, err
	case config != nil:
		// The peer uses no TLS. newConn has taken the writer's role until that was clear: release it.
		c.mu.Lock()
		c.writing = false
		c.mu.Unlock()
	}
	return false, nil
}

// turnOn lists the setting that turns TLS on for each kind of client.
const turnOn = "--tls of mqadmin and rmqbench, useTLS=true of brokers, tls.enable=true of Java clients"

// refusePlain sends the client the reason why its connection ends. Java clients log the frame, [Client] makes an
// error of it.
func (c *Conn) refusePlain() {
	resp := codec.NewResponse(&codec.Command{Opaque: refusal}, protocol.ResponseNoPermission,
		"this port speaks only TLS: turn it on with "+turnOn)
	resp.Flag |= flagResponse
	o := getOutbox()
	defer o.release()
	o.buf = codec.AppendCommand(o.buf, resp)
	_, isTCP := c.tr.(*socket)
	_, _ = c.tr.write(o, isTCP) // an empty socket has room for it; the connection ends either way
}

// refused returns the reason in a frame of refusePlain, nil for any other answer.
func refused(resp *codec.Command) error {
	if resp.Opaque != refusal || protocol.ResponseCode(resp.Code) != protocol.ResponseNoPermission {
		return nil
	}
	return errors.New(string(resp.Remark))
}

// warnTLS logs why a connection was refused, each reason once a minute.
func (c *Conn) warnTLS(what string, err error) {
	if !c.ep.told.Due(what) {
		return
	}
	attrs := []any{"peer", c.remote, "listener", c.listener}
	if err != nil {
		attrs = append(attrs, "err", err)
	}
	c.ep.log.Warn(what, attrs...)
}

// secure switches the connection to TLS. head has the bytes of the peer's handshake that were read already.
func (c *Conn) secure(ctx context.Context, head []byte, timeout time.Duration, start func(net.Conn) *tls.Conn) error {
	sock, ok := c.tr.(*socket)
	if !ok {
		return errors.New("TLS needs a TCP connection")
	}
	below, above := sock.belowTLS(head)
	t := start(below)

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := t.HandshakeContext(ctx); err != nil {
		return cmp.Or(ctx.Err(), err)
	}

	c.mu.Lock()
	c.tr = above(t)
	c.writing = false
	c.flushLocked() // sends the frames queued until now, and unlocks c.mu
	return nil
}
