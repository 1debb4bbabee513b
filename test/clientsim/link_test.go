//go:build clientsim

package clientsim

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/memnet"
)

const (
	fastLink      = 100e6 // bytes a second
	packetBytes   = 16 << 10
	windowPackets = 256 // under way on one connection
)

// link connects an application to the network. Its connections share the bandwidth, and take turns packet by packet.
type link struct {
	cluster       *cluster
	host          *memnet.Host
	rtt           time.Duration
	rate          int          // bytes a second, in each direction
	bufferPackets int          // the send buffer of a socket
	proxied       atomic.Bool  // a TCP proxy accepts each connection, and closes it if the server is away
	detour        atomic.Int64 // nanoseconds that are added to each direction
	up, down      direction
}

type direction struct {
	bytes atomic.Int64
	mu    sync.Mutex
	free  time.Time // when the last packet will have left
}

type packet struct {
	data    []byte
	arrives time.Time
}

// DialContext implements remoting.Dialer.
func (l *link) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	if f := l.cluster.freezeAt(addr); f != nil && f.dials {
		select {
		case <-f.over:
		case <-ctx.Done():
		}
	}
	run.Sleep(ctx, l.rtt, nil)
	server, err := l.host.Dial(ctx, addr)
	if err != nil && l.proxied.Load() {
		near, far := net.Pipe()
		go io.Copy(io.Discard, far)
		time.AfterFunc(l.rtt, func() { far.Close() })
		return near, nil
	}
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	go l.carry(far, server, &l.up, addr)
	go l.carry(server, far, &l.down, addr)
	return socket{Conn: near, server: server}, nil
}

// carry moves the bytes of one direction of a connection to addr. As with TCP, they still arrive after the sender has closed it.
//
//	from → buffered → (bandwidth) → underWay → (half a round trip, a freeze) → to
func (l *link) carry(from, to net.Conn, d *direction, addr string) {
	buffered := make(chan []byte, l.bufferPackets)
	underWay := make(chan packet, windowPackets)
	var reset atomic.Bool
	go func() {
		defer close(buffered)
		for buf := make([]byte, packetBytes); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			buffered <- bytes.Clone(buf[:n])
		}
	}()
	go func() {
		defer close(underWay)
		for data := range buffered {
			for len(data) < packetBytes/2 && len(buffered) > 0 {
				data = append(data, <-buffered...)
			}
			if !reset.Load() {
				time.Sleep(time.Until(d.reserve(len(data), l.rate)))
				underWay <- packet{data: data, arrives: time.Now().Add(l.rtt/2 + time.Duration(l.detour.Load()))}
			}
		}
	}()

	defer to.Close()
	for p := range underWay {
		time.Sleep(time.Until(p.arrives))
		if f := l.cluster.freezeAt(addr); f != nil {
			<-f.over
		}
		if _, err := to.Write(p.data); err != nil {
			reset.Store(true)
		}
	}
}

// reserve returns the time at which n more bytes will have left.
func (d *direction) reserve(n, rate int) time.Time {
	d.bytes.Add(int64(n))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.free = time.Now().Add(max(time.Until(d.free), 0) + transferTime(n, rate))
	return d.free
}

func transferTime(n, rate int) time.Duration {
	return time.Duration(n) * time.Second / time.Duration(rate)
}

// socket is the application's end of a connection.
type socket struct {
	net.Conn
	server net.Conn
}

func (s socket) LocalAddr() net.Addr  { return s.server.LocalAddr() }
func (s socket) RemoteAddr() net.Addr { return s.server.RemoteAddr() }
