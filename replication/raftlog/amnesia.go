package raftlog

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/host"
	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/storage"
)

// identity is the name of this node in the group: its id with an incarnation, n0#1. It is kept in rmq/raft/identity.
//
// A node may have forgotten its votes and acks: its directory or a part of it was lost, or it acked from the page cache
// and the machine restarted without a clean stop. Such a node takes part only under the next incarnation, once the
// leader has let that in.
type identity struct {
	ID     string `json:"id"`
	Group  string `json:"group"`
	BootID string `json:"bootId"` // of the machine when the node was opened last
	Clean  bool   `json:"clean"`  // it was closed
	Flush  string `json:"flush"`  // how it acked
	// Resolved means that losses of power have taken the newest acknowledged messages from a majority, and that the
	// node with the longest log, Heir, is to lead: the group continues with a gap. Both are removed once the group has
	// a leader.
	Resolved bool  `json:"resolved,omitempty"`
	Heir     *heir `json:"heir,omitempty"`
	// Entering means that the node may have lost entries, and that no leader has let in its new incarnation yet.
	Entering bool `json:"entering,omitempty"`
	// Lost names the corruption through which the node has lost entries or votes, until it has a new identity.
	Lost string `json:"lost,omitempty"`

	file    *storage.DocFile
	amnesia bool // it may have lost entries that it acknowledged, and has no new identity yet
}

