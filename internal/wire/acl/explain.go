package acl

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Explain is the right of CHECK_ACL. Users need no policy to check their own rights.
var Explain = From(func(needs []Need, req *codec.Command) ([]Need, error) {
	if name := req.GetString("username"); name != "" && name == req.GetString(fieldAccessKey) {
		return needs, nil
	}
	return Cluster(Get).Needs(needs, req)
})

// Explain answers CHECK_ACL by the rules in force.
func (g *Guard) Explain(req *codec.Command) *codec.Command {
	q, err := parseQuestion(req)
	if err != nil {
		return codec.NewResponse(req, protocol.ResponseInvalidParameter, err.Error())
	}
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	resp.Body = codec.EncodeBody(g.Rules().explain(q))
	return resp
}

// question is a parsed CHECK_ACL.
type question struct {
	user string
	need Need
	from netip.Addr
}

func parseQuestion(req *codec.Command) (q question, err error) {
	var h codec.CheckACLHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return q, err
	}
	q = question{user: h.Username, from: Hidden}
	if h.SourceIP != "" {
		if q.from, err = netip.ParseAddr(h.SourceIP); err != nil {
			return q, fmt.Errorf("source address %q: want one such as 10.0.0.1", h.SourceIP)
		}
		q.from = q.from.Unmap()
	}
	action, err := ParseActions([]string{h.Action})
	if err != nil || action == All {
		return q, fmt.Errorf("action %q: want one of %s", h.Action, strings.Join(actionNames[:], ", "))
	}

	r, err := ParseResource(h.Resource)
	switch {
	case r.Type == ClusterResource:
		q.need = Need{ClusterResource, nil, action}
	case r.Type == TopicResource && r.Pattern == Literal:
		q.need = topic([]byte(r.Name), action)
	case r.Type == GroupResource && r.Pattern == Literal:
		q.need = group([]byte(r.Name), action)
	case err == nil:
		err = fmt.Errorf("resource %q: want one topic or group, such as Topic:orders, or Cluster:*", h.Resource)
	}
	return q, err
}

// explain decides as for a request, and adds the reason. r may be nil.
func (r *Rules) explain(q question) codec.ACLVerdict {
	c := r.Caller(q.user, q.from, netip.Addr{})
	v := codec.ACLVerdict{Allowed: c.check(q.need) == nil}
	switch {
	case r == nil:
		v.Reason = "authenticationEnabled is false"
	case len(r.Nodes.Secrets(q.user)) > 0:
		v.Reason = "the access key of the node secret"
	case r.Table.users[q.user] == nil:
		v.Reason = "there is no such user"
	case r.Table.users[q.user].disabled:
		v.Reason = "the user is disabled"
	case !r.Authorize:
		v.Reason = "authorizationEnabled is false"
	case !c.Limited():
		v.Reason = "a super user"
	default:
		if q.need.Type == ClusterResource {
			q.need.Name = []byte(r.Cluster)
		}
		c.who.explain(q, &v)
	}
	return v
}

// explain adds the policy that decides to v.
func (u *user) explain(q question, v *codec.ACLVerdict) {
	n := q.need
	switch d := u.decide(n, q.from); {
	case d.by != nil:
		policy := d.by.info()
		v.Policy = &policy
		v.PolicyType = policyTypes[d.kind]
		v.Reason = fmt.Sprintf("%s policy %s %s on %s", v.PolicyType, d.by.decision, d.by.actions, d.by.resource)
		if len(policy.SourceIPs) > 0 {
			v.Reason += " from " + strings.Join(policy.SourceIPs, ",")
		}
	case d.allowed:
		v.Reason = "no policy denies it by name"
	case isBookkeeping(n.Type, n.Name) && n.Actions&onBookkeeping == 0:
		v.Reason = "the broker's own records are for super users only"
	default:
		v.Reason = fmt.Sprintf("no policy matches %s on %s:%s", n.Actions, n.Type, n.Name)
	}

	byAddress := func(e entry) bool {
		return len(e.from) > 0 && e.actions&n.Actions != 0 && e.resource.Matches(n.Type, n.Name)
	}
	if q.from == Hidden && slices.ContainsFunc(slices.Concat(u.policies[:]...), byAddress) {
		v.Reason += "; it may depend on the client's address: give one"
	}
}
