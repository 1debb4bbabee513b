// Package role decides whether a node of a master-slave log leads, follows or waits.
//
// A [Machine] makes every change of the role: at the start, by an operator's command, in a stop, and in a failover. Without
// automatic failover it follows the same rules, but gets no partner and no ticket. The rules are numbered as in
// replication/DESIGN.md; rule 2 is package witness.
//
// The machine has no clock, I/O, lock or goroutine. Any event may come at any time, so timeouts decide only how soon a
// pair recovers. Its owner repeats one step:
//
//	actions, err := m.Step(observation, event)
//	// Perform the actions in order, up to the first that fails.
//	// While m.Busy, the next event must be Done with that error.
//
// # Files
//
//	observation fitness actions    what goes in; what comes out
//	machine                        the step
//	commit                         the one way to the lead; promotions
//	start                          a node that starts; a new log
//	handshake                      who leads when two nodes meet
//	tickets                        pairing, claims and grants
//	handover                       switch-overs and stops
//	flaws                          weakened rules, for tests
package role