// heir is the voter that had the longest log after a loss of power. No shorter log may lead: entries that only the
// heir has were acknowledged.
type heir struct {
	Name  string `json:"name"`
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// longer reports whether log a is newer than log b. Between equal logs the first name in order wins.
func longer(a, b heir) bool {
	if a.Term != b.Term {
		return a.Term > b.Term
	}
	if a.Index != b.Index {
		return a.Index > b.Index
	}
	return a.Name < b.Name
}

// heir returns the name of p and the end of its log, for [longer].
func (p *peerInfo) heir() heir {
	return heir{p.Name, p.LastTerm, p.LastIndex}
}

const identityName = "identity"

// loadIdentity reads the node's identity and finds out whether it may have forgotten. It changes nothing, since the node
// may not start; [identity.opened] does.
func loadIdentity(o *Options) (identity, error) {
	boot := o.BootID
	if boot == "" {
		boot = host.BootID()
	}

	dir := o.ownDir()
	id := identity{file: storage.NewDocFile(o.Engine.FS, dir, identityName)}
	known, err := id.file.Load(&id)
	if known && id.Group == "" {
		err = id.file.Corrupt("it has the content of another file", nil)
	}
	if engine.IsDamage(err) {
		// The log shows who this node was, see checkIdentity.
		o.Logger.Warn("the identity of this member is lost", "error", err)
		return identity{file: id.file}, nil
	}
	if err != nil {
		return id, err
	}

	if known {
		if id.Group != o.Group {
			return id, fmt.Errorf("%s belongs to raft group %q, dLegerGroup is %q: "+
				"correct the name, or name another storePathRootDir", dir, id.Group, o.Group)
		}
		if id.ID != "" && serverid.Name(id.ID) != o.SelfID {
			return id, fmt.Errorf("%s belongs to %s, dLegerSelfId is %q: correct it", dir, id.ID, o.SelfID)
		}
	}

	// Under asynchronous flush acknowledged entries may have been in the page cache only, and a reboot empties it.
	powerCut := !id.Clean && id.BootID != boot
	if id.ID != "" && powerCut && id.Flush == engine.AsyncFlush.String() {
		id.forgot()
	}
	return id, nil
}

// forgot notes that the node may have lost entries that it acknowledged.
func (id *identity) forgot() {
	id.amnesia = true
	id.Resolved = false
	id.Heir = nil
}

// forget records that corruption has taken entries or votes from this node. Raft does not run. A node without an
// identity has promised nothing, or enters as a new incarnation anyway.
func (n *Node) forget(why string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	id := &n.id
	if id.ID == "" || id.amnesia {
		return nil
	}
	n.o.Logger.Warn("this member may have lost what it acknowledged: it keeps its log, "+
		"and neither votes nor leads until it has caught up; check the disk",
		"group", n.o.Group, "id", id.ID, "why", why)

	id.Group = n.o.Group
	return id.saveLoss(why)
}

// saveLoss records that corruption has taken entries or votes.
func (id *identity) saveLoss(why string) error {
	id.forgot()
	id.Lost = why
	// The file describes a power cut under asynchronous flush, which older releases understand too.
	id.BootID = ""
	id.Flush = engine.AsyncFlush.String()
	return id.save(false)
}

// opened notes that the node runs, before it takes part in anything. A node that may have forgotten notes it only once
// it has its new identity, so that every start until then finds the same state.
func (id *identity) opened(o *Options) error {
	if id.amnesia {
		return nil
	}
	return id.become(id.ID, o)
}

// become takes a new id.
func (id *identity) become(member string, o *Options) error {
	boot := o.BootID
	if boot == "" {
		boot = host.BootID()
	}
	// While raft runs the id stays the same, and is read without a lock.
	if id.ID != member {
		id.ID = member
	}
	id.Group = o.Group
	id.BootID = boot
	id.Flush = o.Engine.Flush.String()
	id.amnesia = false
	id.Lost = ""
	return id.save(false)
}

// closed notes that the node was closed in order, with its whole log on disk. A node that has forgotten what it acked
// notes nothing: its next start must still find the power cut.
func (id *identity) closed() error {
	if id.amnesia {
		return nil
	}
	return id.save(true)
}

// distrust makes the next start treat the machine as restarted. After a failed sync the kernel may drop unsynced
// data, as a power cut does.
func (id *identity) distrust() error {
	if id.amnesia || id.ID == "" {
		return nil
	}
	id.BootID = ""
	return id.save(false)
}

// save makes the identity durable. clean marks an orderly stop.
func (id *identity) save(clean bool) error {
	id.Clean = clean
	return id.file.Save(id)
}

// remember decides how a node continues that may have lost acknowledged entries. If any node of the group still has
// its memory, this one enters again under a new identity and is repaired. If a power cut has taken the memory of so
// many voters that no majority is left without a gap, afterTotalPowerLoss decides.
func (n *Node) remember(mine peerInfo, others map[string]*peerInfo) (bool, error) {
	if group := found(others); group != nil {
		for _, s := range others {
			if !s.Amnesia && s.Leader != "" {
				return n.enterAgain(mine, s)
			}
		}
	}

	servers, err := n.recall(mine.LastIndex)
	if err != nil {
		if servers, err = n.learnMembers(others); err != nil {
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
		if o.Amnesia || o.Resolved || !knownAsVoter(s.ID, others) {
			amnesiac++
		}
		if longer(o.heir(), longest) {
			longest = o.heir()
		}
	}

	why := fmt.Sprintf("%s stopped without closing, the machine was restarted, "+
		"and with flushDiskType=ASYNC_FLUSH acked messages may be gone", n.o.SelfID)
	if n.id.Lost != "" {
		why = fmt.Sprintf("%s may have lost what it acknowledged (%s)", n.o.SelfID, n.id.Lost)
	}

	majorityIntact := 2*(voters-amnesiac) > voters

	// To continue is safe only when all voters have been reached: one that is missing may have more than all others.
	switch {
	case voters == 0 || reached < voters || majorityIntact:
		return false, fmt.Errorf("%s: it waits for a leader that lets it in again", why)
	case n.o.AfterTotalPowerLoss != LongestLog:
		return false, fmt.Errorf("%s, on %d of %d voters: "+
			"set afterTotalPowerLoss=longest-log on all of them to accept that", why, amnesiac, voters)
	}

	source := others[longest.Name]
	if source == nil { // this node
		if mine, err = n.look(); err != nil {
			return false, err
		}
		source = &mine
	}
	if len(source.Servers) == 0 {
		return false, fmt.Errorf("%s has the longest log, and has yet to read who its members are", longest.Name)
	}

	// That log may have let in a new incarnation of this node, which has lost the entry.
	member := n.net.Self()
	for _, s := range source.Servers {
		if serverid.Name(s.ID) == n.o.SelfID {
			member = s.ID
		}
	}

	what := "total power loss: the longest log leads, messages that were only in page caches are lost"
	if n.id.Lost != "" {
		what = "no majority of the raft group is intact: the longest log leads, messages that no member has are lost"
	}
	n.o.Logger.Warn(what, "group", n.o.Group, "id", n.id.ID, "longest", longest.Name)
	if longest.Name == n.o.SelfID {
		n.reportDropped(others)
	}
	// Raft may be running under an incarnation that no leader has let in.
	if err := n.stopRaft(); err != nil {
		return false, err
	}
	// The node keeps its identity, and may have lost a vote. No candidate has counted one in a later term than its own.
	if err := n.votes.Abstain(term); err != nil {
		return false, err
	}

	n.mu.Lock()
	n.id.Resolved = true
	n.id.Heir = &longest
	n.id.Entering = false
	n.mu.Unlock()
	n.resolved.Store(true)
	n.gaps.cause()
	n.heir.Store(&longest)
	return false, n.become(member)
}

// knownAsVoter reports whether id has a vote in the membership of every intact peer. One that has missed a promotion
// neither asks that member for a vote nor grants it one, so the two cannot elect a leader together.
func knownAsVoter(id raft.ServerID, others map[string]*peerInfo) bool {
	isVoter := func(m member) bool {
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
func (n *Node) droppedTo() int64 {
	if d := n.logs.Engine().Recovery().Dropped; d != nil && !d.PowerCut {
		return d.To
	}
	return 0
}

// reportDropped names what corruption has taken after the end of this log, which is the longest that is left. Another
// member may have had more than this one.
func (n *Node) reportDropped(others map[string]*peerInfo) {
	to := n.droppedTo()
	for _, o := range others {
		to = max(to, o.DroppedTo)
	}
	if from := n.Written(); from < to {
		n.o.Logger.Error("corruption: no member has the damaged end of the log: the messages in this range are lost",
			"from", from, "to", to)
	}
}

// mayLead returns an error for a log that ends at this entry if the longest log, which must lead, is longer. The node
// then neither votes for such a candidate nor becomes one.
func (n *Node) mayLead(term, index uint64) error {
	h := n.heir.Load()
	if h == nil || term > h.Term {
		return nil
	}
	if term == h.Term && index >= h.Index {
		return nil
	}
	return fmt.Errorf("after the loss of power %s has the longest log, up to entry %d of term %d: only that may lead",
		h.Name, h.Index, h.Term)
}

// disinherit ends the wait for the longest log if its node has lost it.
func (n *Node) disinherit(s *peerInfo) {
	h := n.heir.Load()
	if h == nil || s.Name != h.Name || !longer(*h, s.heir()) {
		return
	}
	n.o.Logger.Warn("the longest log of the raft group is gone: the longest that is left leads",
		"group", n.o.Group, "lostBy", s.Name)
	n.heir.Store(nil)
}

// recall returns the membership at the end of the log, before the library has read it.
func (n *Node) recall(last uint64) ([]raft.Server, error) {
	c, _, err := n.logs.Members().AsOf(last)
	if err != nil {
		return nil, err
	}
	n.configured(c, 0)
	return c.Servers, nil
}

// learnMembers takes the membership from the newest log of the others, for a node that has lost its own. If all
// configured peers have lost it, they are the members.
func (n *Node) learnMembers(others map[string]*peerInfo) ([]raft.Server, error) {
	var c raft.Configuration
	if group := found(others); group != nil {
		for _, m := range group.Servers {
			c.Servers = append(c.Servers, m.server())
		}
	} else {
		for name := range n.o.Peers {
			if name != n.o.SelfID && others[name] == nil {
				return nil, fmt.Errorf("%s has lost the membership of raft group %s: it waits for %s",
					n.o.SelfID, n.o.Group, name)
			}
		}
		c = firstMembership(n.o.Peers)
	}

	n.configured(c, 0)
	return c.Servers, n.logs.LearnMembers(c)
}

// enterAgain takes the next incarnation; the log stays, and the leader repairs it. After a power cut a member without a
// vote keeps its identity: no commit has relied on the entries that it has forgotten.
func (n *Node) enterAgain(mine peerInfo, group *peerInfo) (bool, error) {
	if n.entering() && !n.forgetful() {
		// It has its next incarnation already, and the leader that is to let it in did not respond this time.
		return n.takePart(mine)
	}

	next := serverid.Incarnation(n.id.ID) + 1
	mute := false
	for _, s := range group.Servers {
		if serverid.Name(s.ID) == n.o.SelfID {
			next = max(next, serverid.Incarnation(s.ID)+1)
			mute = s.ID == n.id.ID && !s.Voter
		}
	}

	// Corruption may have taken the very entry that gave it a vote.
	if mute && n.id.Lost == "" && !n.votedIn(mine.LastIndex) {
		return false, n.become(n.id.ID)
	}
	n.setEntering(true)
	return false, n.become(serverid.New(n.o.SelfID, next))
}

// outdated gives this node amnesia, because the group has a later incarnation of it: an older copy of its directory was
// put back.
func (n *Node) outdated(later string) error {
	if err := n.stopRaft(); err != nil {
		return err
	}
	return n.forget("its directory is older than member " + later)
}

// entering reports whether this node has forgotten and is on its way in again.
func (n *Node) entering() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.id.Entering
}

// setEntering sets identity.Entering in memory. The next save of the identity makes it durable.
func (n *Node) setEntering(yes bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.id.Entering = yes
}

// votedIn reports whether the log of this node gives it a vote. The log has every membership in which its
// acknowledgements counted, as those are synced first.
func (n *Node) votedIn(last uint64) bool {
	servers, err := n.recall(last)
	if err != nil {
		return true
	}
	return slices.ContainsFunc(servers, func(s raft.Server) bool {
		return string(s.ID) == n.id.ID && s.Suffrage == raft.Voter
	})
}
