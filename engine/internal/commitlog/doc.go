// Package commitlog is the one sequential log of a store. It places records, writes and syncs them, and acknowledges them.
//
// Its locks are its own. Other packages change written bytes through [CommitLog.Overwrite] and [CommitLog.Edit], and only read the
// positions of the write path. The store sets Dispatched, Confirm, and what its recovery has found.
//
// # Files
//
//	commitlog options lifecycle    the positions and the state; open, start, close
//	append frame place chunk       the ways in; offsets and room under the append lock; the memory in front of the log
//	writer writemode flusher       the steps of package commit; the ways to write; the syncs of async flush
//	throttle zeros                 pauses before the limit of unflushed bytes; written blocks ahead of small syncs
//	fulldisk                       writes that find no room
//	acks dispatchpace              acknowledgements; when the dispatcher runs
//	sources                        the copies of the log on this node, for a scanner
//	edit cut rewrite               truncate and overwrite; the copies in broken/; writing again after a crash
//	recycle storetime              the page cache; times ahead of the clock
//	invariants_*                   checks of test builds
package commitlog
