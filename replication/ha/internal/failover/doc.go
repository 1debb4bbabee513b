// Package failover has the rules by which a master and its slave replace each other: one state machine without a clock.
//
// Every method may be called at any time, so timeouts decide only how soon a pair recovers. The rules are numbered as in
// replication/DESIGN.md; rule 2 is package witness.
//
//	node        what the machine reads and does
//	machine     starting, continuing alone, resigning
//	handshake   who leads when two nodes meet
//	tickets     pairing, grants and releases
//	flaws       weakened rules, for tests
package failover
