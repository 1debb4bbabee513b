package transport

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/base/run"
	"rmq/internal/base/version"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/server/reach"
	"rmq/internal/server/sharedkey"
)

// Lineage describes a log in the first messages of a connection. Two origins decide whether the logs belong together.
// The other fields serve where one is missing: in a directory of an older release, or after the loss of files.
type Lineage struct {
	Origin
	First    uint64 `json:"first,omitempty"`    // the oldest entry of the log
	Mark     Mark   `json:"mark,omitzero"`      // a recent committed entry; zero: none, or the store is not open yet
	Searched uint64 `json:"searched,omitempty"` // from this entry on a committed origin would be known; 0: from none
	Led      bool   `json:"led,omitempty"`      // the node has a leader
	Matched  bool   `json:"matched,omitempty"`  // in a response: this log has the mark of the request
}

// Mark identifies a committed entry.
type Mark struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	End   int64  `json:"end"`
	Sum   uint64 `json:"sum,omitempty"` // [storage.LogStore.Hash] of the entry; 0: it is the last before the log
}

// Origin identifies the history of a raft group. Names, indexes and terms do not: a group that begins anew repeats them.
//
// It is a document in the log, so raft agrees on it, snapshots keep it, and older releases pass it on. It counts only
// once it is committed. The file rmq/raft/origin is a copy, for the time in which the store opens.
type Origin struct {
	ID    string `json:"origin,omitempty"` // random; "": not known
	Index uint64 `json:"since,omitempty"`  // of its entry; 0: not known
}

// Encode returns the document of o.
func (o Origin) Encode() []byte {
	doc, _ := json.Marshal(o) // it has only a text and a number
	return doc
}

// Screen is the part of a node that keeps strangers off its network.
type Screen interface {
	// Lineage describes this log. Without read it touches no file.
	Lineage(read bool) *Lineage
	// ScreenCaller completes the response to h, and may turn it into a rejection.
	ScreenCaller(c net.Conn, h *Hello, reply *HelloReply)
	// ScreenCallee returns an error for a response that must end the connection.
	ScreenCallee(c net.Conn, h *Hello, reply *HelloReply) error
	// Unwatch is called for a connection that has ended.
	Unwatch(c net.Conn)
}

// Hello opens a connection. Group, constants and the addressee must agree.
type Hello struct {
	Lane         lane   `json:"lane"`
	Group        string `json:"group"`
	From         string `json:"from"` // server id, "" before this node has one
	Name         string `json:"name"` // the id without its incarnation
	Addr         string `json:"addr"`
	To           string `json:"to"` // server id, or a bare name while it is not known
	Client       string `json:"client"`
	SegmentBytes int64  `json:"segmentBytes"`
	Format       int    `json:"format"`

	Lineage *Lineage `json:"lineage,omitempty"` // nil: a release before 1.0

	Key *sharedkey.Message `json:"key,omitempty"` // the first; nil: this node has no keys
}

// HelloReply accepts or refuses.
type HelloReply struct {
	ID      string `json:"id"`
	Client  string `json:"client"`
	Refused string `json:"refused,omitempty"`
	Early   bool   `json:"early,omitempty"` // it will pass: the node that was called has no identity yet
	// Tables and Bytes are always set: a node of 1.0 would take their absence for an older release.
	Tables bool `json:"tables,omitempty"`
	Bytes  bool `json:"bytes,omitempty"`
	// Batches is set by a node that reads inner batches, as all do from 1.1 on.
	Batches bool `json:"batches,omitempty"`

	Lineage  *Lineage `json:"lineage,omitempty"`  // nil: likewise, or the hello is rejected
	Stranger bool     `json:"stranger,omitempty"` // the reason of Refused is that the logs have different origins

	Key *sharedkey.Message `json:"key,omitempty"` // nil: no key is asked for
}

