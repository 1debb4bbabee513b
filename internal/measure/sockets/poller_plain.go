//go:build !linux || plain

package sockets

import (
	"context"
	"net"
	"time"

	"rmq/internal/base/run"
)

// poller has a reader and a writer for each connection, which report to the goroutine that polls.
type poller struct {
	events chan event
	timer  *time.Timer
	conns  int
}

// event is the outcome of a read or a write.
type event struct {
	c       *Conn
	written bool
	read    []byte
	err     error
}

func newPoller() (*poller, error) {
	return &poller{events: make(chan event), timer: time.NewTimer(0)}, nil
}

func (p *poller) add(nc net.Conn, c *Conn) (*socket, error) {
	s := &socket{nc: nc, group: run.New(context.Background(), "sockets"), reads: make(chan []byte, 1), writes: make(chan []byte, 1)}
	serve := func(name string, buffers <-chan []byte, do func([]byte) event) {
		s.group.Go(name, func(ctx context.Context) error {
			for b := range buffers {
				select {
				case p.events <- do(b):
				case <-ctx.Done():
				}
			}
			return nil
		})
	}
	serve("read", s.reads, func(b []byte) event {
		n, err := nc.Read(b)
		return event{c: c, read: b[:n], err: err}
	})
	serve("write", s.writes, func(b []byte) event {
		_, _ = nc.Write(b) // the reader fails too, after the last responses
		return event{c: c, written: true}
	})
	s.reads <- make([]byte, readBytes/4)
	p.conns++
	return s, nil
}

func (p *poller) poll(until time.Time) {
	if d := time.Until(until); d > 0 {
		p.timer.Reset(d)
		select {
		case e := <-p.events:
			e.handle()
		case <-p.timer.C:
		}
	}
	for range 2 * p.conns {
		select {
		case e := <-p.events:
			e.handle()
		default:
			return
		}
	}
}

func (e event) handle() {
	s := e.c.socket
	if e.written {
		s.writing = false
		e.c.writable()
		return
	}
	s.in = e.read
	e.c.readable()
	if e.err != nil {
		e.c.Close(e.err)
	}
	if e.c.err == nil {
		s.reads <- e.read[:cap(e.read)]
	}
}

func (p *poller) close() { p.timer.Stop() }

type socket struct {
	nc            net.Conn
	group         *run.Group
	reads, writes chan []byte
	in, out       []byte
	writing       bool // the writer has out
}

func (s *socket) read(b []byte) (int, error) {
	n := copy(b, s.in)
	s.in = s.in[n:]
	if n == 0 {
		return 0, errEmpty
	}
	return n, nil
}

// write takes all or nothing. Conn.writable follows.
func (s *socket) write(b []byte) (int, error) {
	if s.writing {
		return 0, nil
	}
	s.writing = true
	s.out = append(s.out[:0], b...)
	s.writes <- s.out
	return len(b), nil
}

func (s *socket) close() {
	close(s.reads)
	close(s.writes)
	s.group.Cancel()
	_ = s.nc.Close()   // the handler gets the reason
	_ = s.group.Wait() // neither fails
}
