// Package queue has the consume queues: for each queue of a topic, the places of its records in the log.
//
// # The life of a queue entry
//
// The dispatcher puts an entry into memory, where readers find it at once. Checkpoints move it on:
//
//	log ──put──► memory ──┬──► the queue's own file    512 entries or more of the queue wait, or memory runs short
//	                      ├──► the shared journal      a few of each of thousands of queues: one write, one sync
//	                      │       └─ stays in memory, and goes to the queue's own file by one of the other two ways
//	                      └──► the queue's own file    Close: Apache does not read the journal
//
// An entry leaves memory only after the sync of its own file. After a crash, the files, the journal and the log after
// the last checkpoint give back every entry. Retention removes whole files from the front of a queue, and a truncation
// of the log removes entries from its end.
//
// # Files
//
//	consumequeue table entry     one queue; all queues; the entry of a record
//	feed replay arena            new entries: from the dispatcher; from a recovery; their memory
//	checkpoint journal files     from memory to the disk
//	load recent offsets          from the disk; the next offsets of expired queues
//	cut remove                   truncation and expiry; deleted topics
//	sums scrub repair rebuild    checksums, and the rebuild of corrupt entries from the log
//	reuse                        the offsets of lost records
package queue
