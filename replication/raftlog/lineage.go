package raftlog

import (
	"cmp"
	"io"
	"net"
	"time"

	"rmq/replication/raftlog/internal/storage"
)

// lineage describes a log in the first messages of a connection. Two origins decide whether the logs belong together.
// The other fields serve where one is missing: in a directory of an older release, or after the loss of files.
type lineage struct {
	origin
	First    uint64 `json:"first,omitempty"`    // the oldest entry of the log
	Mark     mark   `json:"mark,omitzero"`      // a recent committed entry; zero: none, or the store is not open yet
	Searched uint64 `json:"searched,omitempty"` // see originStore.searched
	Led      bool   `json:"led,omitempty"`      // the node has a leader
	Matched  bool   `json:"matched,omitempty"`  // in a response: this log has the mark of the request
}

// mark identifies a committed entry.
type mark struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	End   int64  `json:"end"`
	Sum   uint64 `json:"sum,omitempty"` // [storage.LogStore.Hash] of the entry; 0: it is the last before the log
}

// kinship is the result of comparing two logs.
type kinship uint8

const (
	undecided kinship = iota // nothing speaks against one history
	related
	unrelated
)

func markOf(h *storage.Header) mark {
	return mark{Index: h.Index, Term: h.Term, End: h.End(), Sum: storage.HashOf(h)}
}

// contradicts reports whether m has the lower index and yet comes later. In one log index, term and position grow together.
func (m mark) contradicts(later mark) bool {
	return m.Index < later.Index && (m.Term > later.Term || m.End > later.End)
}

// covers reports whether the log of h can check m.
func (h *lineage) covers(m mark) bool {
	return m.Sum != 0 && h.First <= m.Index && m.Index <= h.Mark.Index
}

// passed reports whether the log of h has committed the index of o's entry, and has not found an origin there.
func (h *lineage) passed(o origin) bool {
	return h.Searched > 0 && h.Searched <= o.Index && o.Index <= h.Mark.Index
}

// compare decides what it can without reading a log.
func (h *lineage) compare(other *lineage) kinship {
	switch {
	case h.ID != "" && h.ID == other.ID:
		return related
	case h.ID != "" && other.ID != "", h.Mark.contradicts(other.Mark), other.Mark.contradicts(h.Mark):
		return unrelated
	case h.covers(other.Mark), other.covers(h.Mark):
		return undecided // the entry is better evidence than a missing origin
	case h.passed(other.origin), other.passed(h.origin):
		return unrelated
	}
	return undecided
}

// checkEntry compares the entry index of another log, which is committed there and has the hash sum, with this log.
func checkEntry(s *storage.LogStore, index, sum uint64) kinship {
	if sum == 0 || index > s.SurelyCommitted() {
		return undecided
	}
	switch h := s.SoundHeader(index); {
	case h == nil:
		return undecided
	case markOf(h).Sum == sum:
		return related
	}
	return unrelated
}

// lineage describes this node's log. Without read it repeats the last mark, and touches neither index nor log.
func (n *Node) lineage(read bool) *lineage {
	var h lineage
	if read && n.net.isOpen() {
		start := n.logs.Start()
		h.First = start.Index + 1
		if header := n.logs.RecentContent(n.logs.SurelyCommitted()); header != nil {
			h.Mark = markOf(header)
		} else if start.Index > 0 {
			h.Mark = mark{Index: start.Index, Term: start.Term, End: start.Pos}
		}
		n.lastLineage.Store(new(h))
	} else if last := n.lastLineage.Load(); last != nil {
		h = *last
	}

	// After the mark: an origin is set before its entry counts as committed.
	h.origin = n.origin.get()
	h.Searched = n.origin.searched.Load()
	if in := n.instance.Load(); in != nil {
		_, leader := in.raft.LeaderWithID()
		h.Led = leader != ""
	}
	return &h
}

// compareOld compares this log with that of an older release, which sends no lineage but serves hashes. c is a new
// control connection.
func (n *Node) compareOld(c net.Conn, mine *lineage) (kinship, error) {
	if mine.Mark.Sum == 0 {
		return undecided, nil
	}
	var peer peerInfo
	if err := askAlone(c, kindPeek, peerInfo{}, &peer); err != nil {
		return undecided, err
	}

	// The end of its committed entries is not known, so step back further and further.
	for index, step := min(mine.Mark.Index, peer.LastIndex), uint64(1); index >= mine.First; step *= 8 {
		if h := n.logs.RecentContent(index); h != nil {
			index = h.Index
		}
		var theirs hashReply
		if err := askAlone(c, kindHash, hashQuery{index, index}, &theirs); err != nil {
			return undecided, err
		}
		if theirs.Known {
			return checkEntry(n.logs, index, theirs.Sum), nil
		}
		oldest := max(mine.First, theirs.First)
		if index <= oldest {
			break
		}
		index -= min(step, index-oldest)
	}
	return undecided, nil
}

// askAlone sends a request on a control connection that has no other user yet. An error of the peer leaves reply unchanged.
func askAlone(c net.Conn, k kind, query, reply any) error {
	if err := c.SetDeadline(time.Now().Add(deadAfter)); err != nil {
		return err
	}
	if err := writeJSON(c, header{kind: k}, query); err != nil {
		return err
	}
	var scratch [headerBytes]byte
	h, err := readHeader(c, &scratch)
	switch {
	case err != nil:
	case h.flags&flagError != 0:
		_, err = io.CopyN(io.Discard, c, int64(h.length))
	default:
		err = readJSON(c, h, reply)
	}
	return cmp.Or(err, c.SetDeadline(time.Time{}))
}
