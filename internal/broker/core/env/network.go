package env

import (
	"cmp"
	"context"
	"net"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// ListenAt opens a port of this broker.
func (e *Env) ListenAt(ctx context.Context, addr string) (net.Listener, error) {
	if e.Listen != nil {
		return e.Listen(ctx, addr)
	}
	lc := net.ListenConfig{KeepAlive: -1}
	return lc.Listen(ctx, "tcp", addr)
}

// Dialer returns the dialer for the client ports of other nodes; nil means TCP.
func (e *Env) Dialer() remoting.Dialer {
	if e.Listen == nil {
		return nil
	}
	return &dialer{e.Dial}
}

// dialer adapts Options.Dial to [remoting.Dialer].
type dialer struct {
	dial func(ctx context.Context, addr string) (net.Conn, error)
}

// DialContext implements [remoting.Dialer].
func (d *dialer) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return d.dial(ctx, addr)
}

// AskRoute gets a route from the name servers. It is empty if they have none.
func (e *Env) AskRoute(ctx context.Context, topic string) (route protocol.TopicRouteData, err error) {
	req := codec.RequestWith(codec.RequestGetRouteInfoByTopic, codec.GetRouteInfoHeader{
		Topic:                  topic,
		AcceptStandardJSONOnly: new(true),
	})
	for _, addr := range e.Conf().NamesrvAddr {
		resp, failure := e.Peers.Call(ctx, addr, req.Clone())
		switch {
		case failure != nil:
			err = cmp.Or(err, failure)
			continue
		case resp.Code == int32(protocol.ResponseTopicNotExist):
			return route, nil
		case resp.Err() != nil:
			return route, resp.Err()
		}
		err = codec.DecodeBody(resp.Body, &route)
		return route, err
	}
	return route, err
}