// hello returns the first frame of a connection that this node opens.
func (n *Network) hello(to raft.ServerID, l lane) Hello {
	return Hello{
		Lane:         l,
		Group:        n.o.Group,
		From:         n.Self(),
		Name:         n.o.Name,
		Addr:         n.o.Addr,
		To:           string(to),
		Client:       n.o.Client,
		SegmentBytes: n.o.SegmentBytes,
		Format:       n.o.Format,
	}
}

// refusal returns the reason to refuse a connection with the hello h, "" if there is none. early is set if the reason
// will pass: this node has no identity yet, and the other one calls it by one.
func (n *Network) refusal(h *Hello) (why string, early bool) {
	self := n.Self()
	who := fmt.Sprintf("node %s (%s)", h.Name, h.Addr)
	switch {
	case h.Group != n.o.Group:
		return fmt.Sprintf("%s is of raft group %q, this is %s of raft group %q: check dLegerGroup and dLegerPeers of both",
			who, h.Group, n.o.Name, n.o.Group), false
	case h.SegmentBytes != n.o.SegmentBytes:
		return fmt.Sprintf("%s has mappedFileSizeCommitLog %d, %s has %d: it must be the same on all nodes of a raft group",
			who, h.SegmentBytes, n.o.Name, n.o.SegmentBytes), false
	case h.Format != n.o.Format:
		return fmt.Sprintf("%s writes log format %d, %s writes %d: run the same release on all nodes of a raft group",
			who, h.Format, n.o.Name, n.o.Format), false
	case h.Name == n.o.Name:
		return fmt.Sprintf("%s has the id of the node that it calls, %s at %s: give each its own dLegerSelfId",
			who, n.o.Name, n.o.Addr), false
	case self == "" && h.To != n.o.Name && serverid.Name(h.To) == n.o.Name:
		return fmt.Sprintf("%s calls %s, and %s at %s has no identity yet: "+
			"it starts for the first time, or without its directory, and takes part once it has one",
			who, h.To, n.o.Name, n.o.Addr), true
	case serverid.Name(h.To) == n.o.Name && h.To != n.o.Name && serverid.Incarnation(h.To) < serverid.Incarnation(self):
		run.Wake(n.Misnamed)
		return fmt.Sprintf("%s calls %s, and %s at %s is %s now, since it was started without its directory",
			who, h.To, n.o.Name, n.o.Addr, self), true
	case h.To != "" && h.To != n.o.Name && h.To != self:
		if serverid.Name(h.To) == n.o.Name {
			run.Wake(n.Misnamed)
		}
		return fmt.Sprintf("%s calls %s, but at %s is %s", who, h.To, n.o.Addr, cmp.Or(self, n.o.Name)), false
	}
	return "", false
}

// RefusedError is a hello that was refused.
type RefusedError struct {
	Why string
	// early is set if the refusal will pass: the called node has no identity yet, or a new one that the caller is about
	// to receive.
	early bool
	// Stranger is set if the logs have different origins.
	Stranger bool
}

func (e *RefusedError) Error() string {
	return "rejected: " + e.Why
}

// handshakeTimeout grows with that of a call. TCP, TLS and the hello each take a round trip or more.
func (n *Network) handshakeTimeout() time.Duration {
	return max(helloTimeout, 2*time.Duration(n.Patience.Load()))
}

