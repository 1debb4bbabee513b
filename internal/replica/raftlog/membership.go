package raftlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/repair"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// handle answers the requests of other nodes that are not raft's.
func (n *Node) handle(ctx context.Context, from transport.Hello, k transport.Kind, body []byte) (any, error) {
	switch k {
	case transport.KindPeek:
		return decoded(body, func(s identity.PeerInfo) (any, error) {
			// The request has the same facts about the other node as the answer has about this one.
			n.admission.Observe(&s)
			return n.admission.Look()
		})
	case transport.KindJoin:
		return decoded(body, func(j identity.Join) (any, error) { return struct{}{}, n.letIn(j) })
	case transport.KindSnapshot:
		return decoded(body, func(s transport.SnapshotOffer) (any, error) { return n.install(ctx, from, &s) })
	case transport.KindPing:
		if string(body) == transport.DiskPing {
			return struct{}{}, n.disk.Sync(ctx)
		}
		return n.vitals(), nil
	case transport.KindHash:
		return decoded(body, func(q repair.HashQuery) (any, error) { return repair.Hash(n.logs, q) })
	}
	return nil, fmt.Errorf("%w: kind %d", transport.ErrWire, k)
}

// decoded calls serve with the request in body.
func decoded[Q any](body []byte, serve func(Q) (any, error)) (any, error) {
	var q Q
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	return serve(q)
}

// letIn adds a node to the group and removes its earlier incarnation. The new one has no vote until it has caught up.
func (n *Node) letIn(j identity.Join) error {
	t := n.prop.current()
	if t == nil {
		return n.notLeader()
	}

	n.changing.Lock()
	defer n.changing.Unlock()

	name := serverid.Name(j.ID)
	_, known := n.o.Peers[name]
	if s, ok := serverid.Find(t.in.servers(), name); ok {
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
			if err := n.change(t, raft.DemoteVoter, s.ID, ""); err != nil {
				return err
			}
		}

		// First removed, then added: with both in the group one machine would count twice.
		if err := n.change(t, raft.RemoveServer, s.ID, ""); err != nil {
			return err
		}
	}

	if !known && !storage.Members(n.logs).Returns(name) {
		return fmt.Errorf("%s is not a member of raft group %s: mqadmin raftPeer add", name, n.o.Group)
	}
	return n.change(t, raft.AddNonvoter, raft.ServerID(j.ID), raft.ServerAddress(j.Addr))
}

// change makes one change of the membership. Only the commands that add a member use addr.
func (n *Node) change(t *tenure, cmd raft.ConfigurationChangeCommand, id raft.ServerID, addr raft.ServerAddress) error {
	err := t.in.do(func(r *raft.Raft) raft.Future {
		switch cmd {
		case raft.AddVoter:
			return r.AddVoter(id, addr, 0, identity.ChangeTimeout)
		case raft.DemoteVoter:
			return r.DemoteVoter(id, 0, identity.ChangeTimeout)
		case raft.RemoveServer:
			return r.RemoveServer(id, 0, identity.ChangeTimeout)
		default:
			return r.AddNonvoter(id, addr, 0, identity.ChangeTimeout)
		}
	})
	if errors.Is(err, raft.ErrEnqueueTimeout) {
		return fmt.Errorf("another change of the membership has not been committed for %v: check the other nodes",
			identity.ChangeTimeout)
	}
	return n.outcome(err)
}

// AddPeer implements [control.Group].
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
	return n.change(t, raft.AddNonvoter, raft.ServerID(serverid.New(id, 1)), raft.ServerAddress(addr))
}

// PromotePeer implements [control.Group]. It refuses a peer that lags by more than the window.
func (n *Node) PromotePeer(_ context.Context, id string) error {
	return n.changeMember(id, n.promote)
}

func (n *Node) promote(t *tenure, s raft.Server) error {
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
	return n.change(t, raft.AddVoter, s.ID, s.Address)
}

// RemovePeer implements [control.Group].
func (n *Node) RemovePeer(_ context.Context, id string) error {
	return n.changeMember(id, func(t *tenure, s raft.Server) error { return n.change(t, raft.RemoveServer, s.ID, "") })
}

// changeMember calls f with a member, while this node leads and makes no other change.
func (n *Node) changeMember(id string, f func(t *tenure, s raft.Server) error) error {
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
	return f(t, s)
}

// member finds a member by its id, with or without incarnation.
func (t *tenure) member(id string) (raft.Server, error) {
	servers := t.in.servers()
	for _, s := range servers {
		if string(s.ID) == id || serverid.Name(string(s.ID)) == id {
			return s, nil
		}
	}
	return raft.Server{}, fmt.Errorf("%s is not a member of the raft group: they are %s", id, identity.MemberList(servers))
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

// duties runs the periodic work of a leader: it promotes members that have caught up, and compares the logs.
func (n *Node) duties(ctx context.Context) error {
	for run.Sleep(ctx, n.o.times.Review, nil) {
		if t := n.prop.current(); t != nil {
			n.reinstate(t)
			n.audit(t.in)
		}
	}
	return nil
}

// reinstate gives a vote to each new incarnation that has caught up and replaces a voter. A member that an operator
// has added without a vote stays so.
func (n *Node) reinstate(t *tenure) {
	for _, s := range t.in.servers() {
		id := string(s.ID)
		if s.Suffrage == raft.Voter || serverid.Incarnation(id) < 2 {
			continue
		}
		if !storage.Members(n.logs).Voted(serverid.Name(id)) {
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

// followMoves puts the new addresses of members into the log while this node leads.
func (n *Node) followMoves(ctx context.Context) error {
	for range run.Ticks(ctx, n.o.times.Review) {
		t := n.prop.current()
		if t == nil {
			continue
		}
		for _, s := range t.in.servers() {
			// The wait outlasts the lease: if this node still leads then, it has a majority without the old address.
			moved := n.net.NewAddress(t.ctx, serverid.Name(string(s.ID)), 3*n.heartbeat())
			if err := n.readdress(t, s, moved); err != nil && t.ctx.Err() == nil {
				n.o.Logger.Warn("cannot record the new address of a raft member", "id", s.ID, "error", err)
			}
		}
	}
	return nil
}

// readdress records the address moved for s. With "" it only completes a swap, see [identity.Readdress].
func (n *Node) readdress(t *tenure, s raft.Server, moved string) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	servers := t.in.servers()
	addr := identity.Readdress(servers, s, moved)
	if addr == s.Address || !slices.Contains(servers, s) {
		return nil
	}
	err := n.change(t, raft.AddNonvoter, s.ID, addr) // a voter keeps its vote
	if err == nil && moved != "" {
		n.o.Logger.Info("raft member has moved", "group", n.o.Group, "id", s.ID, "from", s.Address, "to", moved)
	}
	return err
}
