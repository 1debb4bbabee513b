package acl

import (
	"bytes"
	"errors"
	"fmt"

	"rmq/internal/wire/codec"
)

// Right is the permission that a request requires. The request tables of broker and name server have one for every
// code; neither program starts with a zero value there.
type Right struct {
	who   who
	find  []finder // what a user needs, for who == aUser
	super bool     // no policy grants it
}

// who is the kind of sender that a request is for.
type who uint8

const (
	aUser who = iota + 1
	aNode
	anybody
)

// Need is one thing that a user must be allowed to do: any one of Actions suffices.
type Need struct {
	Type    ResourceType
	Name    []byte // aliases the request; nil for the cluster of the node that answers
	Actions Actions
}

// finder appends the needs of a request.
type finder func(needs []Need, req *codec.Command) ([]Need, error)

// Anyone is the right of requests that strangers may send too.
var Anyone = Right{who: anybody}

// Node is the right of requests that only brokers and name servers send, to each other.
var Node = Right{who: aNode}

// User is the right of requests that every user may send.
var User = Right{who: aUser}

// SuperUser is the right of requests that change users and policies. A policy that granted it would grant everything.
var SuperUser = Right{who: aUser, find: Cluster(Update).find, super: true}

// Cluster is a right to the cluster as a whole.
func Cluster(oneOf Actions) Right {
	return From(func(needs []Need, _ *codec.Command) ([]Need, error) {
		return append(needs, Need{ClusterResource, nil, oneOf}), nil
	})
}

// Topic is a right to the topic named in an ext field of the request. The retry topic of a group needs the same right to
// that group.
func Topic(field string, oneOf Actions) Right {
	return named(field, oneOf, topic, true)
}

// TopicIfNamed is [Topic] for a field that may be absent. The processor then has to check the topic that it finds.
func TopicIfNamed(field string, oneOf Actions) Right {
	return named(field, oneOf, topic, false)
}

// Group is a right to the consumer group named in an ext field of the request.
func Group(field string, oneOf Actions) Right {
	return named(field, oneOf, group, true)
}

// GroupIfNamed is [Group] for a field that may be absent.
func GroupIfNamed(field string, oneOf Actions) Right {
	return named(field, oneOf, group, false)
}

// From is a right to the resources that find reads from a request.
func From(find finder) Right {
	return Right{who: aUser, find: []finder{find}}
}

// Every is all of those rights together.
func Every(rights ...Right) Right {
	all := Right{who: aUser}
	for _, r := range rights {
		all.find = append(all.find, r.find...)
		all.super = all.super || r.super
	}
	return all
}

// named is a right to the resource whose name is in an ext field.
func named(field string, oneOf Actions, need func([]byte, Actions) Need, required bool) Right {
	return From(func(needs []Need, req *codec.Command) ([]Need, error) {
		name, _ := req.Get(field)
		if len(name) > 0 {
			return append(needs, need(name, oneOf)), nil
		}
		if required {
			return nil, fmt.Errorf("the request names no %s", field)
		}
		return needs, nil
	})
}

// TopicsIfNamed is [TopicIfNamed] for a field that may list several, with sep between them.
func TopicsIfNamed(field, sep string, oneOf Actions) Right {
	return listed(field, sep, oneOf, topic)
}

// GroupsIfNamed is [GroupIfNamed] for a field that may list several, with sep between them.
func GroupsIfNamed(field, sep string, oneOf Actions) Right {
	return listed(field, sep, oneOf, group)
}

// listed is a right to each resource in an ext field that lists names, separated by sep.
func listed(field, sep string, oneOf Actions, need func([]byte, Actions) Need) Right {
	return From(func(needs []Need, req *codec.Command) ([]Need, error) {
		names, _ := req.Get(field)
		for name := range bytes.SplitSeq(names, []byte(sep)) {
			if name = bytes.TrimSpace(name); len(name) > 0 {
				needs = append(needs, need(name, oneOf))
			}
		}
		return needs, nil
	})
}

