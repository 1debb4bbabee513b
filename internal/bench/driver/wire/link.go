package wire

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/sockets"
	"rmq/internal/server/certs"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

const (
	dialTimeout = 3 * time.Second
	// timingOpaque is the opaque of the request for timings. Those of sends are below it.
	timingOpaque = 1 << 30
)

// link is a connection of a sender. It implements [sockets.Handler].
type link struct {
	*sockets.Conn
	n     *sender
	addr  string
	way   sendtime.Way
	asked int64 // for timings, as sendtime.Now
}

// dial opens so many connections, all or none.
func (n *sender) dial(ctx context.Context, count int, addr func(i int) string) (links []*link, _ error) {
	for i := range count {
		l := &link{n: n, addr: addr(i)}
		if err := l.open(ctx); err != nil {
			closeLinks(links)
			return nil, fmt.Errorf("connect to %s: %w", l.addr, certs.Explain(err))
		}
		links = append(links, l)
	}
	return links, nil
}

func closeLinks(links []*link) {
	for _, l := range links {
		l.Close(remoting.ErrClosed)
	}
}

// open connects, and asks for the timing of each send. An earlier release rejects that, as does a broker whose user lacks
// the right: their responses then have no timing.
func (l *link) open(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	nc, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", l.addr)
	if err != nil {
		return err
	}
	var config *tls.Config
	if all := l.n.s.driver.TLS; all != nil {
		config = certs.ForServer(all, l.addr)
	}
	if l.Conn, err = l.n.sockets.Add(ctx, nc, config, l); err != nil || !l.n.s.mayTime() {
		return err
	}

	req := codec.NewRequest(codec.RequestTimeSends)
	req.Opaque = timingOpaque
	l.Out = codec.AppendCommand(l.Out, req)
	_ = l.seal(0) // a send would fail alike, and report it
	l.asked = sendtime.Now()
	l.Flush()
	return nil
}

// seal signs the request that begins at Out[from]. It removes one that cannot be sent.
func (l *link) seal(from int) (err error) {
	if l.Err() != nil {
		err = remoting.ErrClosed
	} else if l.n.signer != nil {
		l.Out, err = l.n.signer.SignFrame(l.Out, from)
	}
	if err == nil {
		_, err = codec.FrameBytes(l.Out[from:])
	}
	if err != nil {
		l.Out = l.Out[:from]
	}
	return err
}

func (l *link) Received(b []byte) (used int, _ error) {
	resp := &l.n.response
	for {
		size, err := codec.FrameBytes(b[used:])
		if size == 0 || used+size > len(b) {
			return used, err
		}
		if err := parseResponse(b[used+4:used+size], resp); err != nil {
			return used, err
		}
		used += size
		if resp.IsResponse() && resp.Opaque >= 0 {
			l.responded(resp)
		}
	}
}

func (l *link) responded(resp *codec.Command) {
	var timing sendtime.Timing
	timed := l.n.s.mayTime() && timing.Parse(resp.Body)
	switch sl := &l.n.slots[int(resp.Opaque)%len(l.n.slots)]; {
	case resp.Opaque == timingOpaque && timed:
		l.way.Waited(l.asked, timing.Began) // the first trip, which no send has delayed
	case sl.link != l || sl.opaque != resp.Opaque: // it has timed out
	case resp.Code != int32(protocol.ResponseSuccess):
		l.n.finish(sl, nil, resp.Err())
	case timed:
		l.n.finish(sl, &timing, nil)
	default:
		l.n.finish(sl, nil, nil)
	}
}

// Closed fails the requests in flight. Their outcome is unknown.
func (l *link) Closed(err error) {
	for i := range l.n.slots {
		if sl := &l.n.slots[i]; sl.link == l {
			l.n.finish(sl, nil, fmt.Errorf("%s: %v: %w", l.addr, err, remoting.ErrClosed)) //nolint:errorlint // failures are counted by the wrapped one
		}
	}
}
