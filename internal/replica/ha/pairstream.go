package ha

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/replication"
)

// pairFrame is the body of a [FramePair].
type pairFrame struct {
	Beat    *pairBeat         `json:"beat,omitempty"`
	Message *failover.Message `json:"message,omitempty"`
}

// pairBeat is the heartbeat that both sides send ten times in a timeout. Safety depends on none of its fields.
type pairBeat struct {
	Alone    bool     `json:"alone,omitempty"`    // the sender is a master without a partner
	Willing  bool     `json:"willing,omitempty"`  // the sender has automatic failover on, and may be a partner
	Paired   bool     `json:"paired,omitempty"`   // from a master: the receiver is its partner
	Holds    bool     `json:"holds,omitempty"`    // the sender holds a ticket
	Stalled  bool     `json:"stalled,omitempty"`  // its disk hangs or has failed
	Declines bool     `json:"declines,omitempty"` // it wants no switch-over, also for the next two reasons
	Stopping bool     `json:"stopping,omitempty"`
	Full     bool     `json:"full,omitempty"`
	Polled   bool     `json:"polled,omitempty"` // Runs is known
	Runs     []string `json:"runs,omitempty"`   // of the witnesses that it reaches
	Host     string   `json:"host,omitempty"`
	Period   int64    `json:"periodMillis"` // of its heartbeats
}

func (b *pairBeat) fitness() (f role.Fitness) {
	if b.Declines && !b.Stopping && !b.Full {
		f |= role.Declining
	}
	if b.Stopping {
		f |= role.Stopping
	}
	if b.Full {
		f |= role.Full
	}
	if b.Stalled {
		f |= role.Stalled
	}
	return f
}

// outgoing is a message that waits for the log up to behind.
type outgoing struct {
	failover.Message
	behind int64
}

// pairConn is the part of a connection that serves automatic failover.
type pairConn struct {
	turn uint64 // of the machine when the handshake began
	peer Hello  // set before the connection becomes a session or a stream

	beats    atomic.Bool // the stream was welcomed with automatic failover
	beat     atomic.Pointer[pairBeat]
	outbox   atomic.Pointer[outgoing] // a newer ticket replaces one that has not left
	wake     chan struct{}
	released atomic.Bool // this side has sent a release, and discards what comes
	reads    atomic.Int64
	done     chan struct{} // closed with the connection

	progress progress // guarded by roles.mu
}

func (pc *pairConn) lastBeat() pairBeat {
	if b := pc.beat.Load(); b != nil {
		return *b
	}
	return pairBeat{}
}

// countingReader counts the start and the end of each read, so the count is odd while the reader waits for bytes.
type countingReader struct {
	io.Reader
	count *atomic.Int64
}

func (r countingReader) Read(b []byte) (int, error) {
	r.count.Add(1)
	defer r.count.Add(1)
	return r.Reader.Read(b)
}

// writePair takes no lock that is held over a save: a slow disk must not silence a node.
func (c *peerConn) writePair(f pairFrame) error {
	return c.writeJSONWith(Header{Type: FramePair, Group: c.s.transfer.group.Load()}, f)
}

// releaseWait bounds the wait for the partner to read a release and hang up. A close before that could discard the release.
const releaseWait = time.Second

// sendMessage performs [role.Send]. Without heartbeats a release travels in the next hello.
func (s *Service) sendMessage(c *peerConn, m failover.Message, behind int64) {
	switch {
	case !c.pair.beats.Load():
		return
	case m.Kind != failover.Release:
		c.pair.outbox.Store(&outgoing{m, behind})
		run.Wake(c.pair.wake)
		return
	}
	await(s.running, releaseWait/2, func() bool { return c.sent.Load() >= behind || c.closed.Load() })
	if c.sent.Load() < behind {
		return // the partner claims its ticket instead
	}
	c.pair.released.Store(true)
	if c.conn.SetDeadline(time.Now().Add(releaseWait)) != nil || c.writePair(pairFrame{Message: &m}) != nil {
		c.close()
	}
}

