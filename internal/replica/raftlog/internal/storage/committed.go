package storage

import "hash/crc64"

// markSearch bounds the search for an entry with content. Those of elections can be equal in unrelated logs.
const markSearch = 64

// SoundHeader returns the header of an entry, or nil if it is missing, corrupt or filled: those prove no difference.
func SoundHeader(s *LogStore, index uint64) *Header {
	e, err := EntryAt(s, index)
	if err != nil {
		return nil
	}
	h, err := s.headerOnce(e.Pos, e.End())
	if err != nil || h == nil || h.Index != index || h.Filled {
		return nil
	}
	return h
}

// RecentContent returns the newest sound header of messages or a document up to the entry last, or nil.
func RecentContent(s *LogStore, last uint64) *Header {
	for back := range min(last, markSearch) {
		if h := SoundHeader(s, last-back); h != nil && (h.Type == FrameData || h.Type == FrameMeta) {
			return h
		}
	}
	return nil
}

// SurelyCommitted is Committed without the entries in doubt, except those that a later frame shows as confirmed.
func SurelyCommitted(s *LogStore) uint64 {
	last := s.Committed()
	doubted := s.doubted.Load()
	if doubted == 0 || last < doubted {
		return last
	}
	if h := RecentContent(s, last); h != nil {
		if confirmed, err := Below(s, h.Hint); err == nil {
			return max(confirmed, doubted-1)
		}
	}
	return doubted - 1
}

// Doubt marks the entries from index on as committed only by the files of a node with amnesia: a leader may truncate them.
func Doubt(s *LogStore, index uint64) {
	s.doubted.Store(index)
}

// HashOf returns [LogStore.Hash] of the one entry with the header h.
func HashOf(h *Header) uint64 {
	var b [HeaderBytes]byte
	h.put(b[:])
	return crc64.Checksum(b[:], hashTable)
}
