package raftlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/run"
	"rmq/internal/sharedkey"
	"rmq/replication"
	"rmq/replication/raftlog/internal/gate"
	"rmq/replication/raftlog/internal/serverid"
)

// frames is the part of the log that the transport uses.
type frames interface {
	// Frame returns the bytes of a frame, which may be borrowed; an error if that entry is not there any more.
	Frame(index, term uint64) (*engine.RawResult, error)
	DurableIndex() uint64
	WaitDurable(ctx context.Context, index uint64) error
	// Positions returns the written and the durable end of the log.
	Positions() (written, durable int64)
}

const (
	controlTimeout = 500 * time.Millisecond // of a call on the control lane, at least
	deadAfter      = 2 * time.Second        // of silence while calls wait
	helloTimeout   = time.Second
	dataTimeout    = 60 * time.Second // responses wait until the follower's disk has the entries
	// A killed process closes its listener last, so a dial is reset at first, and refused only later.
	minRedial = time.Millisecond
	maxRedial = 250 * time.Millisecond
)

var (
	errNotReady = errors.New("raft does not run here at present")
	errMuted    = errors.New("this node no longer speaks as a leader")
	errAbstains = errors.New("this node leaves the election to the others")
)

// netOptions make a network.
type netOptions struct {
	Group        string
	Name         string // of this node, without incarnation
	Addr         string // where peers reach it
	Client       string // where clients reach it
	SegmentBytes int64
	Format       int
	Keys         *sharedkey.Ring
	Log          frames
	Listener     net.Listener
	Secure       func(ctx context.Context, conn net.Conn) (net.Conn, error) // see [Options.Secure]
	Dial         func(ctx context.Context, id, addr string) (net.Conn, error)
	Logger       *slog.Logger
	// ReadLog answers a [bytesQuery]. Neither Log nor any function below is called before Opened is closed.
	ReadLog func(bytesQuery) ([]byte, error)
	// Opened is closed when the stores of the node are open; nil: they are.
	Opened <-chan struct{}
	// Handle answers the rare requests that are not raft's; its result travels as JSON.
	Handle func(ctx context.Context, from hello, k kind, body []byte) (any, error)
	// Settle returns when this node's term is on disk. The node answers nothing before that.
	Settle func() error
	// MayLead returns why this node does not help a log that ends at an entry to lead, or nil.
	MayLead func(term, index uint64) error
	// Lost is called when the process of a peer has gone: its connection ended and a new one was refused.
	Lost func(id raft.ServerID)
	// Met is called when a peer has sent its address for clients.
	Met func()
	// Screen checks the log of each peer, also before Opened is closed; nil: any will do.
	Screen screen

	gates *gate.Set
	hops  *replication.HopTimers
}

// network is this node's end of the connections between the nodes: one listener, and for each peer a
// control connection that is always kept and data connections as the leader needs them. It outlives
// instances of raft, which come and go as [transport]s.
//
// Its goroutines: accept, one for each connection that others opened (and one that answers on its data
// lane), and for each peer one that keeps the control connection.
type network struct {
	o      netOptions
	group  *run.Group
	id     atomic.Pointer[string] // this node's id with its incarnation; "" while it has none
	guests replication.Guests
	gaps   gaps
	sink   atomic.Pointer[transport] // of the running instance of raft; nil if none runs
	muted  atomic.Bool               // for good, see fatal
	hangs  atomic.Bool               // while the disk does, see hang
	yields atomic.Bool               // until the library has stepped down, see giveWay
	// abstains is set while this node requests no pre-votes, see referee. A hand-over needs none.
	abstains atomic.Bool
	// patience is the timeout of a call on the control lane where links are slow; 0: no more than elsewhere.
	patience atomic.Int64
	// votePatience is the same for the calls of an election where disks are slow.
	votePatience atomic.Int64
	received     atomic.Int64 // see [vitals.Received]
	// misnamed is woken when a peer has called another incarnation of this node.
	misnamed chan struct{}

	mu    sync.Mutex
	peers map[raft.ServerID]*peer
	kept  map[raft.ServerID]bool // the other members, as far as is committed; nil while that is not known
	open  map[net.Conn]struct{}
	told  run.Seldom // why connections were refused
}

func newNetwork(o netOptions) *network {
	if o.Settle == nil {
		o.Settle = func() error { return nil }
	}
	n := &network{
		o:        o,
		group:    run.New(context.Background(), "raftlog/net"),
		peers:    map[raft.ServerID]*peer{},
		open:     map[net.Conn]struct{}{},
		misnamed: make(chan struct{}, 1),
	}
	none := ""
	n.id.Store(&none)
	return n
}

