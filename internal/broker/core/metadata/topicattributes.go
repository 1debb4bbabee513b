package metadata

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/broker/core/names"
	"rmq/internal/server/quota"
	"rmq/internal/wire/acl"
	"rmq/remoting/protocol"
)

// topicAttribute is one attribute that a topic may have (org.apache.rocketmq.common.TopicAttributes).
type topicAttribute struct {
	mutable bool // it may change after the topic was created
	check   func(value string) error
}

// oneOf returns a check that accepts the allowed values. refused has the reason for values that only Apache supports.
func oneOf(refused map[string]string, allowed ...string) func(string) error {
	return func(value string) error {
		switch why := refused[value]; {
		case why != "":
			return fmt.Errorf("value %s is not supported: %s", value, why)
		case !slices.Contains(allowed, value):
			return fmt.Errorf("value is not in set: %s, use one of %s", value, strings.Join(allowed, ", "))
		}
		return nil
	}
}

// numberIn returns a check that accepts whole numbers from least to most, both included.
func numberIn(least, most int64) func(string) error {
	return func(value string) error {
		n, err := strconv.ParseInt(value, 10, 64)
		switch {
		case err == nil && n >= least && n <= most:
			return nil
		case most == math.MaxInt64:
			return fmt.Errorf("value %s is not a number of %d or more", value, least)
		}
		return fmt.Errorf("value %s is not a number from %d to %d", value, least, most)
	}
}

// checkQuota returns the check of an attribute that is meant as a quota.
func checkQuota(key string, kind quota.Kind) func(string) error {
	return func(value string) error { return quota.Check(key, value, kind) }
}

// maxLiteExpiration is 30 days in minutes, as with Apache.
const maxLiteExpiration = 30 * 24 * 60

// topicAttributes has the attributes of Apache 5.x. The checks refuse a value that needs a kind of store which this
// broker lacks, so that no attribute is accepted and then ignored.
var topicAttributes = map[string]topicAttribute{
	protocol.AttrQueueType: {
		mutable: true,
		check:   oneOf(nil, protocol.SimpleQueue, protocol.BatchQueue),
	},
	"cleanup.policy": {
		check: oneOf(map[string]string{"COMPACTION": "this broker deletes by age only"}, "DELETE"),
	},
	"message.type": {
		mutable: true,
		check: oneOf(nil,
			"UNSPECIFIED", "NORMAL", "FIFO", "DELAY", "TRANSACTION", "MIXED", protocol.TypeLite, protocol.TypePriority),
	},
	AttrReserveTime: {
		mutable: true,
		check:   checkReserveTime,
	},
	protocol.AttrLiteExpiration: {
		mutable: true,
		check:   numberIn(-1, maxLiteExpiration),
	},
}

// AlterAttributes applies changes to the attributes of a topic (org.apache.rocketmq.common.attribute.AttributeUtil).
// now has the current attributes, nil for a new topic. It is not modified.
func AlterAttributes(now, changes map[string]string) (map[string]string, error) {
	next := map[string]string{}
	maps.Copy(next, now)
	altered := map[string]bool{}
	// Sort the keys, so that a list with several errors always reports the same one.
	for _, signed := range slices.Sorted(maps.Keys(changes)) {
		value := changes[signed]
		key := strings.TrimLeft(signed, "+-")
		if len(signed) != len(key)+1 {
			return nil, fmt.Errorf("wrong format key: %s, use +%s or -%[2]s", signed, key)
		}

		a, known := topicAttributes[key]
		if quota.IsKey(key) {
			a, known = topicAttribute{mutable: true, check: checkQuota(key, quota.TopicSend)}, true
		}
		_, has := now[key]
		straySign := strings.ContainsAny(key+value, "+-") && !numeric(value)
		switch {
		case key == "" || straySign:
			return nil, fmt.Errorf("kv string format wrong: %s=%s", signed, value)
		case altered[key]:
			return nil, fmt.Errorf("alter duplication key. key: %s", key)
		case now == nil && signed[0] == '-':
			return nil, fmt.Errorf("only add attribute is supported while creating topic. key: %s", key)
		case signed[0] == '-' && !has:
			return nil, fmt.Errorf("attempt to delete a nonexistent key: %s", key)
		case !known:
			keys := append(slices.Sorted(maps.Keys(topicAttributes)), quota.Keys(quota.TopicSend)...)
			return nil, fmt.Errorf("unsupported key: %s, use one of %s", key, strings.Join(keys, ", "))
		case now != nil && !a.mutable:
			return nil, fmt.Errorf("attempt to update an unchangeable attribute. key: %s", key)
		}

		altered[key] = true
		if signed[0] == '-' {
			delete(next, key)
			continue
		}
		if err := a.check(value); err != nil {
			return nil, fmt.Errorf("attribute %s: %w", key, err)
		}
		next[key] = value
	}
	return next, nil
}

func numeric(s string) bool {
	_, err := strconv.ParseInt(s, 10, 64)
	return err == nil
}

// StoresBatches reports whether the batches of a topic become inner batches. Retries and lite topics are read one by one.
func StoresBatches(c *protocol.TopicConfig) bool {
	return c.Attributes[protocol.AttrQueueType] == protocol.BatchQueue && mayStoreBatches(c)
}

func mayStoreBatches(c *protocol.TopicConfig) bool {
	return c.MessageType() != protocol.TypeLite && !names.IsOfGroup(c.TopicName) && !acl.IsShared(c.TopicName)
}

// SetQueueType gives a new topic the type of defaultTopicQueueType, unless it has one.
func (m *TopicConfigManager) SetQueueType(c *protocol.TopicConfig) {
	if m.conf().DefaultQueueType != protocol.BatchQueue || c.Attributes[protocol.AttrQueueType] != "" || !mayStoreBatches(c) {
		return
	}
	if c.Attributes == nil {
		c.Attributes = map[string]string{}
	}
	c.Attributes[protocol.AttrQueueType] = protocol.BatchQueue
}
