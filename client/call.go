package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// maxLeaderHints bounds how often one call follows a hint to the leader of a group.
const maxLeaderHints = 2

// newRequest builds a request from a header struct of [protocol] (nil for none) and a body.
func (c *Client) newRequest(code codec.RequestCode, header any, body []byte) *codec.Command {
	req := codec.NewRequest(code)
	req.Serialize = c.opt.Serialize
	if header != nil {
		codec.EncodeExt(req, header)
	}
	req.Body = body
	return req
}

// invoke sends req and returns the answer, whatever its code. Only the connection causes errors.
func (c *Client) invoke(ctx context.Context, addr string, req *codec.Command) (*codec.Command, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	l := c.link(addr)
	began := time.Now()
	received := l.received()
	resp, err := c.relayed(ctx, addr, req)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) && time.Since(began) >= c.patience() && l.received() == received {
			c.suspect(l)
		}
		return nil, fmt.Errorf("%s to %s: %w", codec.RequestCode(req.Code), addr, err)
	}
	l.silent.Store(false)
	return resp, nil
}

// relay is a Dialer that also chooses the connection for each request of invoke. The console is one: it signs some
// requests as a node, and passes the others to direct.
type relay interface {
	Relay(
		ctx context.Context,
		addr string,
		req *codec.Command,
		direct func(context.Context, string, *codec.Command) (*codec.Command, error),
	) (*codec.Command, error)
}

func (c *Client) relayed(ctx context.Context, addr string, req *codec.Command) (*codec.Command, error) {
	if r, ok := c.opt.Dialer.(relay); ok {
		return r.Relay(ctx, addr, req, c.rpc.Call)
	}
	return c.rpc.Call(ctx, addr, req)
}

// call sends a request and returns the answer. Any code other than success also yields an error that wraps a
// [*protocol.RemoteError].
func (c *Client) call(
	ctx context.Context,
	addr string,
	code codec.RequestCode,
	header any,
	body []byte,
) (*codec.Command, error) {
	req := c.newRequest(code, header, body)
	resp, err := c.invoke(ctx, addr, req)
	if err != nil {
		return nil, err
	}
	if err := resp.Err(); err != nil {
		return resp, fmt.Errorf("%s to %s: %w", code, addr, err)
	}
	return resp, nil
}

// callMaster calls the master of a broker name, and the leader it points to if it has lost that role.
func (c *Client) callMaster(
	ctx context.Context,
	brokerName string,
	code codec.RequestCode,
	header any,
	body []byte,
) (*codec.Command, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	for hint := 0; ; hint++ {
		addr, err := c.masterOf(ctx, brokerName)
		if err != nil {
			return nil, err
		}
		resp, err := c.call(ctx, addr, code, header, body)
		if err == nil || hint == maxLeaderHints || !c.followHint(brokerName, addr, resp) {
			return resp, err
		}
	}
}

// followHint reports whether resp names another leader of the broker group than the one at addr. The client then
// uses that leader as the master until the next change of the route.
func (c *Client) followHint(brokerName, addr string, resp *codec.Command) bool {
	if resp == nil || resp.Code != int32(protocol.ResponseServiceNotAvailable) {
		return false
	}
	leader := c.reachable(brokerName, resp.GetString(codec.ExtLeaderAddr))
	if leader == "" || leader == addr {
		return false
	}
	c.opt.Logger.Info("following a leader hint", "broker", brokerName, "from", addr, "to", leader)
	c.routes.setLeader(brokerName, leader)
	return true
}

// bounded gives ctx a deadline of Options.Timeout if it has none.
func (c *Client) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	return boundedBy(ctx, c.opt.Timeout)
}

// boundedBy gives ctx a deadline d from now if it has none. It keeps an existing deadline, even a later one.
func boundedBy(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, d)
}

// decode decodes the body of an answer. It takes both results of a call, and passes an error on.
func decode[T any](resp *codec.Command, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	v := new(T)
	if err := codec.DecodeBody(resp.Body, v); err != nil {
		return nil, fmt.Errorf("response of %d bytes: %w", len(resp.Body), err)
	}
	return v, nil
}

// header decodes the ext fields of an answer.
func header[T any](resp *codec.Command, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	v := new(T)
	if err := codec.DecodeExt(resp, v); err != nil {
		return nil, fmt.Errorf("response: %w", err)
	}
	return v, nil
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	return run.Sleep(ctx, d, nil)
}

// periodically calls f every d, and for each value from wake, until ctx ends. wake may be nil.
func periodically(ctx context.Context, d time.Duration, wake <-chan struct{}, f func()) error {
	tick := time.NewTicker(d)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-wake:
		}
		f()
	}
}
