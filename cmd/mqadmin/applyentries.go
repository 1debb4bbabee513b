package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"rmq/internal/server/attribute"
	"rmq/internal/wire/unused"
	"rmq/remoting/protocol"
)

// Entries go to a broker in lists, which share a write to its log and a registration. Those that it has already are left out.

// mostInList keeps a request far below the size of a frame.
const mostInList = 5000

// putAll sends entries in lists, or one by one to a broker of Apache that takes none.
func putAll[C any](all []*C, list func([]*C) error, one func(*C) error) error {
	for part := range slices.Chunk(all, mostInList) {
		err := list(part)
		if rejected, ok := errors.AsType[*protocol.RemoteError](err); ok && rejected.Code == protocol.ResponseRequestCodeNotSupported {
			err = nil
			for i := 0; i < len(part) && err == nil; i++ {
				err = one(part[i])
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lacking returns the attributes of want that has lacks. A broker rejects an unchangeable one even if its value stays.
func lacking(has, want map[string]string) map[string]string {
	changes := maps.Clone(want)
	maps.DeleteFunc(changes, func(key, value string) bool { return has[key] == value })
	return changes
}

func (d *declared) applyGroups(ctx context.Context, t *tool, addr string) error {
	if len(d.Groups) == 0 {
		return nil
	}
	has, err := t.admin.Groups(ctx, addr)
	if err != nil {
		return err
	}
	var changed []*protocol.SubscriptionGroupConfig
	for _, g := range d.Groups {
		old := has.SubscriptionGroupTable[g.Name]
		c := protocol.NewSubscriptionGroupConfig(g.Name)
		c.ConsumeFromMinEnable, c.ConsumeBroadcastEnable = false, false // as with updateSubGroup
		if old != nil {
			c = new(*old)
		}
		if g.Ordered != nil {
			c.ConsumeMessageOrderly = *g.Ordered
		}
		if g.Retries != nil {
			c.RetryMaxTimes = int32(*g.Retries)
		}
		c.Attributes = setAttributes(lacking(c.Attributes, g.Attributes))
		if old == nil || len(c.Attributes) > 0 || c.ConsumeMessageOrderly != old.ConsumeMessageOrderly || c.RetryMaxTimes != old.RetryMaxTimes {
			changed = append(changed, c)
		}
	}
	err = putAll(changed, func(part []*protocol.SubscriptionGroupConfig) error { return t.admin.CreateGroups(ctx, addr, part) },
		func(c *protocol.SubscriptionGroupConfig) error { return t.admin.CreateGroup(ctx, addr, c) })
	if err != nil {
		return fmt.Errorf("consumer groups: %w", err)
	}
	return nil
}

// applyTopics gives the broker at addr the declared topics. here has its topics before, and all those of each broker.
func (d *declared) applyTopics(ctx context.Context, t *tool, addr string, here *metadata, all []metadata) error {
	has, err := t.admin.TopicConfigs(ctx, addr)
	if err != nil {
		return err
	}
	var changed []*protocol.TopicConfig
	var warnings []string
	for _, topic := range d.Topics {
		pinned := slices.ContainsFunc(all, func(m metadata) bool { return keepsOrder(m.Topics[topic.Name]) })
		if pinned && here.Topics[topic.Name] == nil {
			continue
		}
		const usualQueues = 8 // as with updateTopic
		old := has.TopicConfigTable[topic.Name]
		c := *cmp.Or(old, protocol.NewTopicConfig(topic.Name, usualQueues))
		if topic.Queues != nil {
			c.WriteQueueNums = int32(*topic.Queues)
			c.ReadQueueNums = int32(*topic.Queues)
		}
		if before := here.Topics[topic.Name]; before != nil {
			c.ReadQueueNums = max(c.ReadQueueNums, before.ReadQueueNums) // fewer would hide the messages in the others
		}
		changes := lacking(c.Attributes, topic.Attributes)
		c.Attributes = changedAttributes(maps.Clone(c.Attributes), setAttributes(changes))
		warnings = append(warnings, unused.OfTopic(&c)...)
		c.Attributes = setAttributes(changes)

		switch {
		case c.Order && topic.Queues != nil: // the name servers have its number of queues too
			err := t.call(ctx, updateTopic, "-b", addr, "-t", topic.Name, "-a", attribute.Format(changes),
				"-r", strconv.Itoa(int(c.ReadQueueNums)), "-w", strconv.Itoa(int(c.WriteQueueNums)))
			if err != nil {
				return fmt.Errorf("topic %s: %w", topic.Name, err)
			}
		case old == nil || len(changes) > 0 || c.ReadQueueNums != old.ReadQueueNums || c.WriteQueueNums != old.WriteQueueNums:
			changed = append(changed, &c)
		}
	}
	t.noteEach(warnings)
	err = putAll(changed, func(part []*protocol.TopicConfig) error { return t.admin.CreateTopics(ctx, addr, part) },
		func(c *protocol.TopicConfig) error {
			return t.admin.CreateTopic(ctx, addr, c, attribute.Format(changedAttributes(nil, c.Attributes)))
		})
	if err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	return nil
}
