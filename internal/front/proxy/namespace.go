package proxy

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	v2 "rmq/internal/wire/v2"
	"rmq/message"
)

// A client with the namespace NS means the topic NS%NAME, as remoting clients do. Apache's proxy has ignored the
// namespace since 5.2, so its clients have their messages in NAME. Both keep working: a namespace is ignored for a topic
// that exists only without it. The group follows its topic.

// scope is what is known about a topic in a namespace.
type scope struct {
	ignored bool      // the topic exists only without the namespace
	seen    time.Time // when it last existed with it
}

// splitOwn separates the prefix of a retry or dead-letter topic from the name of its group.
func splitOwn(topic string) (prefix, rest string) {
	for _, prefix := range []string{message.RetryPrefix, message.DLQPrefix} {
		if rest, ok := strings.CutPrefix(topic, prefix); ok {
			return prefix, rest
		}
	}
	return "", topic
}

// within returns the name of a topic or group in a namespace.
func within(namespace, name string) string {
	if namespace == "" || name == "" {
		return name
	}
	prefix, rest := splitOwn(name)
	return prefix + namespace + "%" + rest
}

// resourceOf returns a topic of the brokers as a client with the namespace names it.
func resourceOf(namespace, topic string) *v2.Resource {
	prefix, rest := splitOwn(topic)
	if namespace != "" {
		rest = strings.TrimPrefix(rest, namespace+"%")
	}
	return &v2.Resource{ResourceNamespace: namespace, Name: prefix + rest}
}

// topicName returns the name of a topic at the brokers. For age see [memo.get].
func (c *client) topicName(ctx context.Context, topic *v2.Resource, age time.Duration) string {
	s := c.s
	plain := topic.GetName()
	scoped := within(topic.GetResourceNamespace(), plain)
	if scoped == plain || len(scoped) > maxNameBytes || s.broker.Metadata().Topics.Get(scoped) != nil {
		return scoped
	}

	found, _ := s.scopes.get(ctx, s.group, scoped, age, func(ctx context.Context, old scope) (scope, error) {
		exists, err := s.exists(ctx, c, scoped, age)
		switch {
		case exists:
			return scope{seen: time.Now()}, nil
		case err != nil, time.Since(old.seen) < awayTime:
			// A topic whose brokers are down has no route. Its messages must not go to another topic meanwhile.
			return old, silence(err)
		}
		if exists, err = s.exists(ctx, c, plain, age); err != nil {
			return old, silence(err)
		}
		return scope{ignored: exists}, nil
	})
	if !found.ignored {
		return scoped
	}
	return plain
}

// exists reports whether a broker has the topic.
func (s *Server) exists(ctx context.Context, c *client, topic string, age time.Duration) (bool, error) {
	r, err := s.find(ctx, c, topic, age)
	if errors.Is(err, errNoTopic) {
		return false, nil
	}
	return err == nil && !r.missing, err
}

// names returns the names of the topic and the group of a request at the brokers.
func (c *client) names(ctx context.Context, topic, group *v2.Resource) (topicName, groupName string) {
	namespace := cmp.Or(topic.GetResourceNamespace(), group.GetResourceNamespace())
	if namespace == "" {
		return topic.GetName(), group.GetName()
	}

	topicName = c.topicName(ctx, &v2.Resource{ResourceNamespace: namespace, Name: topic.GetName()}, routeAge)
	if _, rest := splitOwn(topicName); !strings.HasPrefix(rest, namespace+"%") {
		return topicName, group.GetName()
	}
	return topicName, within(namespace, group.GetName())
}

// groupName returns the name of a group at the brokers, for a request that names no topic.
func (c *client) groupName(group *v2.Resource) string {
	plain := group.GetName()
	scoped := within(group.GetResourceNamespace(), plain)
	groups := c.s.broker.Metadata().Groups
	if groups.Get(scoped) == nil && groups.Get(plain) != nil {
		return plain
	}
	return scoped
}
