package acl

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"rmq/internal/wire/codec"
)

// usedActions are the actions that requests need on each type of resource.
var usedActions = map[ResourceType]Actions{
	AnyResource:     All,
	ClusterResource: Update | Get | List,
	TopicResource:   All &^ List,
	GroupResource:   All &^ (Pub | List),
}

// possibleName matches the names of topics and groups. Apache's broker puts a plus into some retry topics.
var possibleName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[%|+\w-]{0,255}$`) }) // costly

// Intended returns the resources that were probably meant by one that no request has, and nil for any other.
func (r Resource) Intended() (all []Resource) {
	group, isRetry := strings.CutPrefix(r.Name, string(retryPrefix))
	switch {
	case r.Type == NamespaceResource && r.Pattern == Literal:
		return []Resource{{TopicResource, r.Name + "%", Prefixed}, {GroupResource, r.Name + "%", Prefixed}}
	case r.Type == NamespaceResource:
		return []Resource{{TopicResource, r.Name, r.Pattern}, {GroupResource, r.Name, r.Pattern}}
	case r.Type == ClusterResource:
	case !possibleName().MatchString(r.Name):
		for _, name := range strings.FieldsFunc(r.Name, func(c rune) bool { return !possibleName().MatchString(string(c)) }) {
			all = append(all, Resource{r.Type, name, r.Pattern})
		}
	case isRetry:
		return []Resource{{GroupResource, group, r.Pattern}}
	}
	return all
}

// includes reports whether r matches every name that o matches.
func (r Resource) includes(o Resource) bool {
	return r.Matches(o.Type, []byte(o.Name)) && (r.Pattern != Literal || o.Pattern == Literal)
}

// whyNoMatch returns why no request can match e at s, or "". s is nil for any server.
func (e *entry) whyNoMatch(kind int, s *Server) string {
	r := e.resource
	switch used, intended := usedActions[r.Type], r.Intended(); {
	case r.Type == NamespaceResource:
		return fmt.Sprintf("a namespace is only a prefix of names: use %s,%s", intended[0], intended[1])
	case e.actions&used == 0 && e.decision == Deny && kind == custom:
		// Scripts commonly allow Pub on a producer group, and accounts of 4.9 convert to such defaults. Neither needs a note.
		return fmt.Sprintf("no request needs %s on it: use %s", e.actions, used)
	case r.Type == ClusterResource && s != nil && !r.Matches(ClusterResource, []byte(s.Cluster)):
		return "this server is not in that cluster: use Cluster:*"
	case r.Type == ClusterResource:
	case !possibleName().MatchString(r.Name):
		return "use up to 255 letters, digits and % | - _ for the name"
	case intended != nil:
		return fmt.Sprintf("a retry topic has the rights of its consumer group: use %s", intended[0])
	}
	return ""
}

// leavesOpen reports whether u still has a right that e, a denial that matches nothing, was meant to take.
func (u *user) leavesOpen(e *entry) bool {
	all := slices.Concat(u.policies[:]...)
	for _, r := range e.resource.Intended() {
		var allowed, denied Actions
		for _, o := range all {
			switch {
			case o.decision == Allow && (o.resource.includes(r) || r.includes(o.resource)):
				allowed |= o.actions
			case o.decision == Deny && o.resource.String() == r.String():
				denied |= o.actions
			}
		}
		if allowed&^denied&e.actions&usedActions[r.Type] != 0 {
			return true
		}
	}
	return false
}

// checkEffect returns a note for each entry of a, which t already has, that can match nothing at s. That is an error only if the
// user would keep a right which a was meant to take, or if no part of a denial has an effect.
func (t *Table) checkEffect(a codec.ACLInfo, s *Server) (notes []string, err error) {
	u, err := t.subject(a.Subject)
	if err != nil {
		return nil, err
	}
	var denies, matches bool
	for _, p := range a.Policies {
		for _, text := range p.Entries {
			e, _ := parseEntry(text) // t has it
			if denies = denies || e.decision == Deny; denies && u.super {
				return nil, fmt.Errorf("no policy denies anything to the super user %s: run mqadmin updateUser -t Normal first", u.name)
			}
			why := e.whyNoMatch(policyKind(p.PolicyType), s)
			if why == "" {
				matches = true
				continue
			}
			note := fmt.Sprintf("a policy for %q can match nothing: %s", e.resource, why)
			misspeltCluster := s != nil && e.resource.Type == ClusterResource && e.resource.Name != s.Cluster &&
				strings.EqualFold(e.resource.Name, s.Cluster)
			if e.decision == Deny && (misspeltCluster || u.leavesOpen(&e)) {
				return nil, errors.New("nothing is changed: " + note)
			}
			notes = append(notes, note)
		}
	}
	if denies && !matches {
		return nil, errors.New("nothing is changed: " + notes[0])
	}
	return notes, nil
}

// Server is the broker or name server that has a table of users.
type Server struct {
	Cluster string // "" for a name server
	Nodes   *NodeConfig
}

// Answer is like the function [Answer], and also rejects the restrictions that would have no effect on this server.
func (s Server) Answer(req *codec.Command, users Users) (*codec.Command, error) {
	return answer(req, users, &s)
}

// checkNodeNames rejects changes of a user who has the access key of the node secret, as in Apache's guide. Requests
// with that key count as a node's, whatever the password, type, status and quotas of the user.
func (s Server) checkNodeNames(old, next *Table) error {
	ring, _ := s.Nodes.Keys() // they were reviewed
	if ring == nil {
		return nil
	}
	for _, key := range ring.Keys {
		hasSecret := func(u *user) bool {
			return slices.Contains(ring.Secrets(key.Name), u.password)
		}
		switch was, is := old.users[key.Name], next.users[key.Name]; {
		case is == was:
		case is == nil && !hasSecret(was):
		case is != nil && hasSecret(is) && is.super && !is.disabled && len(is.attributes) == 0:
		default:
			return fmt.Errorf("nothing is changed: %s is also the access key of the node secret, which would still do everything: "+
				"use another user, or first rotate innerClientAuthenticationCredentials to another accessKey", key.Name)
		}
	}
	return nil
}
