//go:build drills

package memory

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
)

// pace is the speed of a client in one direction.
type pace struct {
	rate  int           // bytes a second; 0: at once
	after int           // so many bytes, it pauses once
	pause time.Duration // 0: never
}

// paced is a connection with a pace in each direction.
type paced struct {
	net.Conn
	ctx     context.Context
	in, out pace
}

// piece is the most that moves in one step of a slow direction.
const piece = 8 << 10

func (p *pace) move(ctx context.Context, b []byte, f func([]byte) (int, error)) (int, error) {
	if p.rate == 0 && p.pause == 0 {
		return f(b)
	}
	if p.pause > 0 && p.after <= 0 {
		run.Sleep(ctx, p.pause, nil)
		p.pause = 0
	}
	n, err := f(b[:min(len(b), piece)])
	p.after -= n
	if p.rate > 0 {
		run.Sleep(ctx, time.Duration(n)*time.Second/time.Duration(p.rate), nil)
	}
	return n, err
}

func (c *paced) Read(b []byte) (int, error) { return c.in.move(c.ctx, b, c.Conn.Read) }

func (c *paced) Write(b []byte) (done int, err error) {
	for done < len(b) && err == nil {
		var n int
		n, err = c.out.move(c.ctx, b[done:], c.Conn.Write)
		done += n
	}
	return done, err
}

// dial returns a connection that ends with ctx.
func dial(ctx context.Context, addr string, in, out pace) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return &paced{Conn: conn, ctx: ctx, in: in, out: out}, nil
}

// link is a remoting connection that reads only when it is told to.
type link struct{ net.Conn }

func secured(conn net.Conn) net.Conn {
	return tls.Client(conn, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the broker has made its own certificate
}

func (l link) write(reqs ...*codec.Command) error {
	var frames []byte
	for _, req := range reqs {
		frames = codec.AppendCommand(frames, req)
	}
	_, err := l.Write(frames)
	return err
}

// read returns the next response. Without keep it has no body.
func (l link) read(keep bool) (*codec.Command, error) {
	for {
		var head [8]byte
		if _, err := io.ReadFull(l, head[:]); err != nil {
			return nil, err
		}
		rest := int64(binary.BigEndian.Uint32(head[:])) - 4
		kept := int64(binary.BigEndian.Uint32(head[4:]) & 0xFFFFFF)
		if keep {
			kept = rest
		}
		frame := append(head[4:], make([]byte, kept)...)
		if _, err := io.ReadFull(l, frame[4:]); err != nil {
			return nil, err
		}
		if _, err := io.CopyN(io.Discard, l, rest-kept); err != nil {
			return nil, err
		}
		resp := &codec.Command{}
		if err := codec.ParseCommand(frame, resp); err != nil || resp.IsResponse() {
			return resp, err
		}
	}
}

// call returns a response with its body, and the error in it.
func (l link) call(req *codec.Command) (*codec.Command, error) {
	if err := l.write(req); err != nil {
		return nil, err
	}
	resp, err := l.read(true)
	if err != nil {
		return nil, err
	}
	return resp, resp.Err()
}

// relay gives one connection of a gRPC client a pace, until ctx ends. It returns the address to connect to.
func relay(ctx context.Context, done *sync.WaitGroup, to string, in, out pace) (string, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { _ = l.Close() })
	done.Go(func() {
		near, err := l.Accept()
		_ = l.Close()
		if err != nil {
			return
		}
		defer near.Close()
		far, err := dial(ctx, to, in, out)
		if err != nil {
			return
		}
		done.Go(func() {
			_, _ = io.Copy(far, near)
			_ = far.Close()
		})
		_, _ = io.Copy(near, far)
	})
	return l.Addr().String(), nil
}