// dialAt opens a connection to one address.
func (n *Network) dialAt(ctx context.Context, addr string, h Hello) (net.Conn, HelloReply, error) {
	ctx, cancel := context.WithTimeout(ctx, n.handshakeTimeout())
	defer cancel()
	c, err := n.o.Dial(ctx, h.To, addr)
	if err != nil {
		return nil, HelloReply{}, err
	}
	if !n.track(c) {
		return nil, HelloReply{}, net.ErrClosed
	}

	// When ctx ends, a deadline in the past interrupts the greeting. A connection that may have got it is dropped.
	stop := context.AfterFunc(ctx, func() {
		_ = c.SetDeadline(time.Unix(1, 0))
	})
	defer stop()
	if n.o.Screen != nil {
		h.Lineage = n.o.Screen.Lineage(h.Lane.MayRead())
	}
	reply, err := n.greet(c, h)
	if err == nil && !stop() {
		err = ctx.Err()
	}
	if n.o.Screen != nil && (err == nil || reply.Stranger) {
		err = n.o.Screen.ScreenCallee(c, &h, &reply)
	}
	if err == nil && !reply.Batches && h.Lane == laneData && n.o.HasBatches() {
		err = &RefusedError{Why: version.NoBatches(h.To)}
		if n.oldPeers.Due(h.To) {
			n.o.Logger.Error("raft peer gets no entries", "why", version.NoBatches(h.To))
		}
	}
	if err != nil {
		n.Drop(c)
		return nil, reply, err
	}
	return c, reply, nil
}

// keyPurpose keeps a proof from being used on another kind of connection.
const keyPurpose = "raft"

// greet sends the hello. If this node has keys, both sides then prove that they have the same ones.
func (n *Network) greet(c net.Conn, h Hello) (reply HelloReply, err error) {
	if _, err := io.WriteString(c, greeting); err != nil {
		return reply, err
	}
	if n.o.Keys == nil {
		return askHello(c, kindHello, h)
	}

	// The first message of the proof travels inside the hello.
	exchange := func(m sharedkey.Message) (answer sharedkey.Message, err error) {
		if h.Key == nil {
			h.Key = &m
			reply, err = askHello(c, kindHello, h)
		} else {
			reply, err = askHello(c, kindKey, m)
		}
		if reply.Key != nil {
			answer = *reply.Key
		}
		return answer, err
	}
	err = n.o.Keys.Dialled(keyPurpose, exchange)

	disbelieved := errors.Is(err, sharedkey.ErrNone) ||
		errors.Is(err, sharedkey.ErrUnknown) ||
		errors.Is(err, sharedkey.ErrForged)
	if disbelieved {
		why := fmt.Sprintf("%s at %s is not believed: %v: %s", h.To, c.RemoteAddr(), err, sharedkey.Fix)
		return HelloReply{}, &RefusedError{Why: why}
	}
	return reply, err
}

// askHello sends one of the first messages of a connection, and reads the answer.
func askHello(c net.Conn, k Kind, v any) (reply HelloReply, err error) {
	if err := writeJSON(c, header{kind: k}, v); err != nil {
		return reply, err
	}

	_, body, err := readMessage(c)
	if errors.Is(err, io.EOF) {
		return reply, fmt.Errorf("it hangs up without a word, %w: "+
			"check that dLegerPeers gives the port of its log, and no other one", err)
	}
	if err != nil {
		return reply, err
	}
	if err := json.Unmarshal(body, &reply); err != nil {
		return reply, err
	}
	if reply.Refused != "" {
		return reply, &RefusedError{Why: reply.Refused, early: reply.Early}
	}
	return reply, nil
}

