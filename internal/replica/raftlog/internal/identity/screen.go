package identity

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/version"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/transport"
)

// A stranger has the name of a member and a log of another origin. Both ends check each new connection, so a stranger
// takes no part in elections, appends or repairs. To the others it is a member that is away.

// strangerMemory is the time for which a rejection counts. A peer that runs is dialled again long before.
const strangerMemory = 3 * time.Second

// strangers remembers the results of these checks.
type strangers struct {
	// outvoted is set once a majority with a leader has rejected this node. It outlasts their elections, in which
	// consumers would turn to this node, and ends when this node has a leader.
	outvoted atomic.Bool

	mu     sync.Mutex
	byName map[string]stranger
	// unchecked has the connections that were accepted for lack of evidence, with the origin of the peer.
	unchecked map[net.Conn]string
}

type stranger struct {
	seen time.Time
	led  bool // its own group has a leader
}

func (s *strangers) add(name string, led bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked()
	s.byName[name] = stranger{time.Now(), led}
}

func (s *strangers) remove(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byName, name)
}

func (s *strangers) current() map[string]stranger {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked()
	return maps.Clone(s.byName)
}

func (s *strangers) expireLocked() {
	maps.DeleteFunc(s.byName, func(_ string, x stranger) bool {
		return time.Since(x.seen) > strangerMemory
	})
}

func (s *strangers) watch(c net.Conn, peerOrigin string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unchecked[c] = peerOrigin
}

// recheck closes the unchecked connections to peers without the origin id. Their next greeting decides.
func (s *strangers) recheck(id string) {
	s.mu.Lock()
	conns := s.unchecked
	s.unchecked = map[net.Conn]string{}
	s.mu.Unlock()
	for c, theirs := range conns {
		if theirs != id {
			_ = c.Close() // it may be closed already
		}
	}
}

// Unwatch forgets a connection that has ended.
func (s *Screen) Unwatch(c net.Conn) {
	s.strangers.mu.Lock()
	defer s.strangers.mu.Unlock()
	delete(s.strangers.unchecked, c)
}

// judge compares this log with that of the peer of c. read is as for [Screen.Lineage].
func (s *Screen) judge(c net.Conn, mine, theirs *transport.Lineage, read bool) kinship {
	// An empty log fits any other, but only until it is filled.
	if mine.ID == "" && (theirs.ID != "" || mine.Mark.Index == 0 && theirs.Mark.Index > 0) {
		s.strangers.watch(c, theirs.ID)
		mine.Origin = s.Origin() // it may have come just before the watch
	}
	k := compare(mine, theirs)
	if k == undecided && read && s.log() != nil {
		k = checkEntry(s.log(), theirs.Mark.Index, theirs.Mark.Sum)
	}
	return k
}

// ScreenCaller completes the response to the hello h, and makes it a rejection for a stranger.
func (s *Screen) ScreenCaller(c net.Conn, h *transport.Hello, reply *transport.HelloReply) {
	theirs := h.Lineage
	if theirs == nil {
		reply.Refused = version.TooOld(h.Name)
		reply.Early = false
		return
	}

	reply.Lineage = s.Lineage(theirs.ID == "" || s.Origin().ID == "")
	k := s.judge(c, reply.Lineage, theirs, true)
	reply.Lineage.Matched = k == related
	if k == unrelated {
		s.strangers.add(h.Name, theirs.Led)
		reply.Stranger = true
		reply.Refused = s.differentOrigins(h.Name)
		reply.Early = false
	}
}

// ScreenCallee returns an error if the response to this node's hello h comes from a stranger.
func (s *Screen) ScreenCallee(c net.Conn, h *transport.Hello, reply *transport.HelloReply) error {
	name := serverid.Name(h.To)
	mine, theirs := h.Lineage, reply.Lineage
	k := unrelated
	if !reply.Stranger {
		if theirs == nil {
			return &transport.RefusedError{Why: version.TooOld(name)}
		}
		k = s.judge(c, mine, theirs, h.Lane.MayRead())
		if k == undecided && theirs.Matched {
			k = related
		}
	}

	rejection := &transport.RefusedError{Why: s.differentOrigins(name), Stranger: true}
	_, known := s.strangers.current()[name]
	switch {
	case k == unrelated:
		s.strangers.add(name, theirs != nil && theirs.Led)
		return rejection
	case h.Lane == transport.LaneControl:
		s.strangers.remove(name)
	case k == undecided && known:
		return rejection // the other lanes have less evidence
	}

	// Logs that share an entry share all before it, and so the entry of the origin.
	if k == related && s.Origin().ID == "" && min(mine.Mark.Index, theirs.Mark.Index) >= theirs.Index {
		s.setOrigin(theirs.Origin)
	}
	return nil
}

// differentOrigins is the text of a rejection. Both sides log it, so it has no advice.
func (s *Screen) differentOrigins(peer string) string {
	return fmt.Sprintf("the logs of %s and %s have different origins: one is of a former or another raft group %s",
		min(peer, s.o.Name), max(peer, s.o.Name), s.o.Group)
}

// Estranged returns advice for a node that has no leader because of strangers, else "". It blames this node's directory
// only if a majority has another log and a leader.
func (s *Screen) Estranged() string {
	all := s.strangers.current()
	var names []string
	led := 0
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if s.o.Peers[name] == "" {
			continue
		}
		names = append(names, name)
		if all[name].led {
			led++
		}
	}
	if 2*len(names) < len(s.o.Peers) || len(names) == 0 || s.led() {
		return ""
	}

	what := fmt.Sprintf("the log in %s has another origin than that of %s", s.o.Root, strings.Join(names, ", "))
	if 2*led <= len(s.o.Peers) {
		return what + ": check storePathRootDir of each member, and keep all directories"
	}
	s.strangers.outvoted.Store(true)
	return what + ", which are the majority and have a leader: " +
		"start this member on its right directory, or move this one away and start it empty"
}

// Outvoted reports whether a majority with a leader has rejected this node since it last had a leader itself.
func (s *Screen) Outvoted() bool { return s.strangers.outvoted.Load() }

// NoteLeader ends Outvoted.
func (s *Screen) NoteLeader() { s.strangers.outvoted.Store(false) }
