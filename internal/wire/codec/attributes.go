package codec

import (
	"math"
	"strconv"

	"rmq/remoting/protocol"
)

// Attributes of consumer groups (SubscriptionGroupAttributes).
const (
	AttrPriorityFactor       = "priority.factor" // percent of the pops that take the highest priority first
	AttrLiteTopic            = "lite.bind.topic" // the group consumes the lite topics of this topic
	AttrLiteModel            = "lite.sub.model"  // Shared or Exclusive
	AttrLiteQuota            = "lite.sub.client.quota"
	AttrLiteEvents           = "lite.sub.client.max.event.cnt"
	AttrLiteWildcard         = "lite.sub.wildcard" // with any value: the group consumes all lite topics
	AttrLiteResetExclusive   = "lite.sub.reset.offset.exclusive"
	AttrLiteResetUnsubscribe = "lite.sub.reset.offset.unsubscribe"
)

// numberOr returns the number in text, or otherwise if there is none.
func numberOr(text string, otherwise int64) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return otherwise
	}
	return n
}

// LiteExpiration returns the minutes after which a lite topic without new messages is deleted. 0 or less: never.
func LiteExpiration(c *protocol.TopicConfig) int64 {
	return numberOr(c.Attributes[protocol.AttrLiteExpiration], -1)
}

// PriorityFactor returns the percentage of pops that take the highest priority first.
func PriorityFactor(c *protocol.SubscriptionGroupConfig) int64 {
	return numberOr(c.Attributes[AttrPriorityFactor], 100)
}

// LiteParent returns the topic whose lite topics the group consumes, "" for an ordinary group.
func LiteParent(c *protocol.SubscriptionGroupConfig) string { return c.Attributes[AttrLiteTopic] }

// LiteQuota returns the number of lite topics that one member may subscribe to. Below 0: any number.
func LiteQuota(c *protocol.SubscriptionGroupConfig) int64 {
	return numberOr(c.Attributes[AttrLiteQuota], 2000)
}

// LiteExclusive reports whether a member that subscribes to a lite topic takes it from the others.
func LiteExclusive(c *protocol.SubscriptionGroupConfig) bool {
	return c.Attributes[AttrLiteModel] == "Exclusive"
}

// LiteWildcard reports whether the group consumes all lite topics of its topic.
func LiteWildcard(c *protocol.SubscriptionGroupConfig) bool {
	_, ok := c.Attributes[AttrLiteWildcard]
	return ok
}

// MaxDeliveries returns the number of deliveries after which a message goes to the dead letters.
func MaxDeliveries(c *protocol.SubscriptionGroupConfig) int32 {
	return min(c.RetryLimit(), math.MaxInt32-1) + 1
}
