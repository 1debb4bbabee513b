package identity

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
)

// Options describe a member as it is configured.
type Options struct {
	FS     vfs.FS
	Root   string // the member's directory
	Dir    string // its rmq/raft
	Group  string
	Name   string            // dLegerSelfId
	Peers  map[string]string // dLegerPeers
	Client string            // the address for clients
	BootID string            // of the machine
	Flush  engine.FlushMode
	// LongestLog lets the group resume after a majority may have lost entries.
	LongestLog bool
	Logger     *slog.Logger
}

// Self is the incarnation of this node, and what it may have forgotten. Safe for concurrent use.
type Self struct {
	o    Options
	heir atomic.Pointer[heir] // see MayLead

	mu  sync.Mutex // held over the I/O of rec
	rec record
}

// LoadSelf reads the node's identity and finds out whether it may have forgotten. It changes nothing, since the node may
// not start.
func LoadSelf(o Options) (*Self, error) {
	id := record{file: storage.NewDocFile(o.FS, o.Dir, identityName)}
	known, err := id.file.Load(&id)
	if known && id.Group == "" {
		err = id.file.Corrupt("it has the content of another file", nil)
	}
	if engine.IsDamage(err) {
		// The log shows who this node was, see [Self.CheckLog].
		o.Logger.Warn("the identity of this member is lost", "error", err)
		return &Self{o: o, rec: record{file: id.file}}, nil
	}
	if err != nil {
		return nil, err
	}

	if known {
		if id.Group != o.Group {
			return nil, fmt.Errorf("%s belongs to raft group %q, dLegerGroup is %q: "+
				"correct the name, or name another storePathRootDir", o.Dir, id.Group, o.Group)
		}
		if id.ID != "" && serverid.Name(id.ID) != o.Name {
			return nil, fmt.Errorf("%s belongs to %s, dLegerSelfId is %q: correct it", o.Dir, id.ID, o.Name)
		}
	}

	// Under asynchronous flush acknowledged entries may have been in the page cache only, and a reboot empties it.
	powerCut := !id.Clean && id.BootID != o.BootID
	if id.ID != "" && powerCut && id.Flush == engine.AsyncFlush.String() {
		id.forgot()
	}
	s := &Self{o: o, rec: id}
	s.heir.Store(id.Heir)
	return s, nil
}

func (s *Self) get() record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rec
}

// ID returns the name with its incarnation, "" while the node has none.
func (s *Self) ID() string { return s.get().ID }

// Forgetful reports whether the node may have lost acknowledged entries, and has no new identity yet.
func (s *Self) Forgetful() bool { return s.get().amnesia }

// Entering reports whether the node has forgotten and is on its way in again.
func (s *Self) Entering() bool { return s.get().Entering }

// Resolved reports whether the node votes although it has forgotten, because a majority has.
func (s *Self) Resolved() bool { return s.get().Resolved }

// CheckFile is a [storage.Check].
func (s *Self) CheckFile() ([]string, error) { return s.rec.file.Check() }

// Opened notes that the node runs, before it takes part in anything. A node that may have forgotten notes it only once
// it has its new identity, so that every start until then finds the same state.
func (s *Self) Opened() error {
	if s.Forgetful() {
		return nil
	}
	return s.Become(s.ID())
}

// Closed notes that the node was closed in order, with its whole log on disk. A node that has forgotten what it acked
// notes nothing: its next start must still find the power cut.
func (s *Self) Closed() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rec.amnesia {
		return nil
	}
	return s.rec.save(true)
}

// Distrust makes the next start treat the machine as restarted. After a failed sync the kernel may drop unsynced
// data, as a power cut does.
func (s *Self) Distrust() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rec.amnesia || s.rec.ID == "" {
		return nil
	}
	s.rec.BootID = ""
	return s.rec.save(false)
}

// Become saves a new id.
func (s *Self) Become(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rec.ID = id
	s.rec.Group = s.o.Group
	s.rec.BootID = s.o.BootID
	s.rec.Flush = s.o.Flush.String()
	s.rec.amnesia = false
	s.rec.Lost = ""
	return s.rec.save(false)
}

// CheckLog compares the identity with the memberships in the log. A lost or older identity no longer shows whether
// the node has forgotten, so it counts as amnesia. No other goroutine uses s yet.
func (s *Self) CheckLog(log *storage.LogStore) error {
	_, last := storage.Bounds(log)
	if last == 0 || last == 1 && s.rec.ID == "" {
		return nil // a new node, which writes the first entry before its identity
	}

	listed := serverid.New(s.o.Name, 1)
	c, _, unknown := storage.Members(log).AsOf(last)
	if m, ok := serverid.Find(c.Servers, s.o.Name); ok {
		listed = string(m.ID)
	}
	switch {
	case serverid.Incarnation(s.rec.ID) < serverid.Incarnation(listed):
		s.rec.ID = listed
		return s.Forget(s.rec.file.Name + " was corrupt, missing or older than the log")
	case unknown != nil:
		return s.Forget("no file has the membership of the raft group any more")
	}
	return nil
}

// Forget records that corruption has taken entries or votes from this node. Raft does not run. A node without an
// identity has promised nothing, or enters as a new incarnation anyway.
func (s *Self) Forget(why string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := &s.rec
	if id.ID == "" || id.amnesia {
		return nil
	}
	s.o.Logger.Warn("this member may have lost what it acknowledged: it keeps its log, "+
		"and neither votes nor leads until it has caught up; check the disk",
		"group", s.o.Group, "id", id.ID, "why", why)

	s.heir.Store(nil)
	id.Group = s.o.Group
	return id.saveLoss(why)
}

// setEntering sets Entering in memory. The next save of the identity makes it durable.
func (s *Self) setEntering(yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rec.Entering = yes
}

// MayLead returns an error for a log that ends at this entry if the longest log, which must lead, is longer. The node
// then neither votes for such a candidate nor becomes one.
func (s *Self) MayLead(term, index uint64) error {
	h := s.heir.Load()
	if h == nil || term > h.Term {
		return nil
	}
	if term == h.Term && index >= h.Index {
		return nil
	}
	return fmt.Errorf("after the loss of power %s has the longest log, up to entry %d of term %d: only that may lead",
		h.Name, h.Index, h.Term)
}

// disinherit ends the wait for the longest log if its node has lost it.
func (s *Self) disinherit(p *PeerInfo) {
	h := s.heir.Load()
	if h == nil || p.Name != h.Name || !longer(*h, p.heir()) {
		return
	}
	s.o.Logger.Warn("the longest log of the raft group is gone: the longest that is left leads",
		"group", s.o.Group, "lostBy", p.Name)
	s.heir.Store(nil)
}

// resolve lets the node vote for the log of h, or a longer one. The next save makes that durable.
func (s *Self) resolve(h *heir) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rec.Resolved = true
	s.rec.Heir = h
	s.rec.Entering = false
	s.heir.Store(h)
}

// NoteLeader lifts the conditions that resolve has set for the next election: the group has a leader.
func (s *Self) NoteLeader() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.rec.Resolved {
		return
	}
	s.heir.Store(nil)
	s.rec.Resolved = false
	s.rec.Heir = nil
	if err := s.rec.save(false); err != nil {
		s.o.Logger.Warn("the end of the election after a loss of power cannot be saved", "error", err)
	}
}
