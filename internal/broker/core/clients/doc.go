// Package clients has the connected producers and consumers, their locks on queues, and the offsets of consumer
// groups.
//
// # Files
//
//	clients clientprocessor clientmetrics
//		the feature, its requests and its metrics
//	consumermanager producermanager online handover
//		who is connected, and who was before a restart or a hand-over
//	rights
//		the rights of members, and the removal of those that have lost them
//	groupusers
//		the users who consume in a group
//	rebalancelock lostlocks
//		locks on queues; those of clients that have died
//	places
//		the memory of a group in the queues of a topic
//	consumeroffset consumeroffset_touched consumeroffset_replica offsetbounds pairbounds
//		offsets; those that have changed; on a follower; after a loss at the end of the log; after a change of master
//	starts consumeroffset_starts groupage
//		where a group begins in a queue without an offset; how that is stored; when it began at other brokers
package clients
