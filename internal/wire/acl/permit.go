package acl

import (
	"encoding/json"
	"net/netip"
)

// Permit is a copy of the rights that the user of one connection has at one node: the body of the response to
// GET_PERMIT. The console chooses by it what to show. It has no secret, and proves nothing to a node.
type Permit struct {
	Required  bool   `json:"required"`  // the node requires users
	User      string `json:"user"`      // "" if the request was not authenticated
	Super     bool   `json:"super"`     // a super user or a node
	Authorize bool   `json:"authorize"` // policies apply
	Cluster   string `json:"cluster"`

	From    netip.Addr      `json:"from"`
	Claimed netip.Addr      `json:"claimed"`         // see [Session.Claimed]
	Table   json.RawMessage `json:"table,omitempty"` // of this user alone, with a placeholder for its password

	who *user
}

// Permit encodes the rights of the sender of the request that was checked last.
func (s *Session) Permit() ([]byte, error) {
	p := Permit{Required: s.checked != nil, User: s.User()}
	if p.User == "" {
		return json.Marshal(p)
	}
	p.Super = s.Node() || s.who.super
	p.Authorize = s.checked.Authorize
	p.Cluster = s.checked.Cluster
	p.From = s.From
	p.Claimed = s.Claimed
	if !p.Super {
		u := *s.who
		u.password = "withheld"
		p.Table = new(Table).with(&u).Encode()
	}
	return json.Marshal(p)
}

// ParsePermit reads the result of [Session.Permit].
func ParsePermit(body []byte) (*Permit, error) {
	p := &Permit{}
	if err := json.Unmarshal(body, p); err != nil {
		return nil, err
	}
	if p.Table == nil {
		return p, nil
	}
	t, err := ParseTable(p.Table)
	if err != nil {
		return nil, err
	}
	p.who = t.users[p.User]
	return p, nil
}

// Allows reports whether the user may do at least one of the actions with a resource. The cluster needs no name.
func (p *Permit) Allows(t ResourceType, name string, oneOf Actions) bool {
	if p.Super || p.who == nil {
		return p.Super
	}
	if !p.Authorize {
		return true
	}
	// Each action counts by itself, so that a Deny of one does not hide a resource from a user with another.
	for rest := oneOf; rest != 0; rest &= rest - 1 {
		n := Need{Type: t, Name: []byte(name), Actions: rest & -rest}
		if t == ClusterResource {
			n.Name = []byte(p.Cluster)
		}
		if t == TopicResource {
			n = topic(n.Name, n.Actions)
			n.Actions &^= unlessDenied // a topic that all users share is not this user's own
		}
		if p.who.allows(n, p.From) && (!p.Claimed.IsValid() || p.who.allows(n, p.Claimed)) {
			return true
		}
	}
	return false
}

// AllowsSome is [Permit.Allows] for at least one name.
func (p *Permit) AllowsSome(t ResourceType, oneOf Actions) bool {
	if p.Allows(t, "any", oneOf) {
		return true
	}
	if p.who == nil {
		return false
	}
	for _, entries := range p.who.policies {
		for _, e := range entries {
			if p.Allows(t, e.resource.Name, oneOf) {
				return true
			}
		}
	}
	return false
}
