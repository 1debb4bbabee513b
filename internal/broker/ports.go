package broker

import (
	"context"
	"net"
	"strconv"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/remoting"
)

// portsFree tries both ports, so that a store is not opened in vain.
func (b *Broker) portsFree(ctx context.Context) error {
	c := b.env.Conf()
	for _, port := range []int{c.ListenPort, c.FastPort()} {
		addr := net.JoinHostPort(c.BindAddress, strconv.Itoa(port))
		l, err := b.env.ListenAt(ctx, addr)
		if err != nil {
			return portError(err)
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// portError adds to an error of listening the keys that an operator can change.
func portError(err error) error {
	return &run.ListenError{
		Err:  err,
		Host: "bindAddress",
		Port: "listenPort (the broker uses that port and the one two below)",
	}
}

// listen starts the remoting server on the main port and on the fast port.
func (b *Broker) listen(ctx context.Context, c *conf.Config) (err error) {
	b.mux.Server, err = remoting.NewServer(context.WithoutCancel(ctx), remoting.ServerOptions{
		Name:          "remoting",
		Handler:       b,
		IdleTimeout:   c.ConnectionMaxIdle,
		Logger:        b.env.Log,
		Memory:        b.env.Memory,
		MaxFrameBytes: int(c.MaxFrameBytes),
		TLS:           b.env.TLS.Port.Config,
		RequireTLS:    b.env.TLS.Port.Required,
	})
	if err != nil {
		return err
	}
	b.mux.Server.Limit(remoting.ClientLimits{Conns: c.MaxConns, Requests: c.MaxRequests})

	listeners := []struct {
		name string
		port int
	}{
		{rpc.ListenerMain, c.ListenPort},
		{rpc.ListenerFast, c.FastPort()},
	}
	for _, l := range listeners {
		addr := net.JoinHostPort(c.BindAddress, strconv.Itoa(l.port))
		port, err := b.env.ListenAt(ctx, addr)
		if err != nil {
			return portError(err)
		}
		if _, err := b.mux.Server.Accept(l.name, port); err != nil {
			return err
		}
	}
	return nil
}
