package identity

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// The names of the origin.
const (
	originName = "origin"     // of the file
	OriginDoc  = "raftOrigin" // of the document
)

// NewOrigin returns a random origin.
func NewOrigin() transport.Origin {
	return transport.Origin{ID: rand.Text()}
}

// Screen has the origin of this node's log, and rejects peers with another. It implements [transport.Screen]. Safe for
// concurrent use.
type Screen struct {
	o   Options
	log func() *storage.LogStore
	led func() bool

	file   *storage.DocFile
	saving sync.Mutex
	known  atomic.Pointer[transport.Origin]
	// searched is the first entry from which on a committed origin would be known; 0: there is no such entry.
	searched atomic.Uint64

	lastLineage atomic.Pointer[transport.Lineage]
	strangers   strangers
}

// LoadScreen reads the origin file, and changes nothing. log returns nil while the store opens, and led reports whether
// the node has a leader.
func LoadScreen(o Options, log func() *storage.LogStore, led func() bool) (*Screen, error) {
	s := &Screen{o: o, log: log, led: led, file: storage.NewDocFile(o.FS, o.Dir, originName)}
	s.strangers.byName = map[string]stranger{}
	s.strangers.unchecked = map[net.Conn]string{}
	s.known.Store(&transport.Origin{})

	var saved transport.Origin
	_, err := s.file.Load(&saved)
	if engine.IsDamage(err) {
		o.Logger.Warn("raft origin is rebuilt from the log or another member", "error", err)
		return s, nil
	}
	s.known.Store(&saved)
	return s, err
}

// Origin returns the origin, which is zero while it is not known.
func (s *Screen) Origin() transport.Origin {
	return *s.known.Load()
}

// CheckFile is a [storage.Check].
func (s *Screen) CheckFile() ([]string, error) { return s.file.Check() }

// ForgetSearch notes that the log may have had an origin which this node has not seen.
func (s *Screen) ForgetSearch() { s.searched.Store(0) }

// setOrigin makes o, which is committed in this log, the origin of this node.
func (s *Screen) setOrigin(o transport.Origin) {
	s.saving.Lock()
	defer s.saving.Unlock()
	if o.ID == "" || o.ID == s.Origin().ID {
		return
	}
	s.known.Store(&o)
	s.strangers.recheck(o.ID)
	s.o.Logger.Info("raft origin", "group", s.o.Group, "origin", o.ID)
	if err := s.file.Save(o); err != nil {
		s.o.Logger.Warn("cannot save the raft origin: the next start reads it from the log", "error", err)
	}
}

// ApplyOrigin takes the origin from the document in entry index, or with index 0 from that in a snapshot.
func (s *Screen) ApplyOrigin(doc []byte, index uint64) {
	o := transport.Origin{Index: index}
	if json.Unmarshal(doc, &o) == nil {
		s.setOrigin(o)
	}
}

// SearchOrigin looks for the origin in the committed entries after the newest snapshot. The library applies them only
// once a leader has connected, which depends on the origin.
func (s *Screen) SearchOrigin(log *storage.LogStore, snaps *storage.SnapshotStore, hasSnapshot bool) {
	from := storage.Covered(snaps) + 1
	searched := from
	if hasSnapshot {
		searched = 1
	}
	for index, last := from, storage.SurelyCommitted(log); index <= last; index++ {
		m, ok := storage.DocumentAt(log, index)
		if !ok {
			searched = index + 1
		}
		if m.Name == OriginDoc {
			s.ApplyOrigin(m.Doc, index)
			return
		}
	}
	s.searched.Store(searched)
}

// AllLackOrigin greets the other members, which takes over an origin that they have, and reports whether none has one.
// A member that is away or runs an older release may have the last copy, and a second origin would lock it out.
func (s *Screen) AllLackOrigin(ctx context.Context, network *transport.Network, servers []raft.Server) bool {
	all := true
	for _, m := range servers {
		name := serverid.Name(string(m.ID))
		if name == s.o.Name {
			continue
		}
		c, reply, err := network.Dial(ctx, raft.ServerID(name), string(m.Address), transport.LaneControl)
		if err == nil {
			network.Drop(c)
		}
		all = all && err == nil && reply.Lineage != nil && reply.Lineage.ID == ""
	}
	return all
}
