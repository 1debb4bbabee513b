// Package engine is a commit log with the files derived from it: one sequential log of message
// records for all topics, a consume queue per topic queue, a hash index by key, a checkpoint.
// On disk it is the store of Apache RocketMQ 4.9 and 5.x, byte for byte.
//
// For a durable queue, use [Open], [Store.AppendMessage], [Store.Consumer] and [Store.Trim] as in the example. The other
// calls serve brokers and replication, and so do the defaults of [Options]: they delete messages that nobody has read.
//
// The store has several positions in the log. Each is the end of the records that have reached a state:
//
//	appended     the record has its offset
//	written      it is in the page cache and survives the process
//	flushed      it is on disk and survives the machine
//	ackable      written under [AsyncFlush], flushed under [SyncFlush]
//	visible      readers see it: the smaller of ackable and the limit of [Store.SetConfirm]
//	dispatched   consume queues and index have it
//
// appended ≥ written ≥ flushed holds always.
//
// # Files
//
// This package has the API and assembles the parts below internal, which DESIGN.md draws.
//
//	store options errors events framing   open, close, tuning; the released types
//	aliases                               the types that the parts declare
//	closing                               calls that overlap Close
//	append raw truncate topics healing    the API of the log, of queues and of repairs
//	consumer* trim                        named readers and their offsets; deleting consumed messages
//	recover derived                       the start; the log as queues and index see it
//	dispatch* watch                       feeding queues and index; waiting for arrivals
//	read* queueread archive               reads by position, key, time and queue offset; for an archive
//	innerbatches                          records with many messages: their version, and their dispatch
//	keeper acked ownfiles                 checkpoints; how far the log was acknowledged; corrupt small files
//	cleaner earlydeletion backlog         retention and disk levels; deletions that free nothing; what readers wait for
//	passed standstill                     a clock that jumps; a disk that hangs
//
// # Goroutines of an open store
//
//	writer       writes what was appended; syncs it under [SyncFlush]
//	flusher      starts write-back and syncs periodically under [AsyncFlush]
//	write-ahead  writes during a sync that is slow, or for which much waits
//	zeros        writes zeros ahead of small syncs
//	retries      repeats a write that has found the disk full
//	acks         completes appends when further marks advance, with Options.AckMarks
//	dispatcher   feeds queues and index
//	allocator    prepares the next segment
//	recycler     releases slow pages
//	unmapper     ends the mappings that no reader uses
//	keeper       state file and checkpoints
//	cleaner      retention and disk levels
//	standstill   finds a disk that hangs
//	touch        gives an idle disk work, so that standstill can judge it
//	index        rebuilds a corrupt key index
//	healer       repairs the log
//	segments     notices a segment that another program has removed or truncated
//	refetch      requests recent losses again
//	dropped end  removes rmq/dropped when the log grows
//	scrubber     reads all stored data
//	acked        records the acknowledged position
//	truncated    fails the appends that a truncation has removed, and ends
//
// [Store.Close] waits for all of them, for the writer last. DESIGN.md explains why it is built this way.
package engine
