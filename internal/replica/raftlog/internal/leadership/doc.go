// Package leadership decides whether a member of a raft group leads, stays out, or hands over, and to whom.
//
// The raft library keeps a leader for as long as its heartbeats arrive. A [Machine] replaces one that is dead, cannot
// commit, or is much slower than a follower. All limits are relative to the other members, so a group that is slow
// throughout keeps its leader. None of it affects safety: a wrong verdict costs an election.
//
// Like etcd's raft, the machine has no clock, I/O, lock or goroutine. Its owner repeats one step:
//
//	m.Observe(o)                  // the time, the library, the disk, the other members
//	m.PeerGone(id)                // an event or the result of an action, if there is one
//	state, actions := m.Decide()  // publish the state, and start the actions without waiting for them
//
// The scripts in testdata show each rule at work.
//
// # Files
//
//	observation decision    what goes in; what comes out
//	machine                 the step, and the state that follows from the verdicts
//	stall slow links        the verdicts: a disk that stalls; a slow disk or link; links that pass no entries
//	successor election      who gets a hand-over; who campaigns, and when
package leadership
