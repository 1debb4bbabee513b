package identity

import (
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// kinship is the result of comparing two logs.
type kinship uint8

const (
	undecided kinship = iota // nothing speaks against one history
	related
	unrelated
)

func markOf(h *storage.Header) transport.Mark {
	return transport.Mark{Index: h.Index, Term: h.Term, End: h.End(), Sum: storage.HashOf(h)}
}

// contradicts reports whether m has the lower index and yet comes later. In one log index, term and position grow together.
func contradicts(m, later transport.Mark) bool {
	return m.Index < later.Index && (m.Term > later.Term || m.End > later.End)
}

// covers reports whether the log of h can check m.
func covers(h *transport.Lineage, m transport.Mark) bool {
	return m.Sum != 0 && h.First <= m.Index && m.Index <= h.Mark.Index
}

// passed reports whether the log of h has committed the index of o's entry, and has not found an origin there.
func passed(h *transport.Lineage, o transport.Origin) bool {
	return h.Searched > 0 && h.Searched <= o.Index && o.Index <= h.Mark.Index
}

// compare decides what it can without reading a log.
func compare(h, other *transport.Lineage) kinship {
	switch {
	case h.ID != "" && h.ID == other.ID:
		return related
	case h.ID != "" && other.ID != "", contradicts(h.Mark, other.Mark), contradicts(other.Mark, h.Mark):
		return unrelated
	case covers(h, other.Mark), covers(other, h.Mark):
		return undecided // the entry is better evidence than a missing origin
	case passed(h, other.Origin), passed(other, h.Origin):
		return unrelated
	}
	return undecided
}

// checkEntry compares the entry index of another log, which is committed there and has the hash sum, with this log.
func checkEntry(s *storage.LogStore, index, sum uint64) kinship {
	if sum == 0 || index > storage.SurelyCommitted(s) {
		return undecided
	}
	switch h := storage.SoundHeader(s, index); {
	case h == nil:
		return undecided
	case markOf(h).Sum == sum:
		return related
	}
	return unrelated
}

// Lineage describes this node's log. Without read it repeats the last mark, and touches neither index nor log.
func (s *Screen) Lineage(read bool) *transport.Lineage {
	var h transport.Lineage
	if read && s.log() != nil {
		start := s.log().Start()
		h.First = start.Index + 1
		if header := storage.RecentContent(s.log(), storage.SurelyCommitted(s.log())); header != nil {
			h.Mark = markOf(header)
		} else if start.Index > 0 {
			h.Mark = transport.Mark{Index: start.Index, Term: start.Term, End: start.Pos}
		}
		s.lastLineage.Store(new(h))
	} else if last := s.lastLineage.Load(); last != nil {
		h = *last
	}

	// After the mark: an origin is set before its entry counts as committed.
	h.Origin = s.Origin()
	h.Searched = s.searched.Load()
	h.Led = s.led()
	return &h
}
