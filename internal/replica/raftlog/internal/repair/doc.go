// Package repair uses the logs of the other members of a raft group: it fetches their bytes where this log is corrupt,
// and compares committed entries with theirs. The engine decides what to fetch, and verifies it.
//
// # Files
//
//	replica   bytes from and for other members
//	audit     hashes of committed entries
package repair
