package console

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"rmq/auth"
	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/server/certs"
	"rmq/internal/server/daemon"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// login is the identity of a visitor. The zero value is a browser of this host, where no login is required.
type login struct {
	Name     string
	password string
	user     bool // of the brokers; otherwise the name is in the password file
}

// access is the way of one HTTP request into the cluster. Requests share no connection, route or response, so nothing
// passes from one login to another, and nothing outlives a revocation.
type access struct {
	login
	o *Options

	client *client.Client   // signs as the login
	node   *remoting.Client // signs with the node secret, if there is one
	from   netip.AddrPort   // of the browser; zero if it runs on this host
	acting bool             // the request runs an action

	asking   *run.Group
	verdicts map[string]*verdict // by the address of the broker
	permits  permits             // that decide where no single broker does
}

var errNoServers = say(
	"this broker has no name server, and without one the console finds no cluster: set namesrvAddr, or start the broker with --with-namesrv",
)

// open makes the access for a request, without connecting to any node. The caller closes it.
func (c *Console) open(r *http.Request, who login) (*access, error) {
	if c.closed.Load() {
		return nil, say("this process is stopping")
	}
	ctx := context.WithoutCancel(r.Context())
	a := &access{
		login:  who,
		o:      &c.o,
		from:   browserAddr(r),
		acting: r.Method == http.MethodPost,
		asking: run.New(ctx, "console"),
	}
	if len(c.o.NameServers) == 0 {
		return a, nil
	}

	var signed auth.Credentials
	switch {
	case who.user:
		signed = auth.Credentials{AccessKey: who.Name, SecretKey: who.password}
	case who.Name != "":
		signed = c.o.Credentials
	}
	var err error
	a.node, err = remoting.NewClient(ctx, remoting.ClientOptions{
		Name:        "console",
		TLS:         c.o.TLS,
		Credentials: c.o.Credentials,
		Logger:      c.o.Logger,
	})
	if err != nil {
		return nil, err
	}
	a.client, err = client.New(client.Options{
		NameServers: strings.Join(c.o.NameServers, ";"),
		Credentials: signed,
		Dialer:      a,
		Logger:      c.o.Logger,
	})
	if err != nil {
		return nil, errors.Join(err, a.node.Close())
	}
	return a, nil
}

func (a *access) close(ctx context.Context) {
	a.asking.Cancel()
	err := a.asking.Wait()
	if a.client != nil {
		err = errors.Join(err, a.client.Close(ctx), a.node.Close())
	}
	if err != nil {
		a.o.Logger.Debug("cannot close the console's connections", "err", err)
	}
}

// browserAddr returns the address by which policies judge a browser, or zero for one of this host.
func browserAddr(r *http.Request) netip.AddrPort {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	switch {
	case err != nil || daemon.Proxied(r):
		return netip.AddrPortFrom(acl.Hidden, from.Port())
	case from.Addr().IsLoopback():
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
}

func (a *access) isNameServer(addr string) bool {
	return slices.Contains(a.client.Admin().NameServers(), addr)
}

// DialContext implements [remoting.Dialer]. A user's connection to a broker begins with the address of the browser:
// otherwise the console would lend its own to policies with addresses.
func (a *access) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	raw, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })() // ends a wait for the peer

	conn := raw
	if a.o.TLS != nil {
		secured := tls.Client(raw, certs.ForServer(a.o.TLS, addr))
		if err = secured.HandshakeContext(ctx); err != nil {
			err = fmt.Errorf("TLS: %w", certs.Explain(err))
		}
		conn = secured
	}
	if err == nil && a.user && a.from.IsValid() && !a.isNameServer(addr) {
		err = a.forwardFor(conn)
	}
	if err != nil {
		_ = raw.Close() // err is the cause
		return nil, err
	}
	return conn, nil
}

// forwardFor sends FORWARD_FOR on a new connection, and reads the response.
func (a *access) forwardFor(conn net.Conn) error {
	req := codec.NewRequest(codec.RequestForwardFor)
	req.Add(codec.ExtForwardedFor, a.from.String())
	if a.hasSecret() {
		acl.NewSigner(a.o.Credentials).Sign(req)
	}
	if _, err := conn.Write(codec.AppendCommand(nil, req)); err != nil {
		return err
	}

	var word [4]byte
	if _, err := io.ReadFull(conn, word[:]); err != nil {
		return err
	}
	n, err := codec.FrameBytes(word[:])
	if err != nil {
		return err
	}
	frame := make([]byte, n-len(word))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return err
	}
	var resp codec.Command
	if err := codec.ParseCommand(frame, &resp); err != nil {
		return err
	}
	return resp.Err()
}

func (a *access) hasSecret() bool {
	return a.o.Credentials.AccessKey != ""
}
