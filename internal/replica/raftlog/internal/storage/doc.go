// Package storage keeps the state of a raft member on its disk: entries as frames of the commit log ([LogStore]), term
// and vote ([StableStore]), and snapshots ([SnapshotStore]). It has no network. See docs/reference/format/raftlog.md.
//
// Package raftlog exports the stores by aliases, so their methods are public API. Operations that only its parts need
// are functions.
//
// # Files
//
//	frame batch document     the bytes of an entry; appends that become one; metadata in one
//	logstore logstart        writing and truncating; where the log begins, and its opening
//	index members            frames by index; the memberships of the log
//	read committed           verified reads; entries that can be compared with another log
//	fill layout              frames that all members have lost; the places of their new headers
//	vote snapshot            term and vote; snapshots
//	docfile verify foreign   small files; checks of all files; directories of other kinds of broker
package storage
