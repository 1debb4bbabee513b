package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"rmq/client"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// A request that changes a topic or a group replaces all its settings. So an update command reads them from each broker
// first, and changes only those that the user has given.

// settings reads the configurations of topics, or of groups.
type settings[T any] struct {
	noun string // "topic" or "group"
	all  func(ctx context.Context, a *client.Admin, addr string) (map[string]*T, error)
	one  func(a *client.Admin, ctx context.Context, addr, name string) (*T, error)
	// oneCode is the request of one.
	oneCode codec.RequestCode
	// routePrefix and a name make the topic by which name servers know it.
	routePrefix string
	// oneCreates is set if Apache's brokers create what one asks for, with other defaults than a command has.
	oneCreates bool
}

var topicSettings = settings[protocol.TopicConfig]{
	noun:    "topic",
	one:     (*client.Admin).Topic,
	oneCode: codec.RequestGetTopicConfig,
	all: func(ctx context.Context, a *client.Admin, addr string) (map[string]*protocol.TopicConfig, error) {
		all, err := a.TopicConfigs(ctx, addr)
		if err != nil {
			return nil, err
		}
		return all.TopicConfigTable, nil
	},
}

var groupSettings = settings[protocol.SubscriptionGroupConfig]{
	noun:        "group",
	one:         (*client.Admin).Group,
	oneCode:     codec.RequestGetSubscriptionGroupConfig,
	routePrefix: message.RetryPrefix,
	oneCreates:  true,
	all: func(ctx context.Context, a *client.Admin, addr string) (map[string]*protocol.SubscriptionGroupConfig, error) {
		all, err := a.Groups(ctx, addr)
		if err != nil {
			return nil, err
		}
		return all.SubscriptionGroupTable, nil
	},
}

// at returns the configurations at a broker by name. It has at least those of names that exist there.
func (s settings[T]) at(ctx context.Context, t *tool, addr string, names ...string) (map[string]*T, error) {
	if len(names) > 1 || s.oneCreates {
		// A user may have the right to read single entries only.
		if all, err := s.all(ctx, t.admin, addr); !isDenied(err) {
			return all, err
		}
	}

	found := map[string]*T{}
	for _, name := range names {
		c, err := s.one(t.admin, ctx, addr, name)
		if isDenied(err) {
			c, err = s.forUpdate(ctx, t, addr, name)
		}
		if isDenied(err) {
			// At Apache's brokers and earlier releases the right to create is enough only for what is new.
			if _, routeErr := t.admin.Route(ctx, s.routePrefix+name); errors.Is(routeErr, client.ErrNoRoute) {
				if s.routePrefix != "" {
					t.note("this user may not read consumer group %s, which never had a member: it is treated as new", name)
				}
				continue
			}
			err = fmt.Errorf("%w: a change of the %s %s keeps its other settings, and needs Get to read them",
				err, s.noun, name)
		}
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return nil, err
		}
		found[name] = c
	}
	return found, nil
}

// updateHeader asks for an entry by the right to change it, see [codec.ExtForUpdate]. One name is set.
type updateHeader struct {
	Topic     string `ext:"topic"`
	Group     string `ext:"group"`
	Subject   string `ext:"subject"`
	ForUpdate bool   `ext:"forUpdate"`
}

// forUpdate is one for a user who may change the configuration, but has no right to get it. It returns nil for none.
func (s settings[T]) forUpdate(ctx context.Context, t *tool, addr, name string) (*T, error) {
	header := &updateHeader{Group: name, ForUpdate: true}
	if s.oneCode == codec.RequestGetTopicConfig {
		header = &updateHeader{Topic: name, ForUpdate: true}
	}
	var c *T
	err := t.ask(ctx, addr, s.oneCode, header, nil, &c)
	if rejected, ok := errors.AsType[*protocol.RemoteError](err); ok {
		switch rejected.Code {
		case protocol.ResponseTopicNotExist, protocol.ResponseSubscriptionGroupNotExist:
			return nil, nil
		}
	}
	return c, err
}

// isDenied reports whether a server has rejected a request for lack of a right.
func isDenied(err error) bool {
	rejected, ok := errors.AsType[*protocol.RemoteError](err)
	return ok && rejected.Code == protocol.ResponseNoPermission
}

// entry is a topic or a group in a file: the fields that it has, as JSON.
type entry map[string]json.RawMessage

// merged returns one configuration for each entry: the fields of the entry over those that the broker at addr has.
// It leaves out the broker's attributes, since a request has only their changes.
func (s settings[T]) merged(
	ctx context.Context,
	t *tool,
	addr string,
	names []string,
	entries []entry,
) ([]*T, error) {
	current, err := s.at(ctx, t, addr, names...)
	if err != nil {
		return nil, err
	}

	all := make([]*T, len(entries))
	for i, given := range entries {
		fields := entry{}
		if c := current[names[i]]; c != nil {
			if err := codec.DecodeBody(codec.EncodeBody(c), &fields); err != nil {
				return nil, err
			}
		}
		delete(fields, "attributes")
		maps.Copy(fields, given)

		text, err := json.Marshal(fields)
		if err == nil {
			err = codec.DecodeBody(text, &all[i])
		}
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", s.noun, names[i], err)
		}
	}
	return all, nil
}

// update applies the flags of a command to one configuration.
type update struct {
	*flags
	isNew bool // the broker does not have it yet, so the defaults of the flags apply
}

// set gives a field the value of a flag, if the user has given that or the configuration is new.
func set[T any](u update, flag string, field *T, value T) {
	if u.isNew || u.Changed(flag) {
		*field = value
	}
}

// setBit is set for one bit of a field.
func setBit(u update, flag string, field *int32, bit int32, on bool) {
	value := *field &^ bit
	if on {
		value |= bit
	}
	set(u, flag, field, value)
}

// andOnce adds a line to a report unless it has that line. Brokers mostly have equal settings.
func (r *report) andOnce(line string) {
	if !slices.Contains(r.lines, line) {
		r.and("%s", line)
	}
}
