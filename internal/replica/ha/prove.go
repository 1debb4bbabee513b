package ha

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"

	"rmq/internal/server/sharedkey"
)

// keyPurpose keeps a proof from being used on another kind of connection.
const keyPurpose = "replication"

// prove runs the mutual proof of the shared key with a node that this one has dialled and that has greeted.
func (c *peerConn) prove(greeting Header) error {
	if c.s.o.Keys == nil {
		return nil
	}

	exchange := func(m sharedkey.Message) (reply sharedkey.Message, err error) {
		// A peer without keys gets no request. The empty reply leaves the decision to Dialled.
		if greeting.Flags&FlagKeys == 0 {
			return reply, nil
		}
		if err := c.writeJSON(FrameKey, m); err != nil {
			return reply, err
		}

		h, body, err := c.read()
		switch {
		case err != nil:
			return reply, err
		case h.Type == FrameRefuse:
			return reply, fmt.Errorf("it rejects this node: %s", body)
		case h.Type != FrameKey:
			return reply, fmt.Errorf("%v where a proof is expected", h.Type)
		}
		err = json.Unmarshal(body, &reply)
		return reply, err
	}
	err := c.s.o.Keys.Dialled(keyPurpose, exchange)
	c.keyed = err == nil && greeting.Flags&FlagKeys != 0

	disbelieved := errors.Is(err, sharedkey.ErrNone) ||
		errors.Is(err, sharedkey.ErrUnknown) ||
		errors.Is(err, sharedkey.ErrForged)
	if disbelieved {
		return fmt.Errorf("%s is not believed: %w: %s", c.conn.RemoteAddr(), err, sharedkey.Fix)
	}
	return err
}

// proven checks the proof of a peer that has dialled, if either side wants one, and returns the next frame.
// A peer without a valid proof receives the reason, and is named in the log.
func (c *peerConn) proven() (Header, []byte, error) {
	keys := c.s.o.Keys
	h, body, err := c.read()
	if err != nil || keys == nil {
		return h, body, err
	}
	if h.Type != FrameKey && !keys.Requires() {
		return h, body, err
	}

	err = sharedkey.ErrNone
	if h.Type == FrameKey {
		err = c.challenge(body)
	}
	if err == nil {
		c.keyed = true
		return c.read()
	}
	c.s.audit(c.conn.RemoteAddr(), "", err.Error(),
		"keep strangers from the port; if it is a node of yours, "+sharedkey.Fix)
	c.refuse(err.Error() + ": " + sharedkey.Fix)
	return h, nil, net.ErrClosed // the log has the rest
}

// challenge demands and checks the proof that ask has announced.
func (c *peerConn) challenge(ask []byte) error {
	var m sharedkey.Message
	if err := json.Unmarshal(ask, &m); err != nil {
		return err
	}
	ch, m, err := c.s.o.Keys.Challenge(keyPurpose, m)
	if err != nil {
		return err
	}
	if err := c.writeJSON(FrameKey, m); err != nil {
		return err
	}

	h, body, err := c.read()
	if err == nil && h.Type != FrameKey {
		err = fmt.Errorf("%v where a proof is expected", h.Type)
	}
	if err == nil {
		m = sharedkey.Message{}
		err = json.Unmarshal(body, &m)
	}
	if err != nil {
		return err
	}

	if m, err = ch.Check(m); err != nil {
		return err
	}
	return c.writeJSON(FrameKey, m)
}