// start begins to accept connections.
func (n *network) start() {
	n.group.Go("accept", n.accept)
}

// isOpen reports whether the stores of the node are open.
func (n *network) isOpen() bool {
	select {
	case <-n.o.Opened:
		return true
	default:
		return n.o.Opened == nil
	}
}

// awaitOpen waits for the stores for as long as the other side waits for the response to its hello. It then sees a node
// that does not answer yet, and dials again. To accept its appends and fail them would make the library back off.
func (n *network) awaitOpen() error {
	if n.isOpen() {
		return nil
	}
	select {
	case <-n.o.Opened:
		return nil
	case <-n.group.Context().Done():
	case <-time.After(helloTimeout):
	}
	return net.ErrClosed
}

// setID changes the identity of this node. It ends the connections that this node has opened, because their greeting
// has the old identity, and votes of an identity that is no longer a member are refused.
func (n *network) setID(id string) {
	n.id.Store(&id) // first: a peer that is made from here on greets with it
	n.mu.Lock()
	defer n.mu.Unlock()
	for other, p := range n.peers {
		p.cancel()
		delete(n.peers, other)
	}
}

func (n *network) self() string {
	return *n.id.Load()
}

// named returns the peer with a name, whatever its incarnation.
func (n *network) named(name, addr string) *peer {
	n.mu.Lock()
	for id, p := range n.peers {
		if serverid.Name(string(id)) == name && p.addr == addr {
			n.mu.Unlock()
			return p
		}
	}
	n.mu.Unlock()
	return n.peer(raft.ServerID(name), raft.ServerAddress(addr))
}

// clientOf returns the address of a peer for clients, "" before its first greeting.
func (n *network) clientOf(id raft.ServerID) string {
	n.mu.Lock()
	p := n.peers[id]
	n.mu.Unlock()
	if p == nil {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.client
}

// close ends all connections and waits for the goroutines.
func (n *network) close() error {
	n.group.Cancel()
	var err error
	if n.o.Listener != nil {
		err = n.o.Listener.Close()
	}
	n.mu.Lock()
	for c := range n.open {
		_ = c.Close() // this ends its goroutine
	}
	n.mu.Unlock()
	return errors.Join(err, n.group.Wait())
}

// track remembers a connection so that close reaches it; false when it is too late.
func (n *network) track(c net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.group.Context().Err() != nil {
		_ = c.Close() // it was never used
		return false
	}
	n.open[c] = struct{}{}
	return true
}

// drop closes a tracked connection and forgets it.
func (n *network) drop(c net.Conn) {
	_ = c.Close() // it may be closed already
	n.mu.Lock()
	delete(n.open, c)
	n.mu.Unlock()
	if n.o.Screen != nil {
		n.o.Screen.unwatch(c)
	}
}

// retain forgets peers that are not in keep.
func (n *network) retain(keep map[raft.ServerID]bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.kept = keep
	for id, p := range n.peers {
		if !keep[id] {
			p.cancel()
			delete(n.peers, id)
		}
	}
}

// expel forgets a peer that is known not to be a member, and reports whether it did.
func (n *network) expel(p *peer) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kept == nil || n.kept[p.id] {
		return false
	}
	p.cancel()
	if n.peers[p.id] == p {
		delete(n.peers, p.id)
	}
	return true
}

// known lists the peers.
func (n *network) known() []*peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Values(n.peers))
}

