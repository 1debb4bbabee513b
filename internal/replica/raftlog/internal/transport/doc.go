// Package transport connects the members of a raft group. A [Network] lasts as long as its node, and gives each instance
// of the library a [Transport]. Requests that are not raft's go to [Options.Handle].
//
// # Files
//
//	network peer         this node's end; one other node and its control connection
//	handshake            the first messages: keys, constants and the lineage of the log
//	addresses            members that have moved, and copies of them
//	transport pipeline   the library's calls; appends to a follower
//	serve                incoming requests
//	bytes measure        bytes of the log for repairs; round trips and probes
//	wire                 the encoding
package transport
