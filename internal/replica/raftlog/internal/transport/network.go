package transport

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/replica/guests"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/status"
	"rmq/internal/server/sharedkey"
)

// Log is the part of the log that the transport uses.
type Log interface {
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

// Errors of a node that takes no part at present.
var (
	ErrNotReady = errors.New("raft does not run here at present")
	ErrMuted    = errors.New("this node no longer speaks as a leader")
	errAbstains = errors.New("this node leaves the election to the others")
)

// Options make a network.
type Options struct {
	Group        string
	Name         string // of this node, without incarnation
	Addr         string // where peers reach it
	Client       string // where clients reach it
	SegmentBytes int64
	Format       int
	Keys         *sharedkey.Ring
	Log          Log
	HasBatches   func() bool // whether the log has had inner batches; called only once it is open
	Listener     net.Listener
	Secure       func(ctx context.Context, conn net.Conn) (net.Conn, error) // wraps accepted connections; nil: none
	Admit        func(from netip.Addr) error                                // judges a peer without a key; nil: all are served
	Dial         func(ctx context.Context, id, addr string) (net.Conn, error)
	Logger       *slog.Logger
	Peers        map[string]string // dLegerPeers
	// Listed returns the address of a name in the newest membership, "" if it has none, and the index of that membership.
	// nil: there is no membership.
	Listed func(name string) (addr string, index uint64)
	// ReadLog answers a [BytesQuery]. Neither Log nor any function below is called before Opened is closed.
	ReadLog func(BytesQuery) ([]byte, error)
	// Opened is closed when the stores of the node are open; nil: they are.
	Opened <-chan struct{}
	// Handle answers the rare requests that are not raft's; its result travels as JSON.
	Handle func(ctx context.Context, from Hello, k Kind, body []byte) (any, error)
	// Settle returns when this node's term is on disk. The node answers nothing before that.
	Settle func() error
	// MayLead returns why this node does not help a log that ends at an entry to lead, or nil.
	MayLead func(term, index uint64) error
	// Gap reports whether this node votes although it may have lost entries. Its votes are flagged then.
	Gap func() bool
	// GapSeen is called for each flagged vote that this node receives.
	GapSeen func()
	// Lost is called when the process of a peer has gone: its connection ended and a new one was refused.
	Lost func(id raft.ServerID)
	// Met is called when a peer has sent its address for clients.
	Met func()
	// Screen checks the log of each peer, also before Opened is closed; nil: any will do.
	Screen Screen

	Gates *gate.Set
	Hops  *status.HopTimers
}

// Network is this node's end of the connections between the nodes: one listener, and for each peer a
// control connection that is always kept and data connections as the leader needs them. It outlives
// instances of raft, which come and go as [Transport]s.
//
// Its goroutines: accept, one for each connection that others opened (and one that answers on its data
// lane), and for each peer one that keeps the control connection.
type Network struct {
	o     Options
	group *run.Group
	id    atomic.Pointer[string] // this node's id with its incarnation; "" while it has none

	oldPeers run.Seldom

	placing sync.Mutex
	places  map[string]*place // by name
	guests  guests.Guests
	sink    atomic.Pointer[Transport] // of the running instance of raft; nil if none runs
	Muted   atomic.Bool               // for good
	Silent  atomic.Bool               // while the others must elect a leader without a hand-over
	// Abstains is set while this node requests no pre-votes. A hand-over needs none.
	Abstains atomic.Bool
	// Patience is the timeout of a call on the control lane where links are slow; 0: no more than elsewhere.
	Patience atomic.Int64
	// VotePatience is the same for the calls of an election where disks are slow.
	VotePatience atomic.Int64
	Received     atomic.Int64 // see [Vitals.Received]
	// Misnamed is woken when a peer has called another incarnation of this node.
	Misnamed chan struct{}

	mu    sync.Mutex
	peers map[raft.ServerID]*Peer
	kept  map[raft.ServerID]bool // the other members, as far as is committed; nil while that is not known
	open  map[net.Conn]struct{}
	told  run.Seldom // why connections were refused
}

// New returns a network that can dial. It accepts connections from [Network.Start] on.
func New(o Options) *Network {
	if o.Listed == nil {
		o.Listed = func(string) (string, uint64) { return "", 0 }
	}
	n := &Network{
		o:        o,
		group:    run.New(context.Background(), "raftlog/net"),
		peers:    map[raft.ServerID]*Peer{},
		open:     map[net.Conn]struct{}{},
		Misnamed: make(chan struct{}, 1),
		places:   map[string]*place{},
	}
	n.id.Store(new(string))
	return n
}

// Start begins to accept connections.
func (n *Network) Start() {
	n.group.Go("accept", n.accept)
}

// IsOpen reports whether the stores of the node are open.
func (n *Network) IsOpen() bool {
	select {
	case <-n.o.Opened:
		return true
	default:
		return n.o.Opened == nil
	}
}

// awaitOpen waits for the stores for as long as the other side waits for the response to its hello. It then sees a node
// that does not answer yet, and dials again. To accept its appends and fail them would make the library back off.
func (n *Network) awaitOpen() error {
	if n.IsOpen() {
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

// SetID changes the identity of this node. It ends the connections that this node has opened, because their greeting
// has the old identity, and votes of an identity that is no longer a member are refused.
func (n *Network) SetID(id string) {
	n.id.Store(&id) // first: a peer that is made from here on greets with it
	n.mu.Lock()
	defer n.mu.Unlock()
	for other, p := range n.peers {
		p.cancel()
		delete(n.peers, other)
	}
}

// Self returns the id of this node with its incarnation, "" while it has none.
func (n *Network) Self() string {
	return *n.id.Load()
}

// Named returns the peer with a name, whatever its incarnation.
func (n *Network) Named(name, addr string) *Peer {
	for _, p := range n.Known() {
		if serverid.Name(string(p.ID)) == name && p.addr == addr {
			return p
		}
	}
	return n.Peer(raft.ServerID(name), raft.ServerAddress(addr))
}

// ClientOf returns the address of a peer for clients, "" before its first greeting.
func (n *Network) ClientOf(id raft.ServerID) string {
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

// Close ends all connections and waits for the goroutines.
func (n *Network) Close() error {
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
func (n *Network) track(c net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.group.Context().Err() != nil {
		_ = c.Close() // it was never used
		return false
	}
	n.open[c] = struct{}{}
	return true
}

// Drop closes a tracked connection and forgets it.
func (n *Network) Drop(c net.Conn) {
	_ = c.Close() // it may be closed already
	n.mu.Lock()
	delete(n.open, c)
	n.mu.Unlock()
	if n.o.Screen != nil {
		n.o.Screen.Unwatch(c)
	}
}

// Retain forgets peers that are not in keep.
func (n *Network) Retain(keep map[raft.ServerID]bool) {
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
func (n *Network) expel(p *Peer) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kept == nil || n.kept[p.ID] {
		return false
	}
	p.cancel()
	if n.peers[p.ID] == p {
		delete(n.peers, p.ID)
	}
	return true
}

// Known lists the peers.
func (n *Network) Known() []*Peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Values(n.peers))
}

// silent reports whether this node must neither lead nor become a candidate.
func (n *Network) silent() bool {
	return n.Muted.Load() || n.Silent.Load()
}
