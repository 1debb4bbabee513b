package raftlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/run"
	"rmq/replication/raftlog/internal/repair"
	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/transport"
)

const (
	changeTimeout = 5 * time.Second // of one change of the membership
	admitPause    = 50 * time.Millisecond
)

// peerInfo is the state that nodes exchange outside the raft protocol.
type peerInfo struct {
	Name        string // without the incarnation
	ID          string // with it
	Addr        string // for other nodes
	Client      string // for clients
	Fresh       bool   // it has an empty log and has taken part in no election
	Amnesia     bool   // it may have lost entries that it acknowledged
	Resolved    bool   // it may, but afterTotalPowerLoss lets it continue
	Term        uint64 // of the newest vote
	LastIndex   uint64
	LastTerm    uint64
	Leader      string
	Origin      string `json:",omitempty"`
	Candidate   bool   // it is requesting votes
	Corrupt     bool   // its log has corruption that waits for a repair
	Unfit       bool   `json:",omitempty"` // see [fitness]
	DroppedTo   int64  `json:",omitempty"` // where its log ended before the start truncated a corrupt end
	Servers     []member
	ConfigIndex uint64
	Peers       map[string]string // as configured
}

// member is a [raft.Server] as nodes exchange it.
type member struct {
	ID    string
	Addr  string
	Voter bool
}

func memberOf(s raft.Server) member {
	return member{
		ID:    string(s.ID),
		Addr:  string(s.Address),
		Voter: s.Suffrage == raft.Voter,
	}
}

func (m member) server() raft.Server {
	s := raft.Server{
		ID:       raft.ServerID(m.ID),
		Address:  raft.ServerAddress(m.Addr),
		Suffrage: raft.Nonvoter,
	}
	if m.Voter {
		s.Suffrage = raft.Voter
	}
	return s
}

// join is the request that a leader let a node in.
type join struct{ ID, Addr string }

// look returns the state of this node.
func (n *Node) look() (peerInfo, error) {
	s := peerInfo{
		Name:     n.o.SelfID,
		ID:       n.net.Self(),
		Addr:     n.o.Peers[n.o.SelfID],
		Client:   n.o.Client,
		Amnesia:  n.forgetful() || n.entering(),
		Resolved: n.resolved.Load(),
		Origin:   n.origin.get().ID,
		Peers:    n.o.Peers,
	}
	var err error
	if s.LastIndex, s.LastTerm, err = n.snaps.Last(); err != nil {
		return s, err
	}

	// The other node decides by the answer whether to campaign too, so this does not wait for the disk.
	s.Term = n.votes.Term()
	_, s.Corrupt = n.Unrepaired()
	s.Unfit = n.fitness.unfit(time.Now())
	s.Fresh = s.LastIndex <= 1 && s.Term <= 1
	s.DroppedTo = n.droppedTo()

	if in := n.instance.Load(); in != nil {
		_, id := in.raft.LeaderWithID()
		s.Leader = string(id)
		s.Candidate = in.raft.State() == raft.Candidate
		f := in.raft.GetConfiguration()
		for _, v := range f.Configuration().Servers {
			s.Servers = append(s.Servers, memberOf(v))
		}
	} else {
		n.mu.Lock()
		for _, v := range n.config.Servers {
			s.Servers = append(s.Servers, memberOf(v))
		}
		n.mu.Unlock()
	}
	return s, nil
}

