package identity

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

const (
	// ChangeTimeout bounds one change of the membership.
	ChangeTimeout = 5 * time.Second
	admitPause    = 50 * time.Millisecond
)

// Join is the request that a leader let a node in.
type Join struct{ ID, Addr string }

// Raft starts and stops the library on this node.
type Raft interface {
	// Bootstrap writes the first entry of a new group.
	Bootstrap(id string, c raft.Configuration) error
	// Start does nothing if it runs. It returns [transport.ErrNotReady] once the node closes.
	Start() error
	Stop() error
	// Describe adds the leader, the newest membership and the node's fitness to lead.
	Describe(*PeerInfo)
}

// Admission decides under which incarnation this node takes part, and from when on. Set all exported fields before
// the first call.
type Admission struct {
	Options
	Self    *Self
	Screen  *Screen
	Members *Membership
	Log     *storage.LogStore
	Votes   *storage.StableStore
	Snaps   *storage.SnapshotStore
	Net     *transport.Network
	Raft    Raft
	// Waiting receives the reason why the node takes no part, and "" once it does.
	Waiting func(why string)
	// Gap is called before the node votes in spite of its amnesia.
	Gap func()

	fresh sync.Map // the names of peers that were seen with an empty log
}

// Run makes the node a member of its group: of the one that it was in, of a new one that it starts
// together with all its peers, or of the one that it finds, which lets it in.
//
// A group is started only once every peer has been seen with an empty log since this node was opened. No
// entry can have been committed then that this node, wiped, has helped to commit: the majority had to
// include a peer, whose log is not empty since.
func (a *Admission) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		done, err := a.tryAdmit()
		if done {
			a.correctName(ctx)
			if !a.Self.Forgetful() {
				return nil
			}
		}
		if err != nil {
			a.Waiting(err.Error())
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
func (a *Admission) correctName(ctx context.Context) {
	for !a.Self.Forgetful() {
		select {
		case <-ctx.Done():
			return
		case <-a.Net.Misnamed:
		}
		mine, err := a.Look()
		if err == nil && mine.Leader == "" && listsOther(a.askAll(mine), mine.ID) {
			_, _ = a.askIn(mine) // after a failure the leader's next call starts another try
		}
		run.Sleep(ctx, admitPause, nil)
	}
}

// tryAdmit makes one attempt. Its error is the reason to try again.
func (a *Admission) tryAdmit() (done bool, err error) {
	mine, err := a.Look()
	if err != nil {
		return false, err
	}

	if a.Net.Self() != "" && !a.Self.Forgetful() {
		if a.Self.Entering() && !a.Members.HasSelf() {
			// The nodes that would let it in may have forgotten too.
			if others, err := oneOrigin(a.askAll(mine)); err == nil && leaderAmong(others) == nil {
				return a.remember(mine, others)
			}
		}
		return a.takePart(mine)
	}

	// A new node, or one whose acknowledgements may be lost. The others decide: if they have a group, it enters that
	// one under a new identity, so that it cannot vote twice in a term.
	others, err := oneOrigin(a.askAll(mine))
	if err != nil {
		return false, err
	}
	group := found(others)
	switch {
	case a.Self.Forgetful():
		return a.remember(mine, others)
	case group != nil && group.seeded():
		return a.joinSeed(group, others)
	case group != nil:
		return a.enterAnew(group)
	}
	return a.bootstrap(mine, others)
}

// takePart starts raft under the identity that the node has, and repeats its request to join until it is a member.
func (a *Admission) takePart(mine PeerInfo) (bool, error) {
	if err := a.Raft.Start(); errors.Is(err, transport.ErrNotReady) {
		return true, nil
	} else if err != nil {
		return false, err
	}

	// A new identity has to be added by the leader.
	if mine.LastIndex == 0 || !a.Members.HasSelf() {
		return a.askIn(mine)
	}

	if a.Self.Entering() {
		a.Self.setEntering(false)
		if err := a.become(a.Net.Self()); err != nil {
			return false, err
		}
	}
	a.Waiting("")
	a.Members.notice()
	return true, nil
}

// askIn sends the leader a request to let this node in.
func (a *Admission) askIn(mine PeerInfo) (bool, error) {
	id := a.Self.ID()
	leader := leaderAmong(a.askAll(mine))
	if leader == nil {
		return false, fmt.Errorf("%s waits for a leader of raft group %s to let it in", id, a.Group)
	}
	if m, _ := leader.member(a.Name); serverid.Incarnation(m.ID) > serverid.Incarnation(id) {
		return false, a.outdated(m.ID)
	}

	p := a.Net.Peer(raft.ServerID(leader.ID), raft.ServerAddress(leader.Addr))
	if err := p.AskWithin(2*ChangeTimeout, transport.KindJoin, Join{id, mine.Addr}, &struct{}{}); err != nil {
		return false, fmt.Errorf("%s is not let into raft group %s: %w", id, a.Group, err)
	}
	return false, fmt.Errorf("%s has been let into raft group %s and catches up", id, a.Group)
}

// bootstrap starts a new group, together with all others that are configured.
func (a *Admission) bootstrap(mine PeerInfo, others map[string]*PeerInfo) (bool, error) {
	// With different lists two groups could form side by side.
	for name, s := range others {
		if !maps.Equal(s.Peers, a.Peers) {
			return false, fmt.Errorf("dLegerPeers of %s is %s, of %s %s: make them equal, no raft group is started before",
				a.Name, PeerList(a.Peers), name, PeerList(s.Peers))
		}
	}

	var missing []string
	for name := range a.Peers {
		if _, seen := a.fresh.Load(name); name != a.Name && !seen {
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		return false, fmt.Errorf("raft group %s is started once all of %s have been seen; %v not yet",
			a.Group, PeerList(a.Peers), missing)
	}

	if mine.LastIndex == 0 {
		if err := a.Raft.Bootstrap(serverid.New(a.Name, 1), FirstMembership(a.Peers)); err != nil {
			return false, fmt.Errorf("start raft group %s: %w", a.Group, err)
		}
	}
	return false, a.become(serverid.New(a.Name, 1))
}

// become takes an identity; the next attempt takes part under it.
func (a *Admission) become(id string) error {
	err := a.Self.Become(id)
	if err == nil {
		a.Net.SetID(id)
		a.Logger.Info("raft identity", "group", a.Group, "id", id)
	}
	return err
}

// enterAnew chooses the identity under which a node without a log enters a group: its next incarnation,
// unless the present one has no vote that could be cast twice.
func (a *Admission) enterAnew(group *PeerInfo) (bool, error) {
	m, known := group.member(a.Name)
	_, listed := group.Peers[a.Name]
	next := serverid.Incarnation(m.ID)
	switch {
	case !known && !listed:
		return false, fmt.Errorf("raft group %s exists and %s is not a member: mqadmin raftPeer add", a.Group, a.Name)
	case !known:
		next = 2 // it may have been removed on the way in
	case m.Addr != a.Peers[a.Name]:
		return false, fmt.Errorf("raft group %s knows %s at %s, dLegerPeers gives it %s: "+
			"correct the file, or remove the member and add it again (mqadmin raftPeer)",
			a.Group, m.ID, m.Addr, a.Peers[a.Name])
	case m.Voter:
		next++
	}
	return false, a.become(serverid.New(a.Name, next))
}

// joinSeed makes an empty node the first incarnation of its member, which the seed counts as a voter. seed has the
// newest log among others.
//
// As for a new group, every peer must answer. If none has an entry of a leader, nothing was committed with the help of
// this node, and its earlier votes can only have been for the seed.
func (a *Admission) joinSeed(seed *PeerInfo, others map[string]*PeerInfo) (bool, error) {
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(a.Peers)) {
		if name != a.Name && others[name] == nil {
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		return false, fmt.Errorf("raft group %s is started once all of %s have been seen; %v not yet",
			a.Group, PeerList(a.Peers), missing)
	}

	self := Member{
		ID:    serverid.New(a.Name, 1),
		Addr:  a.Peers[a.Name],
		Voter: true,
	}
	if !slices.Contains(seed.Servers, self) {
		return false, fmt.Errorf("the store of %s was converted for a raft group without %s at %s: "+
			"correct dLegerPeers, or convert it again", seed.Name, a.Name, self.Addr)
	}
	return false, a.become(self.ID)
}
