package repair

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// The members of a group are the engine's replicas: equal entries have equal bytes at equal positions on all of them.
// The bytes travel on connections of their own, which delay no heartbeat and work while the stores are still opening.

// Replicas are the logs of the other members as copies for this node's engine, and this log as a copy for theirs.
// Safe for concurrent use.
type Replicas struct {
	Store engine.Options // of this node, with defaults
	Net   *transport.Network
	Log   func() *storage.LogStore // returns nil while the store opens

	mu     sync.Mutex
	byName map[string]*replica
}

// Of returns a replica for each of addrs, which has addresses by name. Replicas keep their connections between calls.
func (s *Replicas) Of(addrs map[string]string) []engine.Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		s.byName = map[string]*replica{}
	}

	var list []engine.Replica
	for _, name := range slices.Sorted(maps.Keys(addrs)) {
		r := s.byName[name]
		if r == nil || r.addr != addrs[name] {
			r = &replica{set: s, name: name, addr: addrs[name]}
			s.byName[name] = r
		}
		list = append(list, r)
	}
	return list
}

// ReadLog returns the response to a [transport.BytesQuery].
func (s *Replicas) ReadLog(q transport.BytesQuery) ([]byte, error) {
	// The position comes first: bytes that are read before they are committed may yet be replaced.
	head := binary.BigEndian.AppendUint64(nil, uint64(s.shown()))
	if q.Bytes == 0 {
		return head, nil // a probe of the link must not wait for the disk
	}
	b, err := engine.ReadSegments(s.Store, q.Pos, q.Bytes)
	// Zeros may come from a failing disk, so the peer would wait. Other bytes beyond the log are a truncated end, which it needs.
	if q.MayOmit && s.lacks(q.Pos, q.Pos+int64(q.Bytes)) && len(bytes.Trim(b, "\x00")) == 0 {
		b = nil
	}
	return append(head, b...), err
}

// lacks reports whether [from, to) is known to be outside the log.
func (s *Replicas) lacks(from, to int64) bool {
	log := s.Log()
	return log != nil && (from >= log.Engine().Written() || to <= log.Engine().Begin())
}

// shown returns the position up to which the log is known to be committed; 0 while the store opens.
func (s *Replicas) shown() int64 {
	log := s.Log()
	if log == nil {
		return 0
	}
	return log.Engine().Visible()
}

// replica is the log of another member. It implements [engine.Replica] and [engine.History].
type replica struct {
	set  *Replicas
	name string // without the incarnation: any of them will do
	addr string

	c      *transport.Conn // nil: none yet. The network closes it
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
	c, _, err := r.set.Net.Dial(ctx, raft.ServerID(r.name), r.addr, transport.LaneRepair)
	if err != nil {
		return nil, err
	}
	r.c = transport.NewConn(c)
	return r.read(ctx, pos, n)
}

// read is ReadAt on the present connection, which it closes after an error.
func (r *replica) read(ctx context.Context, pos int64, n int) ([]byte, error) {
	b, err := r.readBytes(ctx, pos, n)
	if err != nil {
		r.set.Net.Drop(r.c.Conn)
		r.c = nil
		return nil, err
	}
	return b, nil
}

func (r *replica) readBytes(ctx context.Context, pos int64, n int) ([]byte, error) {
	b, err := r.c.Ask(ctx, transport.KindBytes, transport.BytesQuery{Pos: pos, Bytes: n, MayOmit: true})
	if err != nil {
		return nil, err
	}
	if len(b) != transport.CommittedBytes+n && len(b) != transport.CommittedBytes {
		return nil, fmt.Errorf("%w: %d bytes in response to a request for %d", transport.ErrWire, len(b), n)
	}
	r.shared = min(int64(binary.BigEndian.Uint64(b)), r.set.shown())
	return b[transport.CommittedBytes:], nil
}