// handle answers the requests of other nodes that are not raft's.
func (n *Node) handle(ctx context.Context, from transport.Hello, k transport.Kind, body []byte) (any, error) {
	switch k {
	case transport.KindPeek:
		var s peerInfo
		if err := json.Unmarshal(body, &s); err != nil {
			return nil, err
		}
		// The request has the same facts about the other node as the answer has about this one.
		n.noteFresh(&s)
		n.disinherit(&s)
		mine, err := n.look()
		if s.Amnesia && mine.Leader == "" && from.Lineage == nil {
			// An older release does not flag its votes. It may have been in the majority that acked what this node lacks.
			n.gaps.pending.raise()
		}
		return mine, err
	case transport.KindJoin:
		var j join
		if err := json.Unmarshal(body, &j); err != nil {
			return nil, err
		}
		return struct{}{}, n.letIn(j)
	case transport.KindSnapshot:
		var s transport.SnapshotOffer
		if err := json.Unmarshal(body, &s); err != nil {
			return nil, err
		}
		return n.install(ctx, from, &s)
	case transport.KindFrame:
		var q repair.FrameQuery
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, err
		}
		return repair.ReadFrame(n.logs, q)
	case transport.KindPing:
		if string(body) == transport.DiskPing {
			return struct{}{}, n.syncForProbe(ctx)
		}
		return n.vitals(), nil
	case transport.KindHash:
		var q repair.HashQuery
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, err
		}
		return repair.Hash(n.logs, q)
	}
	return nil, fmt.Errorf("%w: kind %d", transport.ErrWire, k)
}

// noteFresh notes a node that is as empty as this one.
func (n *Node) noteFresh(s *peerInfo) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.Fresh {
		n.fresh[s.Name] = true
	}
}

// admit makes the node a member of its group: of the one that it was in, of a new one that it starts
// together with all its peers, or of the one that it finds, which lets it in.
//
// A group is started only once every peer has been seen with an empty log since this node was opened. No
// entry can have been committed then that this node, wiped, has helped to commit: the majority had to
// include a peer, whose log is not empty since.
func (n *Node) admit(ctx context.Context) error {
	defer n.poke()
	for ctx.Err() == nil {
		done, err := n.tryAdmit()
		if done {
			n.poke()
			n.correctName(ctx)
			if !n.forgetful() {
				return nil
			}
		}
		if err != nil {
			n.setWhy(err.Error())
		}
		run.Sleep(ctx, admitPause, nil)
	}
	return nil
}

// correctName asks to be let in whenever the leader lists another incarnation of this node. It returns when ctx ends,
// or when the node has found its own identity out of date.
//
// An operator always adds the first incarnation. A node that was removed and added again may have a later one, and may
// never have received its removal. It then counts itself a member and waits, while it refuses the leader's calls.
func (n *Node) correctName(ctx context.Context) {
	for !n.forgetful() {
		select {
		case <-ctx.Done():
			return
		case <-n.net.Misnamed:
		}
		mine, err := n.look()
		if err == nil && mine.Leader == "" && listsOther(n.askAll(mine), mine.ID) {
			_, _ = n.askIn(mine) // after a failure the leader's next call starts another try
		}
		run.Sleep(ctx, admitPause, nil)
	}
}

// listsOther reports whether a leader among others has another incarnation of id as a member.
func listsOther(others map[string]*peerInfo, id string) bool {
	other := func(m member) bool {
		return serverid.Name(m.ID) == serverid.Name(id) && m.ID != id
	}
	for _, s := range others {
		if s.Leader == s.ID && slices.ContainsFunc(s.Servers, other) {
			return true
		}
	}
	return false
}

// tryAdmit makes one attempt. Its error is the reason to try again.
func (n *Node) tryAdmit() (done bool, err error) {
	mine, err := n.look()
	if err != nil {
		return false, err
	}

	if n.net.Self() != "" && !n.forgetful() {
		if n.entering() && !n.isMember() {
			// The nodes that would let it in may have forgotten too.
			if others, err := oneOrigin(n.askAll(mine)); err == nil && !led(others) {
				return n.remember(mine, others)
			}
		}
		return n.takePart(mine)
	}

	// A new node, or one whose acknowledgements may be lost. The others decide: if they have a group, it enters that
	// one under a new identity, so that it cannot vote twice in a term.
	others, err := oneOrigin(n.askAll(mine))
	if err != nil {
		return false, err
	}
	group := found(others)
	switch {
	case n.forgetful():
		return n.remember(mine, others)
	case group != nil && group.seeded():
		return n.joinSeed(group, others)
	case group != nil:
		return n.enterAnew(group)
	}
	return n.bootstrap(mine, others)
}