// startHeartbeat sends the heartbeats of a stream until it ends. A failed write is left to the reader.
func (s *Service) startHeartbeat(c *peerConn) {
	s.group.TryGo("heartbeat", func(ctx context.Context) error {
		for !c.pair.released.Load() && !c.closed.Load() && c.heartbeat() == nil {
			if !run.Sleep(ctx, c.heartbeatPeriod(), c.pair.wake) {
				break
			}
		}
		return nil
	})
}

// heartbeat sends the position of an idle master, which draws an ack. With automatic failover it also sends the sender's
// state, and a message that is due.
func (c *peerConn) heartbeat() error {
	if !c.pair.beats.Load() {
		return c.sendPosition()
	}
	f := pairFrame{Beat: c.s.beatFor(c)}
	if out := c.pair.outbox.Load(); out != nil && c.sent.Load() >= out.behind {
		c.pair.outbox.CompareAndSwap(out, nil)
		f.Message = &out.Message
	}
	if err := c.writePair(f); err != nil {
		return err
	}
	return c.sendPosition() // last, because a slave skips the ack of an empty frame that another follows
}

func (c *peerConn) heartbeatPeriod() time.Duration {
	if !c.pair.beats.Load() {
		return c.s.o.Heartbeat
	}
	period := min(c.s.tickPeriod(), c.s.o.Heartbeat)
	// The peer may have a shorter timeout.
	if theirs := c.pair.lastBeat().Period; theirs > 0 && theirs < period.Milliseconds() {
		period = time.Duration(theirs) * time.Millisecond
	}
	return period
}

// wakeHeartbeats tells the other nodes of a change at once. It takes no lock.
func (s *Service) wakeHeartbeats() {
	if c, ok := s.state().Session.(*peerConn); ok {
		run.Wake(c.pair.wake)
	}
}

// maxRuns keeps a heartbeat within the limit of its frame.
const maxRuns = 32

func (s *Service) beatFor(c *peerConn) *pairBeat {
	v := s.state()
	fitness := s.fitness()
	b := &pairBeat{
		Alone:    v.Phase == failover.Alone,
		Willing:  v.Willing,
		Paired:   v.Phase == failover.Master && v.Session == c,
		Holds:    v.Ticket.Number != "",
		Stalled:  fitness.Has(role.Stalled),
		Declines: fitness.Has(role.Declining | role.Stopping | role.Full),
		Stopping: fitness.Has(role.Stopping),
		Full:     fitness.Has(role.Full),
		Polled:   s.witnesses.polled.Load() != nil,
		Host:     s.o.Host,
		Period:   s.tickPeriod().Milliseconds(),
	}
	all := s.witnesses.list()
	for _, w := range all[:min(len(all), maxRuns)] {
		b.Runs = append(b.Runs, w.Run)
	}
	return b
}

// receivePair takes the body of a [FramePair].
func (s *Service) receivePair(c *peerConn, body []byte) error {
	var f pairFrame
	if err := json.Unmarshal(body, &f); err != nil {
		return fmt.Errorf("%v: %w", FramePair, err)
	}
	if f.Beat != nil {
		was := c.pair.lastBeat()
		c.pair.beat.Store(f.Beat)
		if was.Paired != f.Beat.Paired {
			s.changed()
		}
		if was.Period != f.Beat.Period {
			run.Wake(c.pair.wake)
		}
		if f.Beat.Stopping && s.Role() == replication.Follower {
			// The master waits for this node's decision.
			_ = s.step(role.Tick{Links: []role.Link{s.link(c)}}) // that of a slave saves nothing
		}
	}
	if f.Message == nil {
		return nil
	}
	if f.Message.Kind == failover.Release {
		defer c.close() // a spare waits for that too
	}
	return s.step(role.Receive{Conn: c, Message: *f.Message})
}

// awaitHangUp waits until the other side has read a release, if this side has sent one. Only the reader may call it.
func (c *peerConn) awaitHangUp() {
	if c.pair.released.Load() {
		_, _, _ = c.read() // it discards everything
	}
}

// connectionEnded reports the end of c to the machine.
func (s *Service) connectionEnded(c *peerConn) {
	c.close()
	if s.state().Session != c {
		return
	}
	_ = s.step(role.Ended{Conn: c}) // it fails only after Close
	if t := s.state().Ticket; t.Run != "" {
		s.probe(c.pair.peer.Listen, t)
	}
}
