// Package ha keeps a log on slaves too: some time later (asynchronous replication), or before the ack
// (synchronous dual write). One [Service] is the master or a slave; they change roles by an operator's command, or
// by themselves with [Options.Failover].
//
// The bytes of the log travel unchanged, over a stream of our own ([Header]) in which every frame
// names its group and epoch. The same port serves the wire of Apache RocketMQ's default HA service
// (org.apache.rocketmq.store.ha.DefaultHAService), both ways, so that a cluster can be moved over.
//
// # One message
//
// [Service.SubmitFront] stores it in the master's log. A sender for each connection streams the log from there, and
// each slave answers with the positions up to which it has written and synced. [GroupTransfer] keeps these positions
// and moves the mark below which enough slaves have everything. Under synchronous replication the engine acknowledges
// a message once that mark has passed it.
//
// # Files
//
//	service options                    the API; start and stop
//	roles saves                        steps of internal/role, which decides the role; what they save
//	startwait lookout greeting         a master that has just started; its search for another; asking a node who it is
//	switchover stop                    a planned change of the master; leaving one node alone at a stop
//	promote lease                      promotion, and what it may lose; the proof that it loses nothing
//	watch witnesses waiting            automatic failover: timeouts; polls and claims; its state for operators
//	pairstream contest                 heartbeats, and the frames of automatic failover; its part of a handshake
//	addresses                          where other nodes are
//	epochs epochfile                   who led from which position on, and the file that records it
//	grouptransfer hops                 what each slave has, and so what may be acknowledged; times
//	haconnection haclient peerconn     the master's side of a connection; the slave's; what they share
//	prove promises                     proof of the shared key; dual writes after a power cut
//	fetch verify                       repairs from a peer, no corruption in a stream; checking a stopped node
//	strangers                          who gets a log that has users, where no key is required
//	hello frame                        who leads and where a slave goes on, decided by the handshake; the bytes
//	meta                               documents of the broker
//	stock stockwire                    Apache's wire
//
// What is promised: docs/DURABILITY.md; why it is built this way: replication/DESIGN.md; the bytes:
// docs/reference/format/ha-stream.md.
package ha
