package ha

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"rmq/internal/run"
	"rmq/replication"
	"rmq/replication/ha/internal/failover"
)

// pairFrame is the body of a [FramePair].
type pairFrame struct {
	Beat    *pairBeat         `json:"beat,omitempty"`
	Message *failover.Message `json:"message,omitempty"`
}

// pairBeat is the heartbeat that both sides send ten times in a timeout. Safety depends on none of its fields.
type pairBeat struct {
	Willing  bool     `json:"willing,omitempty"`  // the sender has automatic failover on, and may be a partner
	Paired   bool     `json:"paired,omitempty"`   // from a master: the receiver is its partner
	Holds    bool     `json:"holds,omitempty"`    // the sender holds a ticket
	Stalled  bool     `json:"stalled,omitempty"`  // its disk hangs or has failed
	Declines bool     `json:"declines,omitempty"` // it wants no switch-over
	Polled   bool     `json:"polled,omitempty"`   // Runs is known
	Runs     []string `json:"runs,omitempty"`     // of the witnesses that it reaches
	Host     string   `json:"host,omitempty"`
	Period   int64    `json:"periodMillis"` // of its heartbeats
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

	beat     atomic.Pointer[pairBeat]
	outbox   atomic.Pointer[outgoing] // a newer ticket replaces one that has not left
	wake     chan struct{}
	released atomic.Bool // this side has sent a release, and discards what comes
	reads    atomic.Int64
	done     chan struct{} // closed with the connection

	progress progress // guarded by pair.mu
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

// Send implements [failover.Node].
func (p *pair) Send(c *peerConn, m failover.Message, behind int64) {
	if m.Kind != failover.Release {
		c.pair.outbox.Store(&outgoing{m, behind})
		run.Wake(c.pair.wake)
		return
	}
	await(p.s.group.Context(), releaseWait/2, func() bool { return c.sent.Load() >= behind || c.closed.Load() })
	if c.sent.Load() < behind {
		return // the partner claims its ticket instead
	}
	c.pair.released.Store(true)
	if c.conn.SetDeadline(time.Now().Add(releaseWait)) != nil || c.writePair(pairFrame{Message: &m}) != nil {
		c.close()
	}
}

// startBeats sends heartbeats and messages over c until it is closed.
func (p *pair) startBeats(c *peerConn) {
	p.s.group.TryGo("pair", func(ctx context.Context) error {
		for !c.pair.released.Load() {
			f := pairFrame{Beat: p.beatFor(c)}
			if out := c.pair.outbox.Load(); out != nil && c.sent.Load() >= out.behind {
				c.pair.outbox.CompareAndSwap(out, nil)
				f.Message = &out.Message
			}
			// The peer may have a shorter timeout.
			period := p.tick()
			if theirs := c.pair.lastBeat().Period; theirs > 0 && theirs < period.Milliseconds() {
				period = time.Duration(theirs) * time.Millisecond
			}
			if c.writePair(f) != nil || ctx.Err() != nil {
				break // the reader reports it
			}
			run.Sleep(ctx, period, c.pair.wake)
		}
		return nil //nolint:nilerr // as above
	})
}

// maxRuns keeps a heartbeat within the limit of its frame.
const maxRuns = 32

func (p *pair) beatFor(c *peerConn) *pairBeat {
	v := p.view.Load()
	b := &pairBeat{
		Willing:  p.wanted.Load() && (!p.s.o.Learner || v.Phase != failover.Slave),
		Paired:   v.Phase == failover.Master && v.Session == c,
		Holds:    v.Ticket.Number != "",
		Stalled:  p.stalled.Load(),
		Declines: p.declines.Load(),
		Polled:   p.polled.Load() != nil,
		Host:     p.s.o.Host,
		Period:   p.tick().Milliseconds(),
	}
	all := p.witnesses()
	for _, w := range all[:min(len(all), maxRuns)] {
		b.Runs = append(b.Runs, w.Run)
	}
	return b
}

// receive takes the body of a [FramePair].
func (p *pair) receive(c *peerConn, body []byte) error {
	var f pairFrame
	if err := json.Unmarshal(body, &f); err != nil {
		return fmt.Errorf("%v: %w", FramePair, err)
	}
	if f.Beat != nil {
		was := c.pair.lastBeat()
		c.pair.beat.Store(f.Beat)
		if was.Paired != f.Beat.Paired {
			p.s.changed()
		}
		if was.Period != f.Beat.Period {
			run.Wake(c.pair.wake)
		}
	}
	if f.Message == nil {
		return nil
	}
	if f.Message.Kind == failover.Release {
		defer c.close() // a spare waits for that too
	}
	return p.step(func(m *pairMachine) error {
		if f.Message.Kind == failover.Release && m.View().Session == c {
			p.s.o.Logger.Info("released by the partner: this node continues alone", "partner", c.pair.peer.ID)
			// A slave that releases a master with automatic failover does not come back soon.
			if m.View().Phase != failover.Master || !p.wanted.Load() {
				p.s.transfer.expectSlave()
			}
		}
		return m.Receive(c, *f.Message)
	})
}

// introduce adds this node's side of a handshake to h.
func (p *pair) introduce(h *Hello) {
	p.do(func(m *pairMachine) {
		hello := m.Hello()
		h.Pair = &hello
	})
	// An election that led to nothing must not depose the master.
	for h.Pair.Partner != "" && len(h.Epochs) > 0 && h.Epochs.newest().By == h.ID && h.Epochs.newest().Start >= h.End {
		h.Epochs = h.Epochs[:len(h.Epochs)-1]
	}
}

// welcomes reports whether new streams are under the rules. At a master that changes with [pair.switchPolicy].
func (p *pair) welcomes() bool {
	if p.s.Role() == replication.Leader {
		return p.s.failsOver.Load()
	}
	return p.active()
}

var errCopy = errors.New("its directory is a copy of that of a node in this pair: start it with an empty one")

// meet gives the hello of peer to the machine. It returns this node's side if it streams to peer under the rules.
func (p *pair) meet(c *peerConn, peer side) (mine *failover.Hello, err error) {
	if peer.Pair == nil || !p.welcomes() {
		return nil, nil
	}
	err = p.step(func(m *pairMachine) error {
		v := m.View()
		twin := v.Phase == failover.Master && !v.Session.closed.Load() &&
			peer.Pair.Node == v.Session.pair.peer.Pair.Node && peer.Listen != v.Session.pair.peer.Listen
		if twin || peer.Pair.Node == p.node && peer.Incarnation != p.s.incarnation {
			return errCopy
		}
		if v.Phase == failover.Waiting && (p.stalled.Load() || !p.s.isReady()) {
			return nil
		}
		p.meeting = &peer.Hello
		if v.Phase == failover.Waiting && m.IsBehind(peer.Pair.State) {
			p.noteAhead(peer.Client)
		}
		serves, err := m.Meet(c, c.pair.turn, *peer.Pair, p.mayFound(peer))
		if hello := m.Hello(); serves {
			mine = &hello
		}
		return err
	})
	return mine, err
}

// mayFound reports whether the name servers know no node but this one and peer.
func (p *pair) mayFound(peer side) bool {
	third := func(addr string) bool { return addr != p.s.o.Advertise && addr != peer.Listen }
	return p.wanted.Load() && !p.s.o.Learner && len(p.witnesses()) > 0 && !slices.ContainsFunc(p.knownNodes(), third)
}

// awaitConfirmation makes the winner of a handshake lead. It leaves the ack to the stream's reader.
func (p *pair) awaitConfirmation(c *peerConn) error {
	head, err := c.br.Peek(HeaderBytes) // housekeeping or the partner's next hello ends the wait
	if err != nil {
		return err
	}
	h, _, err := ParseFrame(head)
	if err != nil || h.Type != FrameAck {
		return errors.Join(errors.New("the first frame of the slave is no ack"), err)
	}
	return p.step(func(m *pairMachine) error {
		if m.Confirmed(c); m.View().Session != c {
			return io.EOF
		}
		p.watch.renew = true // the slave may have lost its ticket
		return nil
	})
}

// giveUp releases the master of a slave that cannot store what comes over c. A new connection would fail in the same way, and
// cost an election each time.
func (p *pair) giveUp(c *peerConn) {
	p.do(func(m *pairMachine) {
		if m.View().Session == c && c.pair.peer.Pair != nil {
			m.Release()
		}
	})
	if c.pair.released.Load() {
		_, _, _ = c.read() // until the master hangs up
	}
}

// ended notes the end of c. A master keeps the session for now: with a grant it acknowledges the appends that wait.
func (p *pair) ended(c *peerConn) {
	c.close()
	if p.view.Load().Session != c {
		return
	}
	p.do(func(m *pairMachine) {
		if m.View().Phase != failover.Master {
			m.Leave(c)
		}
		if t := m.View().Ticket; t.Run != "" {
			p.probe(c.pair.peer.Listen, t)
		}
	})
}
