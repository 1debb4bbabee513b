package raftlog

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/run"
	"rmq/replication"
	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/storage"
	"rmq/replication/raftlog/internal/transport"
)

const (
	originName = "origin"     // of the file
	originDoc  = "raftOrigin" // of the document
)

func newOrigin() transport.Origin {
	return transport.Origin{ID: rand.Text()}
}

// originStore has the origin of this node's log.
type originStore struct {
	file   *storage.DocFile
	saving sync.Mutex
	known  atomic.Pointer[transport.Origin]
	// searched is the first entry from which on a committed origin would be known; 0: there is no such entry.
	searched atomic.Uint64
}

func (s *originStore) get() transport.Origin {
	if o := s.known.Load(); o != nil {
		return *o
	}
	return transport.Origin{}
}

// load reads the file. It changes nothing.
func (s *originStore) load(o *Options) error {
	s.file = storage.NewDocFile(o.Engine.FS, o.ownDir(), originName)
	var saved transport.Origin
	_, err := s.file.Load(&saved)
	if engine.IsDamage(err) {
		o.Logger.Warn("raft origin is rebuilt from the log or another member", "error", err)
		return nil
	}
	s.known.Store(&saved)
	return err
}

// setOrigin makes o, which is committed in this log, the origin of this node.
func (n *Node) setOrigin(o transport.Origin) {
	s := &n.origin
	s.saving.Lock()
	defer s.saving.Unlock()
	if o.ID == "" || o.ID == s.get().ID {
		return
	}
	s.known.Store(&o)
	n.strangers.recheck(o.ID)
	n.o.Logger.Info("raft origin", "group", n.o.Group, "origin", o.ID)
	if err := s.file.Save(o); err != nil {
		n.o.Logger.Warn("cannot save the raft origin: the next start reads it from the log", "error", err)
	}
}

// applyOrigin takes the origin from the document in entry index, or with index 0 from that in a snapshot.
func (n *Node) applyOrigin(doc []byte, index uint64) {
	o := transport.Origin{Index: index}
	if json.Unmarshal(doc, &o) == nil {
		n.setOrigin(o)
	}
}

// searchOrigin looks for the origin in the committed entries after the newest snapshot. The library applies them only
// once a leader has connected, which depends on the origin.
func (n *Node) searchOrigin(hasSnapshot bool) {
	from := n.snaps.Covered() + 1
	searched := from
	if hasSnapshot {
		searched = 1
	}
	for index, last := from, n.logs.SurelyCommitted(); index <= last; index++ {
		m, ok := n.logs.DocumentAt(index)
		if !ok {
			searched = index + 1
		}
		if m.Name == originDoc {
			n.applyOrigin(m.Doc, index)
			return
		}
	}
	n.origin.searched.Store(searched)
}

// seekOrigin runs until this node has an origin: that of another member with the same log, or a new one.
func (n *Node) seekOrigin(ctx context.Context) error {
	takesPart := func(st replication.Status) bool {
		return st.Role != replication.ReadOnly
	}
	for n.await(ctx, takesPart) == nil {
		// A leader in office has applied the origin of any predecessor, so the order of these two reads matters.
		t := n.prop.current()
		if n.origin.get().ID != "" {
			break
		}
		if n.allLackOrigin(ctx) && t != nil {
			n.proposeOrigin(t)
		}
		if !run.Sleep(ctx, lookoutPeriod, nil) {
			break
		}
	}
	return nil
}

// allLackOrigin greets the other members, which takes over an origin that they have, and reports whether none has one.
// A member that is away or runs an older release may have the last copy, and a second origin would lock it out.
func (n *Node) allLackOrigin(ctx context.Context) bool {
	in := n.instance.Load()
	if in == nil {
		return false
	}
	all := true
	for _, s := range in.servers() {
		name := serverid.Name(string(s.ID))
		if name == n.o.SelfID {
			continue
		}
		c, reply, err := n.net.Dial(ctx, raft.ServerID(name), string(s.Address), transport.LaneControl)
		if err == nil {
			n.net.Drop(c)
		}
		all = all && err == nil && reply.Lineage != nil && reply.Lineage.ID == ""
	}
	return all
}

// proposeOrigin appends a new origin, unless the leadership t has ended.
func (n *Node) proposeOrigin(t *leadership) {
	if n.prop.current() != t {
		return
	}
	if err := n.SaveMeta(t.ctx, originDoc, newOrigin().Encode()); err != nil {
		n.o.Logger.Debug("raft origin is left to the next leader", "error", err)
	}
}
