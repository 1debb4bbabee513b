package identity

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
)

// remember decides how a node continues that may have lost acknowledged entries. If any node of the group still has
// its memory, this one enters again under a new identity and is repaired. If a power cut has taken the memory of so
// many voters that no majority is left without a gap, afterTotalPowerLoss decides.
func (a *Admission) remember(mine PeerInfo, others map[string]*PeerInfo) (bool, error) {
	if group := found(others); group != nil {
		for _, s := range others {
			if !s.Amnesia && s.Leader != "" {
				return a.enterAgain(mine, s)
			}
		}
	}

	servers, err := a.Members.Recall(a.Log, mine.LastIndex)
	if err != nil {
		if servers, err = a.learnMembers(others); err != nil {
			return false, err
		}
	}

	// This node is not among others, and counts as reached and as amnesiac.
	voters := 0
	reached := 1
	amnesiac := 1
	longest := mine.heir()
	term := mine.Term
	for _, s := range servers {
		name := serverid.Name(string(s.ID))
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		o := others[name]
		if o == nil {
			continue // this node, or one that does not answer
		}
		reached++
		term = max(term, o.Term)
		// A node that has lost its directory responds as an incarnation that no leader has let in. Its vote is gone too.
		emptied := o.ID != string(s.ID) && !knownAsVoter(raft.ServerID(o.ID), others)
		if o.Amnesia || o.Resolved || emptied || !knownAsVoter(s.ID, others) {
			amnesiac++
		}
		if longer(o.heir(), longest) {
			longest = o.heir()
		}
	}

	why := fmt.Sprintf("%s stopped without closing, the machine was restarted, "+
		"and with flushDiskType=ASYNC_FLUSH acked messages may be gone", a.Name)
	if a.Self.get().Lost != "" {
		why = fmt.Sprintf("%s may have lost what it acknowledged (%s)", a.Name, a.Self.get().Lost)
	}

	majorityIntact := 2*(voters-amnesiac) > voters

	// To continue is safe only when all voters have been reached: one that is missing may have more than all others.
	switch {
	case voters == 0 || reached < voters || majorityIntact:
		return false, fmt.Errorf("%s: it waits for a leader that lets it in again", why)
	case !a.LongestLog:
		return false, fmt.Errorf("%s, on %d of %d voters: "+
			"set afterTotalPowerLoss=longest-log on all of them to accept that", why, amnesiac, voters)
	}

	source := others[longest.Name]
	if source == nil { // this node
		if mine, err = a.Look(); err != nil {
			return false, err
		}
		source = &mine
	}
	if len(source.Servers) == 0 {
		return false, fmt.Errorf("%s has the longest log, and has yet to read who its members are", longest.Name)
	}

	// That log may have let in a new incarnation of this node, which has lost the entry.
	member := a.Net.Self()
	if m, ok := source.member(a.Name); ok {
		member = m.ID
	}

	what := "total power loss: the longest log leads, messages that were only in page caches are lost"
	if a.Self.get().Lost != "" {
		what = "no majority of the raft group is intact: the longest log leads, messages that no member has are lost"
	}
	a.Logger.Warn(what, "group", a.Group, "id", a.Self.ID(), "longest", longest.Name)
	if longest.Name == a.Name {
		a.reportDropped(others)
	}
	// Raft may be running under an incarnation that no leader has let in.
	if err := a.Raft.Stop(); err != nil {
		return false, err
	}
	// The node keeps its identity, and may have lost a vote. No candidate has counted one in a later term than its own.
	if err := storage.Abstain(a.Votes, term); err != nil {
		return false, err
	}

	a.Self.resolve(&longest)
	a.Gap()
	return false, a.become(member)
}

// knownAsVoter reports whether id has a vote in the membership of every intact peer. One that has missed a promotion
// neither asks that member for a vote nor grants it one, so the two cannot elect a leader together.
func knownAsVoter(id raft.ServerID, others map[string]*PeerInfo) bool {
	isVoter := func(m Member) bool {
		return m.ID == string(id) && m.Voter
	}
	for _, o := range others {
		if o.ID != string(id) && !o.Amnesia && len(o.Servers) > 0 && !slices.ContainsFunc(o.Servers, isVoter) {
			return false
		}
	}
	return true
}

// droppedTo returns where the log ended before the start truncated a corrupt end; 0 if it has truncated none.
func (a *Admission) droppedTo() int64 {
	if d := a.Log.Engine().Recovery().Dropped; d != nil && !d.PowerCut {
		return d.To
	}
	return 0
}

// reportDropped names what corruption has taken after the end of this log, which is the longest that is left. Another
// member may have had more than this one.
func (a *Admission) reportDropped(others map[string]*PeerInfo) {
	to := a.droppedTo()
	for _, o := range others {
		to = max(to, o.DroppedTo)
	}
	if from := a.Log.Engine().Written(); from < to {
		a.Logger.Error("corruption: no member has the damaged end of the log: the messages in this range are lost",
			"from", from, "to", to)
	}
}

// learnMembers takes the membership from the newest log of the others, for a node that has lost its own. If all
// configured peers have lost it, they are the members.
func (a *Admission) learnMembers(others map[string]*PeerInfo) ([]raft.Server, error) {
	var c raft.Configuration
	if group := found(others); group != nil {
		for _, m := range group.Servers {
			c.Servers = append(c.Servers, m.server())
		}
	} else {
		for name := range a.Peers {
			if name != a.Name && others[name] == nil {
				return nil, fmt.Errorf("%s has lost the membership of raft group %s: it waits for %s",
					a.Name, a.Group, name)
			}
		}
		c = FirstMembership(a.Peers)
	}

	a.Members.Set(c)
	return c.Servers, storage.LearnMembers(a.Log, c)
}

// enterAgain takes the next incarnation; the log stays, and the leader repairs it. After a power cut a member without a
// vote keeps its identity: no commit has relied on the entries that it has forgotten.
func (a *Admission) enterAgain(mine PeerInfo, group *PeerInfo) (bool, error) {
	if a.Self.Entering() && !a.Self.Forgetful() {
		// It has its next incarnation already, and the leader that is to let it in did not respond this time.
		return a.takePart(mine)
	}

	m, _ := group.member(a.Name)
	next := max(serverid.Incarnation(a.Self.ID()), serverid.Incarnation(m.ID)) + 1
	mute := m.ID == a.Self.ID() && !m.Voter

	// Corruption may have taken the very entry that gave it a vote.
	if mute && a.Self.get().Lost == "" && !a.votedIn(mine.LastIndex) {
		return false, a.become(a.Self.ID())
	}
	a.Self.setEntering(true)
	return false, a.become(serverid.New(a.Name, next))
}

// outdated gives this node amnesia, because the group has a later incarnation of it: an older copy of its directory was
// put back.
func (a *Admission) outdated(later string) error {
	if err := a.Raft.Stop(); err != nil {
		return err
	}
	return a.Self.Forget("its directory is older than member " + later)
}

// votedIn reports whether the log of this node gives it a vote. The log has every membership in which its
// acknowledgements counted, as those are synced first.
func (a *Admission) votedIn(last uint64) bool {
	servers, err := a.Members.Recall(a.Log, last)
	return err != nil || HasVoter(servers, a.Self.ID())
}
