package raftlog

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/storage"
	"rmq/replication/raftlog/internal/transport"
)

// The members of a group are the engine's replicas: equal entries have equal bytes at equal positions on all of them.
// The bytes travel on connections of their own, which delay no heartbeat and work while the stores are still opening.

// readLog returns the response to a [transport.BytesQuery]. store has the options of the node's store.
func (n *Node) readLog(store engine.Options, q transport.BytesQuery) ([]byte, error) {
	// The position comes first: bytes that are read before they are committed may yet be replaced.
	head := binary.BigEndian.AppendUint64(nil, uint64(n.shown()))
	if q.Bytes == 0 {
		return head, nil // a probe of the link must not wait for the disk
	}
	b, err := engine.ReadSegments(store, q.Pos, q.Bytes)
	// Zeros may come from a failing disk, so the peer would wait. Other bytes beyond the log are a truncated end, which it needs.
	if q.MayOmit && n.lacks(q.Pos, q.Pos+int64(q.Bytes)) && len(bytes.Trim(b, "\x00")) == 0 {
		b = nil
	}
	return append(head, b...), err
}

// lacks reports whether [from, to) is known to be outside the log.
func (n *Node) lacks(from, to int64) bool {
	return n.net.IsOpen() && (from >= n.logs.Engine().Written() || to <= n.logs.Engine().Begin())
}

// shown returns the position up to which the log is known to be committed; 0 while the store opens.
func (n *Node) shown() int64 {
	if !n.net.IsOpen() {
		return 0
	}
	return n.Visible()
}

// replicaSet keeps one replica for each other member.
type replicaSet struct {
	mu     sync.Mutex
	saved  []raft.Server // the membership in the members file, as it was before the store was opened
	byName map[string]*replica
}

// otherCopies is [engine.Options.Replicas]. Until the log has been read, any configured or saved peer may be a member.
func (n *Node) otherCopies() []engine.Replica {
	n.mu.Lock()
	servers := n.config.Servers
	n.mu.Unlock()

	set := &n.replicas
	set.mu.Lock()
	defer set.mu.Unlock()
	addrs := map[string]string{}
	if len(servers) == 0 {
		maps.Copy(addrs, n.o.Peers)
		servers = set.saved
	}
	for _, s := range servers {
		addrs[serverid.Name(string(s.ID))] = string(s.Address)
	}
	delete(addrs, n.o.SelfID)

	var list []engine.Replica
	for _, name := range slices.Sorted(maps.Keys(addrs)) {
		r := set.byName[name]
		if r == nil || r.addr != addrs[name] {
			r = &replica{n: n, name: name, addr: addrs[name]}
			set.byName[name] = r
		}
		list = append(list, r)
	}
	return list
}

// replica is the log of another member. It implements [engine.Replica] and [engine.History].
type replica struct {
	n    *Node
	name string // without the incarnation: any of them will do
	addr string

	c   *transport.Conn // nil: none yet. The network closes it
	old bool            // the peer of c knows only requests for frames

	shared int64
}

// Shared returns the position up to which both logs were committed, and so are equal.
func (r *replica) Shared() int64 {
	return r.shared
}

func (r *replica) Name() string {
	return r.name + " at " + r.addr
}

func (r *replica) ReadAt(ctx context.Context, pos int64, n int) ([]byte, error) {
	if r.c != nil {
		// The peer may have been restarted since the last call, so a failure here says nothing yet.
		if b, err := r.read(ctx, pos, n); err == nil {
			return b, nil
		}
	}
	c, reply, err := r.n.net.Dial(ctx, raft.ServerID(r.name), r.addr, transport.LaneRepair)
	if err != nil {
		return nil, err
	}
	r.c = transport.NewConn(c)
	r.old = !reply.Bytes
	return r.read(ctx, pos, n)
}

// read is ReadAt on the present connection, which it closes after an error.
func (r *replica) read(ctx context.Context, pos int64, n int) (b []byte, err error) {
	if r.old {
		r.shared = math.MaxInt64 // frames are requested by index and term
		b, err = r.readByFrames(ctx, pos, n)
	} else {
		b, err = r.readBytes(ctx, pos, n)
	}
	if err != nil {
		r.n.net.Drop(r.c.Conn)
		r.c = nil
		return nil, err
	}
	return b, nil
}

