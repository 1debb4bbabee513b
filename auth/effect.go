package auth

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rmq/remoting/protocol"
)

// usedActions are the actions that requests need on each type of resource.
var usedActions = map[ResourceType]Actions{
	AnyResource:     All,
	ClusterResource: Update | Get | List,
	TopicResource:   All &^ List,
	GroupResource:   All &^ (Pub | List),
}

// possibleName matches the names of topics and groups. Apache's broker puts a plus into some retry topics.
var possibleName = regexp.MustCompile(`^[%|+\w-]{0,255}$`)

// checkMatches returns an error if no request can match e.
func (e *entry) checkMatches(kind int) error {
	r := e.resource
	retries := string(retryPrefix)
	switch used := usedActions[r.Type]; {
	case r.Type == NamespaceResource:
		prefix := r.Name
		if r.Pattern == Literal {
			prefix += "%"
		}
		return fmt.Errorf("a namespace is only a prefix of names: use Topic:%s*,Group:%s*", prefix, prefix)
	case e.actions&used == 0 && e.decision == Deny && kind == custom:
		// Scripts commonly allow Pub on a producer group, and accounts of 4.9 convert to such defaults. Neither is a guard.
		return fmt.Errorf("no request needs %s on it: use %s", e.actions, used)
	case r.Type == ClusterResource:
	case !possibleName.MatchString(r.Name):
		return errors.New("use up to 255 letters, digits and % | - _ for the name")
	case strings.HasPrefix(r.Name, retries):
		group := Resource{GroupResource, r.Name[len(retries):], r.Pattern}
		return fmt.Errorf("a retry topic has the rights of its consumer group: use %s", group)
	}
	return nil
}

// checkEffect returns an error if e would have no effect as a policy of u.
func (u *user) checkEffect(kind int, e *entry) error {
	if err := e.checkMatches(kind); err != nil {
		return fmt.Errorf("a policy for %q can match nothing: %w", e.resource, err)
	}
	if u.super && e.decision == Deny {
		return fmt.Errorf("no policy denies anything to the super user %s: run mqadmin updateUser -t Normal first", u.name)
	}
	return nil
}

// Server is the broker or name server that has a table of users.
type Server struct {
	Cluster string // "" for a name server
	Nodes   *NodeConfig
}

// Answer is like the function [Answer], and also rejects the changes that would have no effect on this server.
func (s Server) Answer(req *protocol.Command, users Users) (*protocol.Command, error) {
	return answer(req, users, func(old, next *Table) error {
		return errors.Join(s.checkNodeNames(old, next), s.checkClusters(old, next))
	})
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

// checkClusters rejects a new policy for another cluster.
func (s Server) checkClusters(old, next *Table) error {
	for name, u := range next.users {
		was := old.users[name]
		if u == was {
			continue
		}
		for kind, entries := range u.policies {
			for _, e := range entries {
				other := e.resource.Type == ClusterResource && !e.resource.Matches(ClusterResource, []byte(s.Cluster))
				if other && (was == nil || !slices.ContainsFunc(was.policies[kind], e.same)) {
					return fmt.Errorf("a policy for %q can match nothing: this server is not in that cluster: use Cluster:*", e.resource)
				}
			}
		}
	}
	return nil
}

func (e *entry) same(o entry) bool {
	return e.resource == o.resource && e.actions == o.actions && e.decision == o.decision && slices.Equal(e.from, o.from)
}
