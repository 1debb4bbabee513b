package proxy

import (
	"context"
	"errors"
	"net"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// connect makes a connection for c to the broker at addr, "" for the one in this process. Either way the broker judges
// its requests by the address of the client.
func (s *Server) connect(ctx context.Context, c *client, addr string) (l *remoting.Conn, err error) {
	if addr != "" {
		l, err = s.dial(ctx, c, addr)
	} else {
		var near net.Conn
		if near, err = s.broker.Connect(net.TCPAddrFromAddrPort(c.from)); err != nil {
			return nil, err
		}
		l, err = s.out.Attach(near)
	}
	if err == nil {
		l.SetState(c)
	}
	return l, err
}

// dial connects to another broker, and names the client whose requests will follow.
func (s *Server) dial(ctx context.Context, c *client, addr string) (*remoting.Conn, error) {
	l, err := s.out.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	req := codec.NewRequest(codec.RequestForwardFor)
	req.Add(codec.ExtForwardedFor, c.from.String())
	s.signAsNode(req)
	resp, err := l.Call(ctx, req)
	// Apache's brokers and earlier releases do not know the request, and judge the address of this node.
	if err == nil && resp.Code == int32(protocol.ResponseSystemBusy) {
		err = resp.Err()
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// fromBroker takes the requests that brokers send to clients.
type fromBroker struct{ s *Server }

// Opened implements remoting.Handler.
func (fromBroker) Opened(*remoting.Conn) {}

// Drained implements remoting.Handler.
func (fromBroker) Drained(*remoting.Conn) {}

// Closed implements remoting.Handler.
func (fromBroker) Closed(*remoting.Conn, error) {}

// Serve implements remoting.Handler. A broker sends requests only after a client's heartbeat, and by then the
// connection has its state.
func (h fromBroker) Serve(l *remoting.Conn, req *codec.Command) {
	c, ok := l.State().(*client)
	if !ok {
		return
	}

	switch codec.RequestCode(req.Code) {
	case codec.RequestCheckTransactionState:
		c.recover(req)
	case codec.RequestNotifyUnsubscribeLite:
		c.lose(req.GetString("liteTopic"))
	case codec.RequestGetConsumerRunningInfo:
		c.answerLater(l, req, c.runningInfo)
	case codec.RequestConsumeMessageDirectly:
		c.answerLater(l, req, c.consumeDirectly)
	default:
		remark := "the client " + c.id + " speaks gRPC, and cannot be asked this"
		l.Reply(req, codec.NewResponse(req, protocol.ResponseRequestCodeNotSupported, remark))
	}
}