// retryPrefix precedes the group in the name of its retry topic.
var retryPrefix = []byte("%RETRY%")

// topic returns the need for a topic. For a retry topic, that is a need for its group.
func topic(name []byte, oneOf Actions) Need {
	g, ok := bytes.CutPrefix(name, retryPrefix)
	if !ok {
		looks := oneOf&(Sub|Get) == Sub|Get && IsShared(name)
		creates := oneOf&Pub != 0 && string(name) == templateTopic
		if looks || creates {
			oneOf |= unlessDenied
		}
		return Need{TopicResource, name, oneOf}
	}
	// Consumers publish to the retry topic when they give a message back, so the right to consume is enough.
	if oneOf&Pub != 0 {
		oneOf = oneOf&^Pub | Sub
	}
	return Need{GroupResource, g, oneOf}
}

// group returns the need for a consumer group. name may also be that of the group's retry topic.
func group(name []byte, oneOf Actions) Need {
	name, _ = bytes.CutPrefix(name, retryPrefix)
	return Need{GroupResource, name, oneOf}
}

// Valid reports whether it is not the zero value.
func (r Right) Valid() bool {
	return r.who != 0
}

// ForAnyone reports whether strangers may send the request.
func (r Right) ForAnyone() bool {
	return r.who == anybody
}

// ForNodes reports whether only nodes may send the request.
func (r Right) ForNodes() bool {
	return r.who == aNode
}

// ForSuperUsers reports whether only super users and nodes may send the request.
func (r Right) ForSuperUsers() bool {
	return r.super
}

// ForUsers reports whether every user may send the request, whatever its content.
func (r Right) ForUsers() bool {
	return r.who == aUser && len(r.find) == 0
}

// Needs appends the rights that a user needs for req, or nothing if the request is not for users. It fails if req does
// not name its resources.
func (r Right) Needs(needs []Need, req *codec.Command) ([]Need, error) {
	for _, find := range r.find {
		var err error
		if needs, err = find(needs, req); err != nil {
			return nil, err
		}
	}
	return needs, nil
}

// Changes reports whether n is only about creating, updating or deleting. Producers and consumers never have such a
// need.
func (n Need) Changes() bool {
	return n.Actions&^(Create|Update|Delete) == 0
}

// Send is the right that a send needs: to publish to its topic. A consumer that gives a message back needs the right
// to consume in its group instead.
var Send = From(func(needs []Need, req *codec.Command) ([]Need, error) {
	// As in the header's parser, the key has a short and a long form, and the last field with either wins.
	for i := len(req.Ext) - 1; i >= 0; i-- {
		f := &req.Ext[i]
		if string(f.Key) == "b" || string(f.Key) == "topic" {
			if len(f.Value) == 0 {
				break
			}
			need := topic(f.Value, Pub)
			need.Actions &^= unlessDenied // that is for using the template, not for storing messages in it
			return append(needs, need), nil
		}
	}
	return nil, errors.New("the request names no topic")
})

// Pull is the right that a pull needs: to consume in the group, and from the topic unless that is the group's retry
// topic.
var Pull = Every(Group("consumerGroup", Sub), Topic("topic", Sub))

// PullOrLook is [Pull], except for a tool that reads a queue under the group of tools. It needs no right to that group,
// nor to a topic in which the messages of all topics wait.
var PullOrLook = From(func(needs []Need, req *codec.Command) ([]Need, error) {
	needs, err := Pull.Needs(needs, req)
	if name, _ := req.Get("consumerGroup"); err != nil || string(name) != toolsGroup {
		return needs, err
	}
	ofGroup, ofTopic := &needs[len(needs)-2], &needs[len(needs)-1]
	ofGroup.Actions |= unlessDenied
	if ofTopic.Type == TopicResource && IsShared(ofTopic.Name) {
		ofTopic.Actions |= unlessDenied
	}
	return needs, nil
})

// Route are the actions of which a user needs one for the route of a topic. Unlike elsewhere, a policy that denies one
// of them does not override a wider one that allows another.
const Route = Pub | Sub | Get
