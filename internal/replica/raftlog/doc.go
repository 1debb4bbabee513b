// Package raftlog keeps the log of a broker on a majority of machines that elect their leader
// themselves: the commit log is the raft log.
//
// One raft entry is one frame, and one frame is one batch of messages. Frames are stored in the segments
// of the [engine.Store] like the messages of any other log, with 64 bytes in front of each batch. Payload
// is written once a node. See replication/DESIGN.md and docs/reference/format/raftlog.md.
//
// # One message
//
// [Node.SubmitFront] puts it into a batch, and the proposer gives the batch to the raft library as one entry. The
// library calls [storage.LogStore.StoreLogs], where the batch becomes a frame with a position, and a pipeline for each follower
// sends the frame. A follower answers once its own disk has the frame. When a majority has it, the library
// calls the state machine, which calls [storage.LogStore.Commit]. Readers may see the message, and the engine acknowledges it,
// as soon as the disk of this node has it as well. Under asynchronous flush the page cache counts as the disk.
// Package gate names the rules that this rests on.
//
// # Parts
//
// This package assembles those below internal, none of which imports it:
//
//	storage      entries as frames of the commit log, their index, votes, snapshots
//	transport    connections, handshake, addresses, wire format, pipeline
//	identity     incarnation, origin, admission: who may vote
//	leadership   who leads, stays out or hands over
//	repair       bytes from other members, and logs compared with theirs
//
// # Files
//
//	node open proposer          the API; opening of the files; appends on their way to the library
//	instance transfer pace      start, stop and snapshots of the library; a hand-over; timeouts
//	leadership actions          the step that feeds the state machine of package leadership; the work that it orders
//	lookout                     members that are away
//	admit membership            what package identity needs of the node; a leader's changes of the membership
//	gap                         leaders whose log may lack acknowledged entries
//	offline                     tools for a stopped member
//	seed                        a group that begins with messages
//	fsm install                 what is committed; a snapshot from the leader
//	hclog                       logs of the library
package raftlog