// welcome reads the hello and answers it.
func (n *Network) welcome(c net.Conn, r *bufio.Reader) (Hello, error) {
	var h Hello
	var magic [len(greeting)]byte
	if _, err := io.ReadFull(r, magic[:]); err != nil {
		return h, err
	}
	if string(magic[:]) != greeting {
		return h, fmt.Errorf("%w: it does not begin as a node of a raft group does; "+
			"is this port in dLegerPeers of something else?", ErrWire)
	}
	if err := readFirst(r, kindHello, &h); err != nil {
		return h, err
	}

	// The other node gets the reason too, and logs it. A peer without the key gets no other information.
	key, err := n.challenge(c, r, &h)
	if err == nil && key == nil {
		if why := n.admit(c, h.Name); why != nil {
			return h, errors.Join(&RefusedError{Why: why.Error()},
				writeJSON(c, header{kind: kindHello, flags: flagResponse}, HelloReply{Refused: why.Error()}))
		}
	}
	if err == nil && h.Lane != LaneRepair {
		if err := n.awaitOpen(); err != nil {
			return h, err
		}
	}
	reply := HelloReply{Key: key}
	if err != nil {
		reply.Refused = fmt.Sprintf("node %s (%s): %v: %s", h.Name, h.Addr, err, sharedkey.Fix)
	} else {
		reply.ID = n.Self()
		reply.Client = n.o.Client
		reply.Tables = true
		reply.Bytes = true
		reply.Batches = true
		reply.Refused, reply.Early = n.refusal(&h)
		// A stranger may also have other incarnations in its membership, and its origin is the better explanation.
		addressed := h.Group == n.o.Group && h.Name != n.o.Name && serverid.Name(h.To) == n.o.Name
		if n.o.Screen != nil && (addressed || reply.Refused == "") {
			n.o.Screen.ScreenCaller(c, &h, &reply)
		}
		if !reply.Stranger && (addressed || reply.Refused == "") {
			if why, early := n.misplaced(&h); why != "" {
				reply.Refused = why
				reply.Early = early
			}
		}
	}

	head := header{kind: kindHello, flags: flagResponse}
	if err := writeJSON(c, head, reply); err != nil {
		return h, err
	}
	if reply.Refused != "" {
		return h, &RefusedError{Why: reply.Refused, early: reply.Early}
	}
	return h, c.SetDeadline(time.Time{})
}

// admit judges the address of a peer that has proven no key. A member that was added at run time is in no configuration.
func (n *Network) admit(c net.Conn, name string) error {
	if n.o.Admit == nil {
		return nil
	}
	from := reach.HostOf(c.RemoteAddr())
	err := n.o.Admit(from)
	if err != nil && n.o.Listed != nil {
		listed, _ := n.o.Listed(name)
		if member := (reach.Policy{NoPrivate: true, Hosts: []string{listed}}); member.Admits(from) {
			return nil
		}
	}
	return err
}

// readFirst reads one of the first messages of a connection, which is to be of kind k.
func readFirst(r io.Reader, k Kind, v any) error {
	var scratch [headerBytes]byte
	rh, err := readHeader(r, &scratch)
	if err == nil && rh.kind != k {
		err = fmt.Errorf("%w: kind %d where %d is expected", ErrWire, rh.kind, k)
	}
	if err != nil {
		return err
	}
	body := make([]byte, rh.length) // only now: other kinds may be much longer
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	return json.Unmarshal(body, v)
}

// challenge makes the node that sent h prove that it has the keys, if this one has keys, and returns the proof of this
// one.
func (n *Network) challenge(
	c net.Conn,
	r io.Reader,
	h *Hello,
) (*sharedkey.Message, error) {
	keys := n.o.Keys
	switch {
	case keys == nil, h.Key == nil && keys.Open:
		return nil, nil
	case h.Key == nil:
		return nil, sharedkey.ErrNone
	}

	ch, m, err := keys.Challenge(keyPurpose, *h.Key)
	if err != nil {
		return nil, err
	}
	head := header{kind: kindHello, flags: flagResponse}
	if err := writeJSON(c, head, HelloReply{Key: &m}); err != nil {
		return nil, err
	}

	var answer sharedkey.Message
	if err := readFirst(r, kindKey, &answer); err != nil {
		return nil, err
	}
	m, err = ch.Check(answer)
	return &m, err
}

// AskAlone sends a request on a control connection that has no other user yet. An error of the peer leaves reply unchanged.
func AskAlone(c net.Conn, k Kind, query, reply any) error {
	if err := c.SetDeadline(time.Now().Add(deadAfter)); err != nil {
		return err
	}
	if err := writeJSON(c, header{kind: k}, query); err != nil {
		return err
	}
	h, body, err := readMessage(c)
	if err == nil && h.flags&flagError == 0 {
		err = json.Unmarshal(body, reply)
	}
	return cmp.Or(err, c.SetDeadline(time.Time{}))
}
