package ha

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
)

// ownPair returns this node's side of a handshake.
func (s *Service) ownPair() *failover.Hello {
	s.roles.mu.Lock()
	defer s.roles.mu.Unlock()
	return new(s.state().Hello(s.observe()))
}

var errCopy = errors.New("its directory is a copy of that of a node in this pair: start it with an empty one")

// contest gives the hello of peer to the machine, which may make this node lead. It returns this node's side if it streams
// to peer with automatic failover.
func (s *Service) contest(c *peerConn, h Header, peer side) (*failover.Hello, error) {
	me := side{s.identity(), c.header(FrameWelcome).Group}
	if h.Type != FrameHello || mismatch(me, peer).Refuse != "" {
		return nil, nil
	}
	s.roles.mu.Lock()
	defer s.roles.mu.Unlock()
	if err := s.takeRelease(peer); err != nil || !s.state().Rules {
		return nil, err
	}

	v := s.state()
	if peer.Pair.Node == s.node && peer.Incarnation != s.incarnation {
		return nil, errCopy
	}
	if partner, _ := v.Session.(*peerConn); v.Phase == failover.Master && !partner.closed.Load() &&
		peer.Pair.Node == partner.pair.peer.Pair.Node && peer.Listen != partner.pair.peer.Listen {
		return nil, errCopy
	}
	if v.Phase == failover.Waiting && role.Older(s.observe().Disk, peer.Pair.State) {
		s.noteAhead(peer.Client)
	}

	meet := role.Meet{Conn: c, Turn: c.pair.turn, Peer: *peer.Pair, OnlyTwo: s.onlyWith(&peer.Hello)}
	if err := s.stepLocked(&occasion{}, meet); err != nil || !s.state().Serves(c) {
		return nil, err
	}
	return new(s.state().Hello(s.observe())), nil
}

// takeRelease makes this slave lead if the hello of former releases it. The caller holds roles.mu.
func (s *Service) takeRelease(former side) error {
	if former.Successor != s.o.ID {
		return nil
	}
	s.mu.Lock()
	rec := s.rec
	s.mu.Unlock()
	if rec.Group != former.Group || !s.state().Follows() || max(rec.Heard, rec.Epochs.Last()) != former.Epochs.Last() {
		return nil
	}
	if forkPoint(rec.Epochs, s.Written(), former.Epochs, former.End) < former.End {
		return fmt.Errorf("%s %s", former.ID, releaseDeclined)
	}
	return s.stepLocked(&occasion{}, role.Released{Epoch: former.Epochs.Last()})
}

// awaitConfirmation makes the winner of a handshake lead. It leaves the ack to the stream's reader.
func (s *Service) awaitConfirmation(c *peerConn) error {
	head, err := c.br.Peek(HeaderBytes) // housekeeping or the partner's next hello ends the wait
	if err != nil {
		return err
	}
	switch h, err := ParseHeader(head); {
	case err != nil:
		return err
	case h.Type == FramePair: // the release of a slave that cannot save
		_, body, err := c.read()
		if err == nil {
			err = s.receivePair(c, body)
		}
		return cmp.Or(err, io.EOF)
	}
	if h, _, err := ParseFrame(head); err != nil || h.Type != FrameAck {
		return errors.Join(errors.New("the first frame of the slave is no ack"), err)
	}
	end := s.Written()
	if err := s.step(role.FirstAck{Conn: c}); err != nil || s.state().Session != c {
		return cmp.Or(err, io.EOF)
	}
	// The winner has the longer log. If that has grown since its start, the truncated end was settled then.
	if end == s.Recovery().End {
		s.reportLostEnd(end)
	}
	return nil
}
