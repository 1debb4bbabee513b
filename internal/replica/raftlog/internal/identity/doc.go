// Package identity decides who may vote in a raft group. A member has an incarnation, which ends when it may have lost
// what it acknowledged ([Self]), and its log has an origin, which no other group shares ([Screen]). [Admission] takes a
// node from its start to its place in the [Membership]. See replication/DESIGN.md.
//
// # Files
//
//	self record             this node's incarnation; its file, also at a stopped member
//	origin lineage screen   the origin of a log; two logs compared; peers with another log
//	admission amnesia       founding and joining a group; nodes that may have lost entries
//	peerinfo                querying the other nodes
//	membership              the members as this node has them, and their addresses
package identity
