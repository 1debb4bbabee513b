// Package replication defines the interface between a broker and a log that other machines copy, and implements the
// simplest mode: none. The other modes are packages of their own: ha (asynchronous, and
// synchronous dual write) and raftlog (the commit log is the raft log). [Register] adds a mode of your own.
//
// All of them are built on one [engine.Store], which receives no acks from other machines. It has
// marks that an ack waits for and a ceiling for readers, and these packages move both.
//
// # Words
//
//	epoch           the number of a master's time in the lead (ha). Each is higher than all before
//	term            raft's number of an election (raftlog). Fields named Epoch in this package carry it for a group
//	reign           the stretch of the log that one leader wrote: its epoch or term, and its first position
//	leadership      the period in which a running node takes appends. It is in memory, and ends with the process
//	incarnation     the number after a member's name, as in n0#2. A member that may have lost acknowledged messages
//	                gets a new one
//	instance        one start of the raft library within a process (raftlog)
//	confirmed       the position up to which enough nodes have the log for an acknowledgement; readers see up to it
//	start-up wait   a restarted master waits for its slaves before it leads (ha)
//	hold            keeps retention from segments that a slave or a snapshot still needs ([engine.Hold])
package replication
