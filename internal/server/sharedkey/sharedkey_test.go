package sharedkey

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// meet has two processes meet, and returns what each of them says, and all that went over the wire.
func meet(dialled, accepted *Ring, purpose string) (wire []Message, d, a error) {
	var c *Challenge
	d = dialled.Dialled("raft", func(m Message) (reply Message, err error) {
		if accepted == nil {
			return Message{}, nil
		}
		wire = append(wire, m)
		if c == nil {
			c, reply, a = accepted.Challenge(purpose, m)
		} else {
			reply, a = c.Check(m)
		}
		wire = append(wire, reply)
		return reply, a
	})
	return wire, d, a
}

// Proves who gets in with which keys, that no secret is sent, and that neither side believes one that has none.
func TestMeet(t *testing.T) {
	x, y := Key{"x", "correct horse"}, Key{"y", "battery staple"}
	forged, next := Key{"x", "guess"}, Key{"x", "battery staple"}
	for name, tc := range map[string]struct {
		dialled, accepted *Ring
		d, a              error
	}{
		"the same key":                   {dialled: &Ring{Keys: []Key{x}}, accepted: &Ring{Keys: []Key{x}}},
		"a change under way, new to old": {dialled: &Ring{Keys: []Key{y, x}}, accepted: &Ring{Keys: []Key{x}}},
		"a change under way, old to new": {dialled: &Ring{Keys: []Key{x}}, accepted: &Ring{Keys: []Key{y, x}}},
		"a new secret of the same name":  {dialled: &Ring{Keys: []Key{x, next}}, accepted: &Ring{Keys: []Key{next, x}}},
		"another key":                    {dialled: &Ring{Keys: []Key{y}}, accepted: &Ring{Keys: []Key{x}}, d: ErrUnknown, a: ErrUnknown},
		"another secret":                 {dialled: &Ring{Keys: []Key{forged}}, accepted: &Ring{Keys: []Key{x}}, d: ErrForged, a: ErrForged},
		"none where one is asked for":    {dialled: &Ring{Keys: []Key{x}}, d: ErrNone},
		"none where none is needed yet":  {dialled: &Ring{Keys: []Key{x}, Open: true}},
	} {
		wire, d, a := meet(tc.dialled, tc.accepted, "raft")
		require.ErrorIs(t, d, tc.d, name)
		require.ErrorIs(t, a, tc.a, name)
		text, err := json.Marshal(wire)
		require.NoError(t, err)
		require.NotContains(t, string(text), x.Secret)
	}
	_, d, a := meet(&Ring{Keys: []Key{x}}, &Ring{Keys: []Key{x}}, "another purpose")
	require.ErrorIs(t, d, ErrForged)
	require.ErrorIs(t, a, ErrForged)
}

// Proves that what was heard on one connection is worth nothing on the next, and that a proof cannot be sent back to its maker.
func TestReplay(t *testing.T) {
	ring := &Ring{Keys: []Key{{"x", "secret"}}}
	heard, _, _ := meet(ring, ring, "raft")
	require.Len(t, heard, 4)
	c, offer, err := ring.Challenge("raft", heard[0])
	require.NoError(t, err)
	require.NotEqual(t, heard[1].Nonce, offer.Nonce)
	_, err = c.Check(heard[2])
	require.ErrorIs(t, err, ErrForged)

	i := 0
	require.ErrorIs(t, ring.Dialled("raft", func(Message) (Message, error) { i += 2; return heard[i-1], nil }), ErrForged)
	var offered Message
	require.ErrorIs(t, ring.Dialled("raft", func(m Message) (Message, error) {
		if len(offered.Nonce) > 0 {
			return m, nil // its own
		}
		offered = Message{Keys: m.Keys, Nonce: nonce()}
		return offered, nil
	}), ErrForged)
}

// Proves what is read as a key, and that a wrong one is not shown.
func TestParse(t *testing.T) {
	k, err := Parse(`{"accessKey":"nodes","secretKey":"s3cret"}`)
	require.NoError(t, err)
	require.Equal(t, Key{"nodes", "s3cret"}, k)
	for _, text := range []string{"", "s3cret", `{"accessKey":"s3cret"}`, `{"secretKey":"s3cret"}`, `{"accessKey":"a","secretKey":"s3cret"} more`, `{"accessKey":"a","secretKey":"s3cret"`} {
		_, err := Parse(text)
		require.ErrorContains(t, err, "secretKey", text)
		require.NotContains(t, err.Error(), "s3cret")
	}
}
