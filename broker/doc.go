// Package broker is the process that stores messages and hands them out.
//
// # Files
//
//	broker stop embed
//		start and stop; calls of programs that embed a broker
//	config config_* configdefaults reconfigure keptchanges
//		keys and their defaults; changes at run time, also without a file that can be written
//	sharedconfig configdiff
//		one configuration for a group; differences between its members
//	open store role names network tls
//		opens the storage; its errors as response codes; leader or follower; names of its own; ports
//	handler executor interceptor
//		from a request code to the function that serves it, and where it runs
//	processor admin_* clientprocessor offsetprocessor query relay reply runtimeinfo
//		one function for each request
//	send sendbatch sendslow sendqueue sendback transform uniqkey
//		sends; batches; those that may block; lite topics and priorities; retries and dead letters;
//		changes to a message; its unique key
//	forward forwardfor
//		sends that a follower passes on to its leader; clients that the gRPC port of another broker passes on
//	schedule timed transactions
//		delay levels; the wire side of the packages timer and transaction
//	pull hold selectors damage scrub
//		pulls; long polling; SQL92; messages that cannot be read
//	pop*
//		consumers of RocketMQ 5: the wire side of package pop
//	lite*
//		lite topics: the wire side of package lite
//	managers topic* subscriptiongroup groupattributes users
//		the tables of topics, groups and users
//	deletions trust
//		the table of deleted topics; the nodes whose hosts count as part of the cluster
//	configtable configload shardmap
//		the table under topics and groups; reading its file; a map without locks for readers
//	consumeroffset consumeroffset_replica offsetbounds progress
//		offsets of groups; on a follower; after a power cut; the lag of a group
//	groupmove
//		resets, skips and clones, for every kind of group
//	tables tableload tableseal saver
//		tables in the log, see package tablelog, and how a start finds them
//	tablecopies tablefile tableorigin configfile ownfiles timercheck verifyfiles
//		the files below config: copies of tables, files of this node alone, their checksums and repair
//	metalog metachanges olddocuments slavetables
//		tables of earlier releases, and of Apache's masters
//	consumermanager producermanager online rebalancelock lostlocks
//		connected clients; queue locks
//	inherit revive
//		the messages that pop consumers of Apache's broker have not finished; its checkpoints
//	convert* logpath rocksdb
//		copying a store into a new raft group; stores that are rejected
//	register
//		name servers
//	stats meter histogram metrics history health
//		figures; readiness
//
// # Goroutines
//
// An idle broker runs the goroutines of the store and of the connections, sweep, the periodic ones of the managers,
// one for delay levels, two for timed messages, two for transactions and one for each name server.
//
// It stops in this order: registration, delay levels, held pulls, connections, executors, tables, store.
package broker
