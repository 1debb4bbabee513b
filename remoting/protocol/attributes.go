package protocol

import (
	"math"
)

// Attributes of topics (TopicAttributes).
const (
	AttrMessageType    = "message.type"
	AttrQueueType      = "queue.type"
	AttrLiteExpiration = "lite.topic.expiration" // minutes without a message after which a lite topic is deleted
)

// Values of [AttrMessageType] that change where a broker stores a message.
const (
	TypeLite     = "LITE"
	TypePriority = "PRIORITY"
)

// Values of [AttrQueueType].
const (
	SimpleQueue = "SimpleCQ" // a record for each message
	BatchQueue  = "BatchCQ"  // a record for many messages of a batch
)

// MessageType returns the attribute message.type, "" if the topic has none.
func (c *TopicConfig) MessageType() string { return c.Attributes[AttrMessageType] }

// RetryLimit returns the number of retries of a message. A negative RetryMaxTimes means that there is no limit.
func (c *SubscriptionGroupConfig) RetryLimit() int32 {
	if c.RetryMaxTimes < 0 {
		return math.MaxInt32
	}
	return c.RetryMaxTimes
}