// takePart starts raft under the identity that the node has, and repeats its request to join until it is a member.
func (n *Node) takePart(mine peerInfo) (bool, error) {
	n.raftMu.Lock()
	n.mu.Lock()
	closing := n.closing
	n.mu.Unlock()
	var err error
	if !closing {
		err = n.startRaft()
	}
	n.raftMu.Unlock()
	if err != nil || closing {
		return closing, err
	}

	// A new identity has to be added by the leader.
	if mine.LastIndex == 0 || !n.isMember() {
		return n.askIn(mine)
	}

	if n.entering() {
		n.setEntering(false)
		if err := n.become(n.net.Self()); err != nil {
			return false, err
		}
	}
	n.setWhy("")
	n.notice()
	return true, nil
}

// led reports whether one of the nodes leads.
func led(others map[string]*peerInfo) bool {
	for _, s := range others {
		if s.Leader != "" && s.Leader == s.ID {
			return true
		}
	}
	return false
}

// isMember reports whether the newest membership on this node has its id.
func (n *Node) isMember() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return hasMember(n.config.Servers, n.id.ID)
}

// hasMember reports whether a member with this id is among servers.
func hasMember(servers []raft.Server, id string) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool {
		return string(s.ID) == id
	})
}

// memberList returns a membership as a text.
func memberList(servers []raft.Server) string {
	var all []string
	for _, s := range servers {
		text := fmt.Sprintf("%s at %s", s.ID, s.Address)
		if s.Suffrage != raft.Voter {
			text += " without a vote"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// askIn sends the leader a request to let this node in.
func (n *Node) askIn(mine peerInfo) (bool, error) {
	for _, s := range n.askAll(mine) {
		if s.Leader == "" || s.Leader != s.ID {
			continue
		}
		for _, m := range s.Servers {
			if serverid.Name(m.ID) == n.o.SelfID && serverid.Incarnation(m.ID) > serverid.Incarnation(n.id.ID) {
				return false, n.outdated(m.ID)
			}
		}

		var ok struct{}
		p := n.net.Peer(raft.ServerID(s.ID), raft.ServerAddress(s.Addr))
		request := join{n.id.ID, mine.Addr}
		err := p.AskWithin(2*changeTimeout, transport.KindJoin, request, &ok)
		if err != nil {
			return false, fmt.Errorf("%s is not let into raft group %s: %w", n.id.ID, n.o.Group, err)
		}
		return false, fmt.Errorf("%s has been let into raft group %s and catches up", n.id.ID, n.o.Group)
	}
	return false, fmt.Errorf("%s waits for a leader of raft group %s to let it in", n.id.ID, n.o.Group)
}

// askAll queries the state of every other peer. Those that do not answer are not among the results.
func (n *Node) askAll(mine peerInfo) map[string]*peerInfo {
	addrs := map[string]string{}
	maps.Copy(addrs, n.o.Peers)
	n.mu.Lock()
	// The log may have members that are not in the file yet, or newer addresses.
	for _, s := range n.config.Servers {
		name := serverid.Name(string(s.ID))
		addrs[name] = string(s.Address)
	}
	n.mu.Unlock()

	type result struct {
		s   peerInfo
		err error
	}
	results := make(chan result, len(addrs))
	asked := 0
	for name, addr := range addrs {
		if name == n.o.SelfID {
			continue
		}
		asked++
		n.group.Go("peek", func(context.Context) error {
			var r result
			r.err = n.net.Named(name, addr).Ask(transport.KindPeek, mine, &r.s)
			if r.err != nil {
				// It may have another incarnation by now.
				p := n.net.Peer(raft.ServerID(name), raft.ServerAddress(addr))
				r.err = p.Ask(transport.KindPeek, mine, &r.s)
			}
			results <- r
			return nil
		})
	}

	all := map[string]*peerInfo{}
	for range asked {
		if r := <-results; r.err == nil {
			n.noteFresh(&r.s)
			n.disinherit(&r.s)
			all[r.s.Name] = &r.s
		}
	}
	return all
}

// found returns the answer with the newest log of those from an existing group, nil if there is none.
func found(others map[string]*peerInfo) *peerInfo {
	var best, leader *peerInfo
	for _, s := range others {
		if s.Fresh || len(s.Servers) == 0 {
			continue
		}
		if s.Leader != "" && s.Leader == s.ID && s.Origin != "" && (leader == nil || s.Term > leader.Term) {
			leader = s
		}
		if best == nil {
			best = s
			continue
		}
		longerInTerm := s.LastTerm == best.LastTerm && s.LastIndex > best.LastIndex
		if s.LastTerm > best.LastTerm || longerInTerm {
			best = s
		}
	}
	if leader != nil && best.Origin == "" {
		return leader // the newer log may be a stranger's
	}
	return best
}

// bootstrap starts a new group, together with all others that are configured.
func (n *Node) bootstrap(mine peerInfo, others map[string]*peerInfo) (bool, error) {
	// With different lists two groups could form side by side.
	for name, s := range others {
		if !maps.Equal(s.Peers, n.o.Peers) {
			return false, fmt.Errorf("dLegerPeers of %s is %s, of %s %s: make them equal, no raft group is started before",
				n.o.SelfID, peerList(n.o.Peers), name, peerList(s.Peers))
		}
	}

	n.mu.Lock()
	var missing []string
	for name := range n.o.Peers {
		if name != n.o.SelfID && !n.fresh[name] {
			missing = append(missing, name)
		}
	}
	n.mu.Unlock()
	if len(missing) > 0 {
		return false, fmt.Errorf("raft group %s is started once all of %s have been seen; %v not yet",
			n.o.Group, peerList(n.o.Peers), missing)
	}

	if mine.LastIndex == 0 {
		c := firstMembership(n.o.Peers)
		conf := n.raftConfig()
		conf.LocalID = raft.ServerID(serverid.New(n.o.SelfID, 1))
		logs := timedLog{
			LogStore: n.logs,
			votes:    n.votes,
			took:     &n.hops.Append,
			since:    &n.storing,
			disk:     &n.disk,
		}
		if err := raft.BootstrapCluster(conf, logs, n.votes, n.snaps, nil, c); err != nil {
			return false, fmt.Errorf("start raft group %s: %w", n.o.Group, err)
		}
	}
	return false, n.become(serverid.New(n.o.SelfID, 1))
}

// become takes an identity; the next attempt takes part under it.
func (n *Node) become(id string) error {
	n.mu.Lock()
	err := n.id.become(id, &n.o)
	n.mu.Unlock()
	if err == nil {
		n.net.SetID(id)
		n.o.Logger.Info("raft identity", "group", n.o.Group, "id", id)
	}
	return err
}

// forgetful reports whether the node may have lost acknowledged entries, and has no new identity yet.
func (n *Node) forgetful() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.id.amnesia
}

// enterAnew chooses the identity under which a node without a log enters a group: its next incarnation,
// unless the present one has no vote that could be cast twice.
func (n *Node) enterAnew(group *peerInfo) (bool, error) {
	next := 1
	known := false
	for _, s := range group.Servers {
		if serverid.Name(s.ID) != n.o.SelfID {
			continue
		}
		known = true
		next = serverid.Incarnation(s.ID)
		if s.Voter {
			next++
		}
		if s.Addr != n.o.Peers[n.o.SelfID] {
			return false, fmt.Errorf("raft group %s knows %s at %s, dLegerPeers gives it %s: "+
				"correct the file, or remove the member and add it again (mqadmin raftPeer)",
				n.o.Group, s.ID, s.Addr, n.o.Peers[n.o.SelfID])
		}
	}

	_, listed := group.Peers[n.o.SelfID]
	if !known && !listed {
		return false, fmt.Errorf("raft group %s exists and %s is not a member: mqadmin raftPeer add", n.o.Group, n.o.SelfID)
	}
	if !known {
		next = 2 // it may have been removed on the way in
	}
	return false, n.become(serverid.New(n.o.SelfID, next))
}

// notice logs a difference between the peers in the file and those in the log. The log counts.
func (n *Node) notice() {
	n.mu.Lock()
	servers := n.config.Servers
	n.mu.Unlock()

	inLog := map[string]string{}
	for _, s := range servers {
		name := serverid.Name(string(s.ID))
		inLog[name] = string(s.Address)
	}
	if !maps.Equal(inLog, n.o.Peers) {
		n.o.Logger.Warn("dLegerPeers differs from the membership that the raft group has agreed on, which rules: "+
			"bring the file up to date",
			"file", peerList(n.o.Peers), "group", peerList(inLog))
	}
}

// configured makes c this node's view of the membership, and connects to its members. It ignores an empty one.
func (n *Node) configured(c raft.Configuration, _ uint64) {
	if len(c.Servers) == 0 {
		return
	}

	keep := map[raft.ServerID]bool{}
	self := n.net.Self()
	for _, s := range c.Servers {
		if string(s.ID) != self {
			keep[s.ID] = true
			n.net.Peer(s.ID, s.Address)
		}
	}
	n.net.Retain(keep) // connections to removed members end

	n.mu.Lock()
	n.config = c
	n.mu.Unlock()
	n.poke()
}

// letIn adds a node to the group and removes its earlier incarnation. The new one has no vote until it has caught up.
func (n *Node) letIn(j join) error {
	t := n.prop.current()
	if t == nil {
		return n.notLeader()
	}

	n.changing.Lock()
	defer n.changing.Unlock()

	name := serverid.Name(j.ID)
	_, known := n.o.Peers[name]
	for _, s := range t.in.servers() {
		if serverid.Name(string(s.ID)) != name {
			continue
		}
		known = true
		if string(s.ID) == j.ID {
			return nil
		}
		if serverid.Incarnation(string(s.ID)) > serverid.Incarnation(j.ID) {
			return fmt.Errorf("%s is older than member %s: an older copy of its directory was put back",
				j.ID, s.ID)
		}
		if s.Suffrage == raft.Voter {
			n.o.Logger.Warn("a member comes back without its memory: its new incarnation takes the place of the old one",
				"old", s.ID, "new", j.ID)
			// Take its vote first, which operators cannot do. If this leader dies between the next two changes,
			// the lost vote shows the next leader that the member was being let in.
			demote := func(r *raft.Raft) raft.Future {
				return r.DemoteVoter(s.ID, 0, changeTimeout)
			}
			if err := n.change(t, demote); err != nil {
				return err
			}
		}

		// First removed, then added: with both in the group one machine would count twice.
		remove := func(r *raft.Raft) raft.Future {
			return r.RemoveServer(s.ID, 0, changeTimeout)
		}
		if err := n.change(t, remove); err != nil {
			return err
		}
	}

	if !known && !n.logs.Members().Returns(name) {
		return fmt.Errorf("%s is not a member of raft group %s: mqadmin raftPeer add", name, n.o.Group)
	}
	return n.change(t, func(r *raft.Raft) raft.Future {
		return r.AddNonvoter(raft.ServerID(j.ID), raft.ServerAddress(j.Addr), 0, changeTimeout)
	})
}

// change makes one change of the membership.
func (n *Node) change(t *leadership, f func(*raft.Raft) raft.Future) error {
	err := t.in.do(f)
	if errors.Is(err, raft.ErrEnqueueTimeout) {
		return fmt.Errorf("another change of the membership has not been committed for %v: check the other nodes",
			changeTimeout)
	}
	return n.outcome(err)
}

// AddPeer implements [replication.Group].
func (n *Node) AddPeer(_ context.Context, id, addr string) error {
	t := n.prop.current()
	if t == nil {
		return n.notLeader()
	}
	n.changing.Lock()
	defer n.changing.Unlock()

	if !validName(id) {
		return fmt.Errorf("peer id %q: use letters, digits, '.', '_' and '-'", id)
	}
	for _, s := range t.in.servers() {
		switch {
		case serverid.Name(string(s.ID)) == id:
			return fmt.Errorf("%s is a member already, as %s at %s", id, s.ID, s.Address)
		case string(s.Address) == addr:
			return fmt.Errorf("%s is the address of member %s", addr, s.ID)
		}
	}
	return n.change(t, func(r *raft.Raft) raft.Future {
		first := raft.ServerID(serverid.New(id, 1))
		return r.AddNonvoter(first, raft.ServerAddress(addr), 0, changeTimeout)
	})
}

// PromotePeer implements [replication.Group]. It refuses a peer that lags by more than the window.
func (n *Node) PromotePeer(_ context.Context, id string) error {
	t := n.prop.current()
	if t == nil {
		return n.notLeader()
	}
	n.changing.Lock()
	defer n.changing.Unlock()

	s, err := t.member(id)
	if err != nil {
		return err
	}
	if s.Suffrage == raft.Voter {
		return nil
	}

	lag, ok := n.lag(s)
	switch {
	case !ok:
		return fmt.Errorf("%s at %s does not respond: start it, and promote it once it has caught up (mqadmin raftStatus)",
			s.ID, s.Address)
	case lag > n.o.Window:
		return fmt.Errorf("%s has not caught up, it lags by %d bytes: try again once it has (mqadmin raftStatus)",
			s.ID, lag)
	}
	return n.change(t, func(r *raft.Raft) raft.Future {
		return r.AddVoter(s.ID, s.Address, 0, changeTimeout)
	})
}

// RemovePeer implements [replication.Group].
func (n *Node) RemovePeer(_ context.Context, id string) error {
	t := n.prop.current()
	if t == nil {
		return n.notLeader()
	}
	n.changing.Lock()
	defer n.changing.Unlock()

	s, err := t.member(id)
	if err != nil {
		return err
	}
	return n.change(t, func(r *raft.Raft) raft.Future {
		return r.RemoveServer(s.ID, 0, changeTimeout)
	})
}

// member finds a member by its id, with or without incarnation.
func (t *leadership) member(id string) (raft.Server, error) {
	servers := t.in.servers()
	for _, s := range servers {
		if string(s.ID) == id || serverid.Name(string(s.ID)) == id {
			return s, nil
		}
	}
	return raft.Server{}, fmt.Errorf("%s is not a member of the raft group: they are %s", id, memberList(servers))
}

// lag returns by how many bytes a peer lags; false if it is not connected.
func (n *Node) lag(s raft.Server) (int64, bool) {
	p := n.net.Peer(s.ID, s.Address)
	written := p.Written.Load()
	heard := time.Unix(0, p.Heard.Load())
	quiet := time.Since(heard)
	behind := max(0, n.Written()-written)
	return behind, p.Online() && written > 0 && quiet < n.heartbeat()
}

// reinstate gives a vote to each new incarnation that has caught up and replaces a voter. A member that an operator
// has added without a vote stays so.
func (n *Node) reinstate(t *leadership) {
	for _, s := range t.in.servers() {
		id := string(s.ID)
		if s.Suffrage == raft.Voter || serverid.Incarnation(id) < 2 {
			continue
		}
		if !n.logs.Members().Voted(serverid.Name(id)) {
			continue
		}

		lag, ok := n.lag(s)
		if ok && lag <= n.o.Window/4 {
			n.o.Logger.Info("a member has caught up and votes again", "id", s.ID)
			if err := n.PromotePeer(t.ctx, id); err != nil {
				n.o.Logger.Warn("promote", "id", s.ID, "error", err)
			}
		}
	}
}
