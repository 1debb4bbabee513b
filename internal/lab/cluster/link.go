package cluster

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"rmq/internal/base/run"
)

// Link is a TCP proxy in front of a node, for the connections that one other node or a client opens to it. [Link.Set]
// changes at any time what it does to them, open connections included.
type Link struct {
	From, To string // ids of nodes, if it is a link of a [Cluster]

	to       string // address
	listener net.Listener
	group    *run.Group

	mu      sync.Mutex
	state   LinkState
	left    int64         // bytes until a connection breaks; below 0: none does
	changed chan struct{} // closed when state changes
	conns   map[net.Conn]bool
	closed  bool
}

// LinkState is the treatment of connections by a link. The zero state passes everything on.
type LinkState struct {
	Reset       bool          // connections are reset, new ones too
	Hole        bool          // nothing passes in either direction, and connections stay: a lost network
	Deaf        bool          // nothing passes from the side that opened the connection
	Mute        bool          // nothing passes to the side that opened the connection
	Delay       time.Duration // of each direction
	BytesPerSec int           // of each direction; 0: no limit
	DropReplies bool          // the next reply is thrown away, and its connection closed
	// MTU is the most bytes that pass at once from the side that opened the connection; 0: no limit. TCP repeats a
	// larger packet for ever, so nothing after it passes either.
	MTU int
}

// NewLink listens on at, HOST:PORT with port 0 for any, and passes connections on to the address to.
func NewLink(ctx context.Context, at, to string) (*Link, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", at)
	if err != nil {
		return nil, err
	}
	k := &Link{
		to:      to,
		left:    -1,
		changed: make(chan struct{}),
		conns:   map[net.Conn]bool{},
	}
	k.group = run.New(context.WithoutCancel(ctx), "link to "+to)
	k.serve(l)
	return k, nil
}

func (k *Link) serve(l net.Listener) {
	k.listener = l
	k.group.Go("accept", func(ctx context.Context) error { return k.accept(ctx, l) })
}

// Refuse closes the port of the link, as the end of the process behind it would, or opens it again. Open connections
// stay. It must not be called concurrently with other methods.
func (k *Link) Refuse(ctx context.Context, yes bool) error {
	_ = k.listener.Close() // it may be closed
	if yes {
		return nil
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", k.Addr())
	if err == nil {
		k.serve(l)
	}
	return err
}

// Addr returns the address on which the link listens.
func (k *Link) Addr() string { return k.listener.Addr().String() }

// Set changes what the link does.
func (k *Link) Set(s LinkState) {
	k.update(func(now *LinkState) { *now = s }, s.Reset)
}

// Cut makes the link a black hole, or lets bytes pass again. Existing connections do not outlive a cut: the other end
// has given them up.
func (k *Link) Cut(yes bool) {
	k.update(func(now *LinkState) { now.Hole = yes }, !yes)
}

// Delay holds all bytes back by d, each way.
func (k *Link) Delay(d time.Duration) {
	k.update(func(now *LinkState) { now.Delay = d }, false)
}

// LimitMTU sets [LinkState.MTU].
func (k *Link) LimitMTU(bytes int) {
	k.update(func(now *LinkState) { now.MTU = bytes }, false)
}

// update changes the state. With reset it breaks all connections first, so that bytes held back do not reach them.
func (k *Link) update(change func(*LinkState), reset bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.state)
	if reset {
		k.reset()
	}
	close(k.changed)
	k.changed = make(chan struct{})
}

// reset breaks all connections. k.mu is held.
func (k *Link) reset() {
	for c := range k.conns {
		_ = c.Close() // both ends notice
	}
}

// Break closes a share of the connections, drawn by rnd, half of them with a reset, and returns how many.
func (k *Link) Break(share float64, rnd *rand.Rand) (n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for c := range k.conns {
		if rnd.Float64() >= share/2 { // a connection has two ends here
			continue
		}
		n++
		if rnd.IntN(2) == 0 {
			refuse(c)
		} else {
			_ = c.Close() // it may be closed
		}
	}
	return n
}

// BreakAfter breaks a connection in the middle of what it carries, after so many bytes of all; below 0: none.
func (k *Link) BreakAfter(bytes int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.left = bytes
}

// spend returns how many of n bytes may pass, and whether the connection breaks after them.
func (k *Link) spend(n int) (pass int, last bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.left < 0 {
		return n, false
	}
	pass = int(min(int64(n), k.left))
	k.left -= int64(n)
	if k.left <= 0 {
		k.left = -1
		return pass, true
	}
	return pass, false
}

