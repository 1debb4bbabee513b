package transport

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Transport is the network as one instance of raft sees it.
type Transport struct {
	net       *Network
	requests  chan raft.RPC
	heartbeat atomic.Pointer[func(raft.RPC)]
	// follows runs beat if raft is a follower in that term. The term does not change until beat returns.
	follows atomic.Pointer[func(term uint64, beat func()) bool]
	// raft is nil until the instance has started.
	raft    atomic.Pointer[raft.Raft]
	done    chan struct{}
	closing sync.Once
}

// Attach makes the network serve a new instance of raft.
func (n *Network) Attach() *Transport {
	t := &Transport{
		net:      n,
		requests: make(chan raft.RPC, 16),
		done:     make(chan struct{}),
	}
	n.sink.Store(t)
	return t
}

// Started connects the transport to its instance. follows runs beat if that is a follower in the term, which must not
// change until beat returns.
func (t *Transport) Started(r *raft.Raft, follows func(term uint64, beat func()) bool) {
	t.raft.Store(r)
	t.follows.Store(&follows)
}

// Close detaches this instance; what waits for an answer fails. [raft.WithClose].
func (t *Transport) Close() error {
	t.closing.Do(func() {
		close(t.done)
		t.net.sink.CompareAndSwap(t, nil)
		for _, p := range t.net.Known() {
			p.BreakData()
		}
	})
	return nil
}

// deliver hands a request to raft.
func (t *Transport) deliver(ctx context.Context, cmd any) (<-chan raft.RPCResponse, error) {
	ch := make(chan raft.RPCResponse, 1)
	select {
	case t.requests <- raft.RPC{Command: cmd, RespChan: ch}:
		return ch, nil
	case <-t.done:
		return nil, ErrNotReady
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// await waits for raft's answer.
func (t *Transport) await(ctx context.Context, ch <-chan raft.RPCResponse) (any, error) {
	select {
	case r := <-ch:
		return r.Response, r.Error
	case <-t.done:
		return nil, ErrNotReady
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// process is deliver and await.
func (t *Transport) process(ctx context.Context, cmd any) (any, error) {
	ch, err := t.deliver(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return t.await(ctx, ch)
}

// Consumer implements [raft.Transport].
func (t *Transport) Consumer() <-chan raft.RPC { return t.requests }

// LocalAddr implements [raft.Transport].
func (t *Transport) LocalAddr() raft.ServerAddress {
	return raft.ServerAddress(t.net.o.Addr)
}

// EncodePeer implements [raft.Transport].
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(addr)
}

// DecodePeer implements [raft.Transport].
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress {
	return raft.ServerAddress(b)
}

// SetHeartbeatHandler implements [raft.Transport].
func (t *Transport) SetHeartbeatHandler(cb func(rpc raft.RPC)) {
	t.heartbeat.Store(&cb)
}

// up returns an error once the transport is closed.
func (t *Transport) up() error {
	select {
	case <-t.done:
		return raft.ErrTransportShutdown
	default:
		return nil
	}
}

// askVote requests a peer's vote for this node.
func (t *Transport) askVote(
	id raft.ServerID,
	addr raft.ServerAddress,
	k Kind,
	q VoteRequest,
) (h raft.RPCHeader, reply VoteReply, err error) {
	if err := t.net.o.MayLead(q.LastTerm, q.LastIndex); err != nil {
		return h, reply, err
	}
	if k == kindPreVote && t.net.Abstains.Load() {
		return h, reply, errAbstains
	}
	h, err = t.ask(id, addr, k, q, &reply)
	if reply.Gap {
		t.net.o.GapSeen()
	}
	return h, reply, err
}

// ask sends a request of an election on the control lane, and returns the header of the answer.
func (t *Transport) ask(
	id raft.ServerID,
	addr raft.ServerAddress,
	k Kind,
	q, reply any,
) (raft.RPCHeader, error) {
	if err := t.up(); err != nil {
		return raft.RPCHeader{}, err
	}
	if t.net.silent() {
		return raft.RPCHeader{}, ErrMuted
	}
	p := t.net.Peer(id, addr)
	patience := time.Duration(max(t.net.Patience.Load(), t.net.VotePatience.Load()))
	return p.header(), p.AskWithin(max(controlTimeout, patience), k, q, reply)
}

// RequestVote implements [raft.Transport].
func (t *Transport) RequestVote(
	id raft.ServerID,
	addr raft.ServerAddress,
	q *raft.RequestVoteRequest,
	r *raft.RequestVoteResponse,
) error {
	vote := VoteRequest{
		Term:      q.Term,
		LastIndex: q.LastLogIndex,
		LastTerm:  q.LastLogTerm,
		Transfer:  q.LeadershipTransfer,
	}
	h, reply, err := t.askVote(id, addr, KindVote, vote)
	*r = raft.RequestVoteResponse{
		RPCHeader: h,
		Term:      reply.Term,
		Granted:   reply.Granted,
	}
	return err
}

// RequestPreVote implements [raft.WithPreVote].
func (t *Transport) RequestPreVote(
	id raft.ServerID,
	addr raft.ServerAddress,
	q *raft.RequestPreVoteRequest,
	r *raft.RequestPreVoteResponse,
) error {
	vote := VoteRequest{
		Term:      q.Term,
		LastIndex: q.LastLogIndex,
		LastTerm:  q.LastLogTerm,
	}
	h, reply, err := t.askVote(id, addr, kindPreVote, vote)
	*r = raft.RequestPreVoteResponse{
		RPCHeader: h,
		Term:      reply.Term,
		Granted:   reply.Granted,
	}
	return err
}

// TimeoutNow implements [raft.Transport].
func (t *Transport) TimeoutNow(
	id raft.ServerID,
	addr raft.ServerAddress,
	_ *raft.TimeoutNowRequest,
	r *raft.TimeoutNowResponse,
) error {
	h, err := t.ask(id, addr, KindTimeoutNow, struct{}{}, &struct{}{})
	*r = raft.TimeoutNowResponse{RPCHeader: h}
	return err
}

// InstallSnapshot implements [raft.Transport].
func (t *Transport) InstallSnapshot(
	id raft.ServerID,
	addr raft.ServerAddress,
	q *raft.InstallSnapshotRequest,
	r *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	if err := t.up(); err != nil {
		return err
	}
	b, err := io.ReadAll(data)
	if err != nil {
		return err
	}

	p := t.net.Peer(id, addr)
	c, err := p.awaitPlain(t)
	if err != nil {
		return err
	}
	err = writeJSON(c, header{kind: KindSnapshot, id: 1}, SnapshotOffer{
		Term:               q.Term,
		Index:              q.LastLogIndex,
		IndexTerm:          q.LastLogTerm,
		Configuration:      q.Configuration,
		ConfigurationIndex: q.ConfigurationIndex,
		Data:               b,
	})

	var reply SnapshotReply
	err = p.finish(c, err, func(b []byte) error { return json.Unmarshal(b, &reply) })
	if err := cmp.Or(err, t.up()); err != nil {
		return err
	}
	*r = raft.InstallSnapshotResponse{
		RPCHeader: p.header(),
		Term:      reply.Term,
		Success:   reply.Success,
	}
	return nil
}

// Campaign makes the library start an election now: it receives the request by which a leader hands over.
func (t *Transport) Campaign(ctx context.Context) error {
	head := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	_, err := t.process(ctx, &raft.TimeoutNowRequest{RPCHeader: head})
	return err
}
