package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// nameServers lists the name servers and remembers which one answered last. All have the same routes, so the client
// stays with one until it fails.
type nameServers struct {
	addrs   []string
	current atomic.Int32 // index in addrs of the server to call first
}

func newNameServers(addrs []string) *nameServers {
	return &nameServers{addrs: addrs}
}

// serverPatience is the time after which the client also calls the next name server. A name server that accepts
// connections but does not answer must not use up the time of a call.
const serverPatience = 200 * time.Millisecond

// callNameServer sends a request to the name servers until one answers, beginning with the one that answered last.
// A refusal counts as an answer, except from a server that is not ready yet.
func (c *Client) callNameServer(
	ctx context.Context,
	code codec.RequestCode,
	header any,
	body []byte,
) (*codec.Command, error) {
	s := c.servers
	if len(s.addrs) == 1 {
		return c.askServer(ctx, s.addrs[0], code, header, body)
	}

	type answer struct {
		at   int
		resp *codec.Command
		err  error
	}
	// There is room for every answer, so a call that ends after the first answer does not block round.Wait.
	answers := make(chan answer, len(s.addrs))
	round := run.New(ctx, "name servers")
	defer func() {
		round.Cancel()
		_ = round.Wait() // the results go to answers
	}()

	first := int(s.current.Load())
	asked := 0
	ask := func() {
		if asked == len(s.addrs) || ctx.Err() != nil {
			return
		}
		at := (first + asked) % len(s.addrs)
		asked++
		round.Go(s.addrs[at], func(ctx context.Context) error {
			resp, err := c.askServer(ctx, s.addrs[at], code, header, body)
			answers <- answer{at, resp, err}
			return nil
		})
	}

	late := time.NewTicker(serverPatience)
	defer late.Stop()
	var errs []error
	for ask(); len(errs) < asked; {
		select {
		case a := <-answers:
			if a.err == nil || !serverFailed(a.err) {
				s.current.Store(int32(a.at))
				return a.resp, a.err
			}
			errs = append(errs, a.err)

			// The next call begins with the next server, even if this call has no time left for it.
			next := (a.at + 1) % len(s.addrs)
			s.current.CompareAndSwap(int32(a.at), int32(next))
			ask()
		case <-late.C:
			ask()
		}
	}
	if asked == 0 {
		return nil, ctx.Err()
	}
	return nil, errors.Join(errs...)
}

// askServer calls one name server, for at most Options.Timeout.
func (c *Client) askServer(
	ctx context.Context,
	addr string,
	code codec.RequestCode,
	header any,
	body []byte,
) (*codec.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, c.opt.Timeout)
	defer cancel()
	return c.call(ctx, addr, code, header, body)
}

// serverFailed reports whether err is a reason to try another name server.
func serverFailed(err error) bool {
	code, answered := CodeOf(err)
	return !answered || code == protocol.ResponseSystemError || code == protocol.ResponseSystemBusy
}