// hello returns the first frame of a connection that this node opens.
func (n *network) hello(to raft.ServerID, l lane) hello {
	return hello{
		Lane:         l,
		Group:        n.o.Group,
		From:         *n.id.Load(),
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
func (n *network) refusal(h *hello) (why string, early bool) {
	self := *n.id.Load()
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
		run.Wake(n.misnamed)
		return fmt.Sprintf("%s calls %s, and %s at %s is %s now, since it was started without its directory",
			who, h.To, n.o.Name, n.o.Addr, self), true
	case h.To != "" && h.To != n.o.Name && h.To != self:
		if serverid.Name(h.To) == n.o.Name {
			run.Wake(n.misnamed)
		}
		return fmt.Sprintf("%s calls %s, but at %s is %s", who, h.To, n.o.Addr, orName(self, n.o.Name)), false
	}
	return "", false
}

func orName(id, name string) string {
	if id == "" {
		return name
	}
	return id
}

// refusedError is a hello that was refused.
type refusedError struct {
	why string
	// early is set if the refusal will pass: the called node has no identity yet, or a new one that the caller is about
	// to receive.
	early bool
	// stranger is set if the logs have different origins.
	stranger bool
}

func (e *refusedError) Error() string {
	return "rejected: " + e.why
}

// dial opens a connection to a peer.
func (n *network) dial(
	ctx context.Context,
	id raft.ServerID,
	addr string,
	l lane,
) (net.Conn, helloReply, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	c, err := n.o.Dial(ctx, string(id), addr)
	if err != nil {
		return nil, helloReply{}, err
	}
	if !n.track(c) {
		return nil, helloReply{}, net.ErrClosed
	}

	// When ctx ends, a deadline in the past interrupts the greeting. A connection that may have got it is dropped.
	stop := context.AfterFunc(ctx, func() {
		_ = c.SetDeadline(time.Unix(1, 0))
	})
	defer stop()
	h := n.hello(id, l)
	if n.o.Screen != nil {
		h.Lineage = n.o.Screen.lineage(l.mayRead())
	}
	reply, err := n.greet(c, h)
	if err == nil && !stop() {
		err = ctx.Err()
	}
	if n.o.Screen != nil && (err == nil || reply.Stranger) {
		err = n.o.Screen.screenCallee(c, &h, &reply)
	}
	if err != nil {
		n.drop(c)
		return nil, helloReply{}, err
	}
	return c, reply, nil
}

// keyPurpose keeps a proof from being used on another kind of connection.
const keyPurpose = "raft"

// greet sends the hello. If this node has keys, both sides then prove that they have the same ones.
func (n *network) greet(c net.Conn, h hello) (reply helloReply, err error) {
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
		err = &refusedError{why: why}
	}
	return reply, err
}

// askHello sends one of the first messages of a connection, and reads the answer.
func askHello(c net.Conn, k kind, v any) (reply helloReply, err error) {
	if err := writeJSON(c, header{kind: k}, v); err != nil {
		return reply, err
	}

	var scratch [headerBytes]byte
	rh, err := readHeader(c, &scratch)
	if errors.Is(err, io.EOF) {
		return reply, fmt.Errorf("it hangs up without a word, %w: "+
			"check that dLegerPeers gives the port of its log, and no other one", err)
	}
	if err != nil {
		return reply, err
	}
	if err := readJSON(c, rh, &reply); err != nil {
		return reply, err
	}
	if reply.Refused != "" {
		return reply, &refusedError{why: reply.Refused, early: reply.Early}
	}
	return reply, nil
}

