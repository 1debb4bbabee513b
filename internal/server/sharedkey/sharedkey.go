// Package sharedkey lets two processes prove to each other that they have the same secret, without sending it. A
// recorded proof cannot be replayed: both draw a number for each connection, and the proofs cover them.
//
// The side that has dialled sends first:
//
//	dialled   → names of its keys
//	accepted  → the key that it has too, and a number
//	dialled   → a number, and its proof
//	accepted  → its proof
package sharedkey

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Key is a secret and its name. The name is sent, the secret is not.
type Key struct {
	Name   string `json:"accessKey"`
	Secret string `json:"secretKey"`
}

// Ring holds the keys of a process. nil: it has none and requires none.
type Ring struct {
	Keys []Key // the preferred one first
	Open bool  // others need no key; for the time in which they get theirs
}

// Parse reads {"accessKey":"name","secretKey":"secret"}. The error does not show text.
func Parse(text string) (Key, error) {
	var k Key
	d := json.NewDecoder(strings.NewReader(text))
	err := d.Decode(&k)
	if err != nil || k.Name == "" || k.Secret == "" || d.More() {
		return Key{}, errors.New(`use {"accessKey":"NAME","secretKey":"SECRET"}`)
	}
	return k, nil
}

// Message is one of the four that are exchanged.
type Message struct {
	Keys  []string `json:"keys,omitempty"`
	Nonce []byte   `json:"nonce,omitempty"`
	Proof []byte   `json:"proof,omitempty"`
}

const nonceBytes = 32

// Reasons for refusing a peer.
var (
	ErrNone    = errors.New("it does not prove that it belongs here")
	ErrUnknown = errors.New("it has no accessKey that is known here")
	ErrForged  = errors.New("its proof is wrong, so it has another secretKey")
)

// Fix is the advice for each of these errors, if the peer is no stranger.
const Fix = "give all nodes the same innerClientAuthenticationCredentials"

func nonce() []byte {
	b := make([]byte, nonceBytes)
	_, _ = rand.Read(b) // never fails
	return b
}

// Requires reports whether a peer without a key is refused.
func (r *Ring) Requires() bool { return r != nil && !r.Open }

// Secrets returns the secrets of the keys with a name: two while the secret of a name changes.
func (r *Ring) Secrets(name string) (all []string) {
	if r == nil {
		return nil
	}
	for _, k := range r.Keys {
		if k.Name == name {
			all = append(all, k.Secret)
		}
	}
	return all
}

// Ask is the first message.
func (r *Ring) Ask() Message {
	var m Message
	for _, k := range r.Keys {
		m.Keys = append(m.Keys, k.Name)
	}
	return m
}

// Dialled runs the exchange on the side that has dialled; both sides prove themselves. purpose is the same on both
// sides. talk sends a message and returns the answer, a zero one if the other side requires no key.
func (r *Ring) Dialled(purpose string, talk func(Message) (Message, error)) error {
	offer, err := talk(r.Ask())
	if err != nil {
		return err
	}
	if len(offer.Keys) == 0 {
		if r.Open {
			return nil
		}
		return ErrNone
	}

	i := slices.IndexFunc(r.Keys, func(k Key) bool { return k.Name == offer.Keys[0] })
	if i < 0 || len(offer.Nonce) != nonceBytes {
		return ErrUnknown
	}

	c := Challenge{purpose: purpose, nonce: offer.Nonce}
	secret := r.Keys[i].Secret
	own := nonce()
	reply, err := talk(Message{Nonce: own, Proof: c.proof(secret, "dialled", own)})
	if err != nil {
		return err
	}
	if !hmac.Equal(reply.Proof, c.proof(secret, "accepted", own)) {
		return ErrForged
	}
	return nil
}

// Challenge is the state of the accepting side while it waits for a proof.
type Challenge struct {
	secrets []string // of the key; the other side has one of them
	purpose string
	nonce   []byte
}

// Challenge answers the first message.
func (r *Ring) Challenge(purpose string, ask Message) (*Challenge, Message, error) {
	for _, k := range r.Keys {
		if slices.Contains(ask.Keys, k.Name) {
			c := &Challenge{secrets: r.Secrets(k.Name), purpose: purpose, nonce: nonce()}
			return c, Message{Keys: []string{k.Name}, Nonce: c.nonce}, nil
		}
	}
	return nil, Message{}, ErrUnknown
}

// Check answers the third message, or returns its error.
func (c *Challenge) Check(m Message) (Message, error) {
	for _, secret := range c.secrets {
		if len(m.Nonce) == nonceBytes && hmac.Equal(m.Proof, c.proof(secret, "dialled", m.Nonce)) {
			return Message{Proof: c.proof(secret, "accepted", m.Nonce)}, nil
		}
	}
	return Message{}, ErrForged
}

// proof computes one side's proof with one of the secrets. It covers the side, so that it cannot be sent back to its
// maker.
func (c *Challenge) proof(secret, side string, other []byte) []byte {
	mac := hmac.New(sha256.New, []byte(secret))
	// Writing to a hash never fails.
	_, _ = fmt.Fprintf(mac, "rmq node 1\x00%s\x00%s\x00%x\x00%x", c.purpose, side, c.nonce, other)
	return mac.Sum(nil)
}
