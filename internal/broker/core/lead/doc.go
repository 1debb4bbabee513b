// Package lead owns the question who leads. It alone reads the status of the replicated log, and gives the rest of the
// broker two immutable values: the [Role] of this node, and a [Term] for as long as it leads.
//
// The log decides, and the broker follows a moment later, in stages:
//
//	             Serve               Write
//	following --------> catching up -------> writing
//	    ^                    |                  |
//	    +------ Follow ------+------------------+
//
// A node that catches up serves clients, and still reads the metadata that its predecessor wrote. A hand-over holds new
// sends in either stage, until it fails or the next stage begins.
//
// # Files
//
//	lead role
//		the reports of the log, the stages, and the wait for a leader; a node's place at one moment
//	term
//		one period of the lead, and the work that ends with it
//	handover
//		requests during and after a change of leader
//	replicas
//		the other nodes that have the log
//	abilities
//		what only some replication modes can do
package lead