// Close ends the link and everything over it.
func (k *Link) Close() error {
	k.group.Cancel()
	err := k.listener.Close()
	k.mu.Lock()
	k.closed = true
	k.reset()
	k.mu.Unlock()
	_ = k.group.Wait() // nothing in it fails
	return err
}

// now returns the state, and a channel that is closed at its next change.
func (k *Link) now() (LinkState, chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state, k.changed
}

func (k *Link) accept(ctx context.Context, l net.Listener) error {
	for {
		in, err := l.Accept()
		if err != nil {
			return nil //nolint:nilerr // the link is closed
		}
		if s, _ := k.now(); s.Reset {
			refuse(in)
		} else if k.track(in) {
			k.group.Go("connection", func(context.Context) error {
				k.carry(ctx, in)
				return nil
			})
		}
	}
}

// refuse closes a connection with a reset, as the kernel does for a process that is gone.
func refuse(c net.Conn) {
	_ = c.(*net.TCPConn).SetLinger(0) // else the other side sees an orderly end
	_ = c.Close()                     // nothing was written
}

// track notes a connection that ends with the link; false if that has ended.
func (k *Link) track(c net.Conn) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		_ = c.Close() // unused
		return false
	}
	k.conns[c] = true
	return true
}

func (k *Link) drop(c net.Conn) {
	_ = c.Close() // it may be closed
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.conns, c)
}

// carry moves bytes in both directions until one end closes.
func (k *Link) carry(ctx context.Context, in net.Conn) {
	defer k.drop(in)
	// A black hole accepts and stays silent. A refusal would show the dialer a dead process.
	if !k.await(ctx, func(s *LinkState) bool { return !s.Hole }) {
		return
	}

	var d net.Dialer
	out, err := d.DialContext(ctx, "tcp", k.to)
	if err != nil {
		refuse(in)
		return
	}
	if !k.track(out) {
		return
	}
	defer k.drop(out)

	g := run.New(ctx, "link")
	g.Go("there", func(context.Context) error {
		k.pump(ctx, out, in, true)
		return nil
	})
	g.Go("back", func(context.Context) error {
		k.pump(ctx, in, out, false)
		return nil
	})
	_ = g.Wait() // neither fails
}

// await blocks until ok accepts the state; it returns false if the link ends first.
func (k *Link) await(ctx context.Context, ok func(*LinkState) bool) bool {
	for {
		s, changed := k.now()
		if ok(&s) {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// piece is some bytes on their way, and when they may arrive.
type piece struct {
	b   []byte
	due time.Time
}

// pump moves bytes in one direction: away from the side that opened the connection (there), or back to it. It ends by
// closing dst, which ends the reading of the other direction. That one still delivers what it holds back, and then
// closes src.
func (k *Link) pump(ctx context.Context, dst, src net.Conn, there bool) {
	defer func() { _ = dst.Close() }() // it may be closed

	// A second goroutine writes, so that the delay of one piece does not hold up the reading of the next.
	pieces := make(chan piece, 256)
	g := run.New(ctx, "pump")
	defer func() { _ = g.Wait() }() // it does not fail
	defer close(pieces)
	g.Go("write", func(context.Context) error {
		refused := false
		for p := range pieces {
			if refused {
				continue // dst stays open for the other direction, which may not have read all yet
			}
			time.Sleep(time.Until(p.due)) // the delay of the link
			open := func(s *LinkState) bool {
				tooLarge := there && s.MTU > 0 && len(p.b) > s.MTU
				return !s.Hole && !tooLarge && (!there || !s.Deaf) && (there || !s.Mute)
			}
			if !k.await(ctx, open) {
				return nil
			}
			_, err := dst.Write(p.b)
			refused = err != nil
		}
		return nil
	})

	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		n, last := k.spend(n)
		if n > 0 {
			s, _ := k.now()
			if s.DropReplies && !there {
				return
			}
			if s.BytesPerSec > 0 {
				time.Sleep(time.Duration(n) * time.Second / time.Duration(s.BytesPerSec)) // the cap of the link
			}
			select {
			case pieces <- piece{b: append([]byte(nil), buf[:n]...), due: time.Now().Add(s.Delay)}:
			case <-ctx.Done():
				return
			}
		}
		if err != nil || last {
			return
		}
	}
}
