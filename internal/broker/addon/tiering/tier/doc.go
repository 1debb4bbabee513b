// Package tier keeps the older part of a broker's log in a bucket, and reads it from there.
//
// The leader cuts the log into objects, whose records are sorted by queue. The [Manifest], a table in the log, names
// them; an object that it does not name does not count. Topics of similar retention form a class, and each class has a
// chain of its own:
//
//	manifest ─► chain ─┬─► list ─► page ─► object    a page has the index of up to 64 objects, a list 256 pages
//	                   └─► object                    the newest ones, which no page has yet
//
// A head is the manifest, the other metadata and the next queue offsets as of one position. It is all that a restore reads.
// docs/reference/format/bucket.md has the formats, and broker/DESIGN.md the reasons.
//
// # Files
//
//	tier manifest bucket     the state of a node; the table in the log; requests and their counters
//	index places             where the runs of each queue are in an object or page; where each position of the log is
//	lead upload cut head     the work of the leader; moving the log into the bucket; one object; heads
//	upkeep seal expire       the leader's other work and its retries; making pages; dropping them
//	trash collect            reviving or deleting what has expired; deleting heads and what nothing names
//	compare                  the store against the heads: twins, promotions, ends of queues
//	broken                   going on while an object is unreadable
//	giveup salvage renew     for operators: giving an object up; saving the rest of it; replacing a lost bucket
//	read seek floor lookup   reads by queue offset; their search; the first offset of each queue; reads by position
//	repair                   the bytes of the log, for its repair
//	cache ahead              the bounded cache; read-ahead
//	verify                   checking a bucket without a broker
package tier
