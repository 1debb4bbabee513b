package lead

import (
	"rmq/internal/replica/status"
	"rmq/replication"
	"rmq/replication/modes"
)

// Role is the place of a node among those that have its log, at one moment.
type Role struct {
	Mode       modes.Mode
	Epoch      int64  // of the master, or the term of raft
	ID         string // of this node
	Leader     string // the leader's id; "": not known
	LeaderAddr string // where clients reach the leader; "": not known
	Why        string // a node that is read-only: the reason and the way out

	// Origin is the same at all nodes of one log. Epochs of different origins do not compare. "": not known.
	Origin string
	// Foreign is set at a member whose log has another origin than its raft group. Clients must not read it.
	Foreign bool
	// Unheard is set at a slave that has had no frame from a master yet.
	Unheard bool
	// Rival is the client address of another master, for which a read-only node waits.
	Rival string

	kind replication.Role
}

func roleOf(st replication.Status) Role {
	return Role{
		Mode:       st.Mode.Properties(),
		Epoch:      st.Epoch,
		ID:         st.ID,
		Leader:     st.Leader,
		LeaderAddr: st.Client,
		Why:        st.Why,
		Origin:     st.Origin,
		Foreign:    st.Foreign,
		Unheard:    st.Role == replication.Follower && st.Quiet < 0,
		Rival:      st.Rival,
		kind:       st.Role,
	}
}

// RoleOf returns the role that a log has now.
func RoleOf(log replication.Log) Role { return roleOf(log.Status()) }

// ParseRole reads the role and the peers of another node from its runtime information. Apache's broker has none.
func ParseRole(info map[string]string) (r Role, peers []replication.Peer, ok bool) {
	st, _, ok := status.ParseInfo(info)
	return roleOf(st), st.Peers, ok
}

// Name returns "leader", "follower" or "read-only".
func (r Role) Name() string { return r.kind.String() }

// IsLeader reports whether the log takes appends.
func (r Role) IsLeader() bool { return r.kind == replication.Leader }

// IsFollower reports whether the log copies another node's, or waits to.
func (r Role) IsFollower() bool { return r.kind == replication.Follower }

// HasLeader reports whether a follower has a leader.
func (r Role) HasLeader() bool { return r.IsFollower() && r.Leader != "" }

// Elected reports whether the other nodes take this one for their leader. Its log may not take appends yet.
func (r Role) Elected() bool { return r.Leader != "" && r.Leader == r.ID }

// OtherLeader returns the client address of the leader, if that is another node. A master that has stepped down stays in
// its own epoch until its successor leads.
func (r Role) OtherLeader() string {
	if r.IsFollower() && r.Leader != r.ID {
		return r.LeaderAddr
	}
	return ""
}

// Same reports whether both roles are of the same kind, under the same leader.
func (r Role) Same(o Role) bool {
	return r.kind == o.kind && r.Epoch == o.Epoch && r.Leader == o.Leader && r.LeaderAddr == o.LeaderAddr
}
