package raftlog

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/transport"
)

// A stranger has the name of a member and a log of another origin. Both ends check each new connection, so a stranger
// takes no part in elections, appends or repairs. To the others it is a member that is away.

// strangerMemory is the time for which a rejection counts. A peer that runs is dialled again long before.
const strangerMemory = 3 * time.Second

// strangers remembers the results of these checks. The zero value is ready.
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
	if s.byName == nil {
		s.byName = map[string]stranger{}
	}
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
	if s.unchecked == nil {
		s.unchecked = map[net.Conn]string{}
	}
	s.unchecked[c] = peerOrigin
}

// recheck closes the unchecked connections to peers without the origin id. Their next greeting decides.
func (s *strangers) recheck(id string) {
	s.mu.Lock()
	conns := s.unchecked
	s.unchecked = nil
	s.mu.Unlock()
	for c, theirs := range conns {
		if theirs != id {
			_ = c.Close() // it may be closed already
		}
	}
}

// Unwatch forgets a connection that has ended.
func (n *Node) Unwatch(c net.Conn) {
	n.strangers.mu.Lock()
	defer n.strangers.mu.Unlock()
	delete(n.strangers.unchecked, c)
}

// judge compares this log with that of the peer of c. read is as for [Node.Lineage].
func (n *Node) judge(c net.Conn, mine, theirs *transport.Lineage, read bool) kinship {
	// An empty log fits any other, but only until it is filled.
	if mine.ID == "" && (theirs.ID != "" || mine.Mark.Index == 0 && theirs.Mark.Index > 0) {
		n.strangers.watch(c, theirs.ID)
		mine.Origin = n.origin.get() // it may have come just before the watch
	}
	k := compare(mine, theirs)
	if k == undecided && read && n.net.IsOpen() {
		k = checkEntry(n.logs, theirs.Mark.Index, theirs.Mark.Sum)
	}
	return k
}

// ScreenCaller completes the response to the hello h, and makes it a rejection for a stranger.
func (n *Node) ScreenCaller(c net.Conn, h *transport.Hello, reply *transport.HelloReply) {
	if theirs := h.Lineage; theirs == nil {
		_, reply.Stranger = n.strangers.current()[h.Name] // an older release is checked when this node calls it
	} else {
		reply.Lineage = n.Lineage(theirs.ID == "" || n.origin.get().ID == "")
		k := n.judge(c, reply.Lineage, theirs, true)
		reply.Lineage.Matched = k == related
		reply.Stranger = k == unrelated
		if reply.Stranger {
			n.strangers.add(h.Name, theirs.Led)
		}
	}
	if reply.Stranger {
		reply.Refused = n.differentOrigins(h.Name)
		reply.Early = false
	}
}

// ScreenCallee returns an error if the response to this node's hello h comes from a stranger.
func (n *Node) ScreenCallee(c net.Conn, h *transport.Hello, reply *transport.HelloReply) (err error) {
	name := serverid.Name(h.To)
	mine, theirs := h.Lineage, reply.Lineage
	k := undecided
	switch {
	case reply.Stranger:
		k = unrelated
	case theirs != nil:
		k = n.judge(c, mine, theirs, h.Lane.MayRead())
		if k == undecided && theirs.Matched {
			k = related
		}
	case h.Lane == transport.LaneControl:
		if k, err = n.compareOld(c, mine); err != nil {
			return err
		}
	}

	rejection := &transport.RefusedError{Why: n.differentOrigins(name), Stranger: true}
	_, known := n.strangers.current()[name]
	switch {
	case k == unrelated:
		n.strangers.add(name, theirs != nil && theirs.Led)
		return rejection
	case h.Lane == transport.LaneControl:
		n.strangers.remove(name)
	case k == undecided && known:
		return rejection // the other lanes have less evidence
	}

	// Logs that share an entry share all before it, and so the entry of the origin.
	if k == related && theirs != nil && n.origin.get().ID == "" && min(mine.Mark.Index, theirs.Mark.Index) >= theirs.Index {
		n.setOrigin(theirs.Origin)
	}
	return nil
}

// differentOrigins is the text of a rejection. Both sides log it, so it has no advice.
func (n *Node) differentOrigins(peer string) string {
	return fmt.Sprintf("the logs of %s and %s have different origins: one is of a former or another raft group %s",
		min(peer, n.o.SelfID), max(peer, n.o.SelfID), n.o.Group)
}

// estranged returns advice for a node that has no leader because of strangers, else "". It blames this node's directory
// only if a majority has another log and a leader.
func (n *Node) estranged() string {
	all := n.strangers.current()
	var names []string
	led := 0
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if n.o.Peers[name] == "" {
			continue
		}
		names = append(names, name)
		if all[name].led {
			led++
		}
	}
	if 2*len(names) < len(n.o.Peers) || len(names) == 0 || n.Lineage(false).Led {
		return ""
	}

	what := fmt.Sprintf("the log in %s has another origin than that of %s", n.o.dir(), strings.Join(names, ", "))
	if 2*led <= len(n.o.Peers) {
		return what + ": check storePathRootDir of each member, and keep all directories"
	}
	n.strangers.outvoted.Store(true)
	return what + ", which are the majority and have a leader: " +
		"start this member on its right directory, or move this one away and start it empty"
}

// oneOrigin returns the peers that a node without an origin may rely on. If their origins differ, these are the
// peers that have a leader.
func oneOrigin(others map[string]*peerInfo) (map[string]*peerInfo, error) {
	origins := func(peers map[string]*peerInfo) int {
		ids := map[string]bool{}
		for _, s := range peers {
			ids[s.Origin] = true
		}
		delete(ids, "")
		return len(ids)
	}
	if origins(others) <= 1 {
		return others, nil
	}
	withLeader := maps.Clone(others)
	maps.DeleteFunc(withLeader, func(_ string, s *peerInfo) bool {
		return s.Leader == ""
	})
	if origins(withLeader) == 1 {
		return withLeader, nil
	}
	return nil, fmt.Errorf("the logs of %s have different origins, so this member joins none: check storePathRootDir of each",
		strings.Join(slices.Sorted(maps.Keys(others)), ", "))
}