// readBytes is read for a peer of this release.
func (r *replica) readBytes(ctx context.Context, pos int64, n int) ([]byte, error) {
	b, err := r.c.Ask(ctx, transport.KindBytes, transport.BytesQuery{Pos: pos, Bytes: n, MayOmit: true})
	if err != nil {
		return nil, err
	}
	if len(b) != transport.CommittedBytes+n && len(b) != transport.CommittedBytes {
		return nil, fmt.Errorf("%w: %d bytes in response to a request for %d", transport.ErrWire, len(b), n)
	}
	r.shared = min(int64(binary.BigEndian.Uint64(b)), r.n.shown())
	return b[transport.CommittedBytes:], nil
}

// Releases up to 6f888b8 request and serve whole frames, by index and term.

// framePartBytes is the most of a frame that one response has.
const framePartBytes = 512 << 10

// frameQuery requests bytes of a frame.
type frameQuery struct {
	Index uint64
	Term  uint64
	From  int // in the frame
}

type framePart struct {
	Bytes []byte // at most framePartBytes; fewer: these are the last
}

// framePart answers a frameQuery, if this node's copy of the frame is sound.
func (n *Node) framePart(q frameQuery) (framePart, error) {
	e, err := n.logs.Named(q.Index, q.Term)
	if err != nil {
		return framePart{}, err
	}
	r, err := n.logs.ReadOnce(q.Index, e)
	if err != nil {
		return framePart{}, err
	}
	defer r.Release()
	if q.From < 0 || q.From > len(r.Bytes) {
		return framePart{}, fmt.Errorf("%w: byte %d of a frame of %d", transport.ErrWire, q.From, len(r.Bytes))
	}
	end := min(q.From+framePartBytes, len(r.Bytes))
	return framePart{slices.Clone(r.Bytes[q.From:end])}, nil
}

var errOldPeer = errors.New("it runs an older release, which repairs only a store that is open: upgrade it")

// readByFrames is ReadAt for a peer of an older release. The result has this node's own bytes, with the peer's version
// of each frame that is corrupt here. A frame that the peer does not supply is an error, so nothing is given up as lost.
func (r *replica) readByFrames(ctx context.Context, pos int64, n int) ([]byte, error) {
	if !r.n.net.IsOpen() || n == 0 { // its errors must not pass for bad pages
		return nil, errOldPeer
	}
	logs := r.n.logs
	b, err := engine.ReadSegments(logs.Engine().Options(), pos, n)
	if err != nil && !storage.IsCorrupt(err) || b == nil {
		return nil, err
	}
	before, err := logs.Below(pos)
	if err != nil {
		return nil, err
	}

	for index := before + 1; ; index++ {
		e, err := logs.Entry(index)
		if errors.Is(err, raft.ErrLogNotFound) || err == nil && e.Pos >= pos+int64(n) {
			return b, nil
		}
		if err != nil {
			return nil, err
		}

		var frame []byte
		if own, err := logs.ReadOnce(index, e); err == nil {
			frame = slices.Clone(own.Bytes)
			own.Release()
		} else if frame, err = r.fetchFrame(ctx, index, e); err != nil {
			return nil, err
		}
		copy(b[max(e.Pos-pos, 0):], frame[max(pos-e.Pos, 0):])
	}
}

// fetchFrame requests the frame of e. The engine verifies it.
func (r *replica) fetchFrame(ctx context.Context, index uint64, e storage.Entry) ([]byte, error) {
	var frame []byte
	for len(frame) < int(e.Len) {
		b, err := r.c.Ask(ctx, transport.KindFrame, frameQuery{index, e.Term, len(frame)})
		if err != nil {
			return nil, err
		}
		var part framePart
		if err := json.Unmarshal(b, &part); err != nil {
			return nil, err
		}
		frame = append(frame, part.Bytes...)
		if len(part.Bytes) < framePartBytes {
			break
		}
	}
	if len(frame) != int(e.Len) {
		return nil, fmt.Errorf("its entry %d has %d bytes instead of %d", index, len(frame), e.Len)
	}
	return frame, nil
}
