package raftlog

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/raftlog/internal/serverid"
)

// slowConn is a connection on which every byte takes a while, in both directions.
type slowConn struct {
	net.Conn
	delay   func() time.Duration
	out, in chan slowPiece
	rest    []byte
	group   *run.Group
	closing sync.Once
	closed  chan struct{}
}

type slowPiece struct {
	b   []byte
	due time.Time
}

func slowDown(c net.Conn, g *run.Group, delay func() time.Duration) *slowConn {
	s := &slowConn{Conn: c, delay: delay, out: make(chan slowPiece, 1024), in: make(chan slowPiece, 1024), group: g, closed: make(chan struct{})}
	g.Go("slow out", func(context.Context) error {
		for {
			select {
			case p := <-s.out:
				time.Sleep(time.Until(p.due)) // the delay of the link
				if _, err := s.Conn.Write(p.b); err != nil {
					_ = s.Close() // the other end has
				}
			case <-s.closed:
				return nil
			}
		}
	})
	g.Go("slow in", func(context.Context) error {
		defer close(s.in)
		for {
			b := make([]byte, 64<<10)
			n, err := s.Conn.Read(b)
			if n > 0 {
				select {
				case s.in <- s.piece(b[:n]):
				case <-s.closed:
					return nil
				}
			}
			if err != nil {
				return nil
			}
		}
	})
	return s
}

func (s *slowConn) piece(b []byte) slowPiece {
	return slowPiece{append([]byte(nil), b...), time.Now().Add(s.delay())}
}

func (s *slowConn) Write(b []byte) (int, error) {
	select {
	case s.out <- s.piece(b):
		return len(b), nil
	case <-s.closed:
		return 0, net.ErrClosed
	}
}

func (s *slowConn) Read(b []byte) (int, error) {
	for len(s.rest) == 0 {
		p, ok := <-s.in
		if !ok {
			return 0, net.ErrClosed
		}
		time.Sleep(time.Until(p.due)) // the delay of the link
		s.rest = p.b
	}
	n := copy(b, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// The deadlines of the connection below would end the goroutine that reads ahead: it is closed instead.
func (s *slowConn) SetDeadline(t time.Time) error {
	if t.Before(time.Now()) {
		return s.Close()
	}
	return nil
}
func (*slowConn) SetReadDeadline(time.Time) error  { return nil }
func (*slowConn) SetWriteDeadline(time.Time) error { return nil }

func (s *slowConn) Close() error {
	s.closing.Do(func() { close(s.closed) })
	return s.Conn.Close()
}

// slowLinks is a group with links whose delay, of each direction, is that of the slower end.
func slowLinks(t *testing.T) (c *cluster, delays map[string]*atomic.Int64) {
	links := run.New(context.WithoutCancel(t.Context()), "links")
	t.Cleanup(func() { require.NoError(t, links.Wait()) }) // after the nodes have closed them
	c = newCluster(t, engine.SyncFlush, 3)
	delays = map[string]*atomic.Int64{}
	for _, id := range c.ids {
		delays[id] = &atomic.Int64{}
	}
	c.adapt = func(id string, o *Options) {
		x := defaultTimes
		x.measure = 20 * time.Millisecond
		o.times = &x
		dial := o.Dial
		o.Dial = func(ctx context.Context, to, addr string) (net.Conn, error) {
			delay := func() time.Duration {
				return time.Duration(max(delays[id].Load(), delays[serverid.Name(to)].Load()))
			}
			run.Sleep(ctx, 2*delay(), nil) // TCP's handshake
			conn, err := dial(ctx, to, addr)
			if err != nil {
				return nil, err
			}
			return slowDown(conn, links, delay), nil
		}
	}
	return c, delays
}

// Proves that a group whose links become so slow that no lease of the configured length could hold elects
// and acks all the same, with longer timeouts on all nodes, and that these are as configured again once the
// links have been fast for a while.
func TestSlowLinks(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	c, delays := slowLinks(t)
	c.startAll()
	c.send("t", 0, "fast")
	all := func(ok func(beat time.Duration) bool) func() bool {
		return func() bool {
			for _, id := range c.ids {
				if !ok(c.node(id).heartbeat()) {
					return false
				}
			}
			return true
		}
	}
	base := c.leader().o.HeartbeatTimeout

	for _, d := range delays {
		d.Store(int64(100 * time.Millisecond))
	}
	require.Eventually(t, all(func(beat time.Duration) bool { return beat >= 4*base }), patience, 5*time.Millisecond)
	for range 3 {
		c.send("t", 0, "slow")
	}

	for _, d := range delays {
		d.Store(0)
	}
	require.Eventually(t, all(func(beat time.Duration) bool { return beat < 4*base }), 2*patience, 5*time.Millisecond)
	c.send("t", 0, "fast again")
	c.same()
}

// Proves that a leader does not hand over for round trips that its lease still covers, while its followers lengthen their timeouts.
func TestLeaderPutsOffLongerTimeouts(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	const beat, trip = 950 * time.Millisecond, 200 * time.Millisecond
	c, delays := slowLinks(t)
	slow := c.adapt
	c.adapt = func(id string, o *Options) {
		slow(id, o)
		o.HeartbeatTimeout = beat
	}
	c.startAll()
	c.send("t", 0, "fast")
	leader, followers := c.leader(), c.followers()
	epoch := leader.Status().Epoch

	for _, d := range delays {
		d.Store(int64(trip / 2))
	}
	labtest.Eventually(t, patience, "all have measured the round trips", func() bool {
		return leader.majorityTrip.Load() >= int64(trip) && min(followers[0].heartbeat(), followers[1].heartbeat()) > beat
	})
	c.send("t", 0, "slow")
	require.Equal(t, epoch, c.leader().Status().Epoch)
	require.Equal(t, beat, leader.heartbeat())
}

// Proves that one slow member has longer timeouts alone.
func TestSlowMember(t *testing.T) {
	t.Parallel()
	c, delays := slowLinks(t)
	c.startAll()
	c.send("t", 0, "fast")
	c.caughtUp()
	slow := c.followers()[0]
	base := slow.o.HeartbeatTimeout
	delays[slow.o.SelfID].Store(int64(100 * time.Millisecond))
	require.Eventually(t, func() bool { return slow.heartbeat() >= 4*base }, patience, 5*time.Millisecond)
	c.send("t", 0, "with a slow one")
	c.caughtUp()

	// A busy machine can lengthen all round trips for a while, or give the slow member the lead, which slows its followers.
	fast := slices.DeleteFunc(slices.Clone(c.ids), func(id string) bool { return id == slow.o.SelfID })
	require.Eventually(t, func() bool {
		_ = slow.stepDown(t.Context()) // the next attempt repeats it
		return max(c.node(fast[0]).heartbeat(), c.node(fast[1]).heartbeat()) < slow.heartbeat()
	}, 2*patience, 5*time.Millisecond)
	c.send("t", 0, "under a fast leader")
	c.same()
}

// Proves that a group connects, elects and acks over links that are too slow for the default timeouts of a handshake and
// a vote, if its heartbeat timeout is configured for them.
func TestConfiguredForSlowLinks(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	c, delays := slowLinks(t)
	slow := c.adapt
	c.adapt = func(id string, o *Options) {
		slow(id, o)
		calmly(id, o)
	}
	for _, d := range delays {
		d.Store(int64(260 * time.Millisecond))
	}
	c.startAll()
	c.send("t", 0, "slow")

	for _, d := range delays {
		d.Store(0) // for a quick stop
	}
	c.same()
}
