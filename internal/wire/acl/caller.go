package acl

import (
	"net/netip"

	"rmq/internal/wire/codec"
)

// Caller is the sender of a request that [Guard.Check] let pass. It decides about the topics that are found only while the
// request is served, by the rules of the time when it was made. The zero value may do everything.
type Caller struct {
	rules   *Rules
	who     *user // nil: policies do not apply
	from    netip.Addr
	claimed netip.Addr
}

// Caller returns the sender of req. from and claimed are as in [Session].
func (g *Guard) Caller(req *codec.Command, from, claimed netip.Addr) Caller {
	r := g.rules.Load()
	if r.unlimited(req) {
		return Caller{}
	}
	return r.Caller(req.GetString(fieldAccessKey), from, claimed)
}

// Caller returns the user or node of a name. An unknown or disabled user may do nothing. r may be nil.
func (r *Rules) Caller(name string, from, claimed netip.Addr) Caller {
	if r == nil || len(r.Nodes.Secrets(name)) > 0 {
		return Caller{}
	}
	u := r.Table.users[name]
	switch {
	case u == nil:
		u = &user{name: name, disabled: true}
	case u.disabled:
	case u.super, !r.Authorize:
		return Caller{}
	}
	return Caller{rules: r, who: u, from: from, claimed: claimed}
}

// Caller returns the sender of the last request that was checked, without a lookup.
func (s *Session) Caller() Caller {
	if !s.limited {
		return Caller{}
	}
	return Caller{rules: s.rules, who: s.who, from: s.From, claimed: s.Claimed}
}

// Limited reports whether anything may be denied to c.
func (c Caller) Limited() bool {
	return c.who != nil
}

// CheckTopic returns nil if c may do one of the actions with a topic.
func (c Caller) CheckTopic(name []byte, oneOf Actions) *Refusal {
	return c.check(topic(name, oneOf))
}

// CheckGroup returns nil if c may do one of the actions with a consumer group.
func (c Caller) CheckGroup(name []byte, oneOf Actions) *Refusal {
	return c.check(group(name, oneOf))
}

// CheckMessage returns nil if c may do one of the actions with a message that belongs to a topic.
func (c Caller) CheckMessage(topic []byte, oneOf Actions) *Refusal {
	if IsShared(topic) || isBookkeeping(TopicResource, topic) {
		oneOf &^= Get // the right to look into such a topic does not cover records without another owner
	}
	return c.CheckTopic(topic, oneOf)
}

// CheckAutoCreate returns nil if a send of c may create its topic.
func (c Caller) CheckAutoCreate() *Refusal {
	return c.CheckTopic([]byte(templateTopic), Pub)
}

func (c Caller) check(n Need) *Refusal {
	switch {
	case c.who == nil:
		return nil
	case c.who.disabled:
		return &Refusal{badKeys, "user " + c.who.name + " is deleted or disabled"}
	}
	s := Session{From: c.from, Claimed: c.claimed, rules: c.rules, key: c.who.name, who: c.who}
	return s.allowed([]Need{n})
}