func readJSON(r io.Reader, h header, v any) error {
	b := make([]byte, h.length)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// peer is another node as seen from here.
type peer struct {
	net    *network
	id     raft.ServerID
	addr   string
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	control *call         // nil while there is none
	up      chan struct{} // closed when control is there
	data    []net.Conn    // in use, to be broken with the control connection
	trouble string        // the last one that was logged
	plain   *bufferedConn // idle connection for appends outside a pipeline
	client  string        // where clients reach it
	met     bool          // it has been connected since it was lost last
	old     bool          // it needs the tables of the broker as documents
	trips   trips
	vitals  vitals // from its last response to a ping

	measuring atomic.Bool
	disk      diskProbe

	heard    atomic.Int64 // when it last answered, in nanoseconds since 1970
	written  atomic.Int64 // end of its log, from its newest answer
	durable  atomic.Int64 // end of the synced part of its log, from the same
	bytesOut atomic.Int64
}

// transport is the network as one instance of raft sees it.
type transport struct {
	net       *network
	requests  chan raft.RPC
	heartbeat atomic.Pointer[func(raft.RPC)]
	// follows runs beat if raft is a follower in that term. The term does not change until beat returns.
	follows atomic.Pointer[func(term uint64, beat func()) bool]
	// raft is nil until the instance has started.
	raft    atomic.Pointer[raft.Raft]
	done    chan struct{}
	closing sync.Once
}

// attach makes the network serve a new instance of raft.
func (n *network) attach() *transport {
	t := &transport{
		net:      n,
		requests: make(chan raft.RPC, 16),
		done:     make(chan struct{}),
	}
	n.sink.Store(t)
	return t
}

// Close detaches this instance; what waits for an answer fails. [raft.WithClose].
func (t *transport) Close() error {
	t.closing.Do(func() {
		close(t.done)
		t.net.sink.CompareAndSwap(t, nil)
		for _, p := range t.net.known() {
			p.breakData()
		}
	})
	return nil
}

// deliver hands a request to raft.
func (t *transport) deliver(ctx context.Context, cmd any) (<-chan raft.RPCResponse, error) {
	ch := make(chan raft.RPCResponse, 1)
	select {
	case t.requests <- raft.RPC{Command: cmd, RespChan: ch}:
		return ch, nil
	case <-t.done:
		return nil, errNotReady
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// await waits for raft's answer.
func (t *transport) await(ctx context.Context, ch <-chan raft.RPCResponse) (any, error) {
	select {
	case r := <-ch:
		return r.Response, r.Error
	case <-t.done:
		return nil, errNotReady
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Consumer and the methods below implement [raft.Transport] and [raft.WithPreVote].
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

func (t *transport) LocalAddr() raft.ServerAddress {
	return raft.ServerAddress(t.net.o.Addr)
}

func (t *transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(addr)
}

func (t *transport) DecodePeer(b []byte) raft.ServerAddress {
	return raft.ServerAddress(b)
}

func (t *transport) SetHeartbeatHandler(cb func(rpc raft.RPC)) {
	t.heartbeat.Store(&cb)
}

// header fills in what is not sent.
func (p *peer) header() raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(p.id),
		Addr:            []byte(p.addr),
	}
}

// up returns an error once the transport is closed.
func (t *transport) up() error {
	select {
	case <-t.done:
		return raft.ErrTransportShutdown
	default:
		return nil
	}
}

// silent reports whether this node must neither lead nor become a candidate.
func (n *network) silent() bool {
	return n.muted.Load() || n.hangs.Load() || n.yields.Load()
}

// askVote requests a peer's vote for this node.
func (t *transport) askVote(
	id raft.ServerID,
	addr raft.ServerAddress,
	k kind,
	q voteRequest,
) (h raft.RPCHeader, reply voteReply, err error) {
	if err := t.net.o.MayLead(q.LastTerm, q.LastIndex); err != nil {
		return h, reply, err
	}
	if k == kindPreVote && t.net.abstains.Load() {
		return h, reply, errAbstains
	}
	h, err = t.ask(id, addr, k, q, &reply)
	if reply.Gap {
		t.net.gaps.pending.raise()
	}
	return h, reply, err
}

// ask sends a request of an election on the control lane, and returns the header of the answer.
func (t *transport) ask(
	id raft.ServerID,
	addr raft.ServerAddress,
	k kind,
	q, reply any,
) (raft.RPCHeader, error) {
	if err := t.up(); err != nil {
		return raft.RPCHeader{}, err
	}
	if t.net.silent() {
		return raft.RPCHeader{}, errMuted
	}
	p := t.net.peer(id, addr)
	patience := time.Duration(max(t.net.patience.Load(), t.net.votePatience.Load()))
	return p.header(), p.askWithin(max(controlTimeout, patience), k, q, reply)
}

func (t *transport) RequestVote(
	id raft.ServerID,
	addr raft.ServerAddress,
	q *raft.RequestVoteRequest,
	r *raft.RequestVoteResponse,
) error {
	vote := voteRequest{
		Term:      q.Term,
		LastIndex: q.LastLogIndex,
		LastTerm:  q.LastLogTerm,
		Transfer:  q.LeadershipTransfer,
	}
	h, reply, err := t.askVote(id, addr, kindVote, vote)
	*r = raft.RequestVoteResponse{
		RPCHeader: h,
		Term:      reply.Term,
		Granted:   reply.Granted,
	}
	return err
}

func (t *transport) RequestPreVote(
	id raft.ServerID,
	addr raft.ServerAddress,
	q *raft.RequestPreVoteRequest,
	r *raft.RequestPreVoteResponse,
) error {
	vote := voteRequest{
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

func (t *transport) TimeoutNow(
	id raft.ServerID,
	addr raft.ServerAddress,
	_ *raft.TimeoutNowRequest,
	r *raft.TimeoutNowResponse,
) error {
	h, err := t.ask(id, addr, kindTimeoutNow, struct{}{}, &struct{}{})
	*r = raft.TimeoutNowResponse{RPCHeader: h}
	return err
}

func (t *transport) InstallSnapshot(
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

	p := t.net.peer(id, addr)
	if err := p.awaitUp(t); err != nil {
		return err
	}
	offer, err := json.Marshal(snapshotOffer{
		Term:               q.Term,
		Index:              q.LastLogIndex,
		IndexTerm:          q.LastLogTerm,
		Configuration:      q.Configuration,
		ConfigurationIndex: q.ConfigurationIndex,
		Data:               b,
	})
	if err != nil {
		return err
	}

	var reply snapshotReply
	if err := p.exchange(t, kindSnapshot, offer, &reply); err != nil {
		return err
	}
	*r = raft.InstallSnapshotResponse{
		RPCHeader: p.header(),
		Term:      reply.Term,
		Success:   reply.Success,
	}
	return nil
}
