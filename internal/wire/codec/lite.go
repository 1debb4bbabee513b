package codec

import "rmq/remoting/protocol"

// PopLiteHeader is the header of POP_LITE_MESSAGE (PopLiteMessageRequestHeader). Times are in milliseconds.
type PopLiteHeader struct {
	ClientID      string `ext:"clientId,required"`
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	MaxMsgNum     int32  `ext:"maxMsgNum,required"`
	InvisibleTime int64  `ext:"invisibleTime,required"`
	PollTime      int64  `ext:"pollTime,required"`
	BornTime      int64  `ext:"bornTime,required"`
	AttemptID     string `ext:"attemptId"`
	// Hold keeps the messages invisible for as long as the client lives. Apache has no such field.
	Hold bool `ext:"hold"`
	// OneEach takes one message of each lite topic, for clients that work on a batch in parallel. Apache has no such
	// field.
	OneEach bool `ext:"oneEach"`
	// MaxBytes is as in [PopMessageHeader].
	MaxBytes int32 `ext:"maxBytes"`
}

// PopLiteResponse is the header of its answer (PopLiteMessageResponseHeader).
type PopLiteResponse struct {
	PopTime        int64  `ext:"popTime,required"`
	InvisibleTime  int64  `ext:"invisibleTime,required"`
	ReviveQid      int32  `ext:"reviveQid,required"`
	OrderCountInfo string `ext:"orderCountInfo"` // the earlier deliveries of each message, with ; between
}

// Changes of a subscription to lite topics (LiteSubscriptionAction).
const (
	LitePartialAdd     = "PARTIAL_ADD"
	LitePartialRemove  = "PARTIAL_REMOVE"
	LiteCompleteAdd    = "COMPLETE_ADD" // the set replaces what the client had
	LiteCompleteRemove = "COMPLETE_REMOVE"
)

// LiteSubscriptionBody is the body of LITE_SUBSCRIPTION_CTL (LiteSubscriptionCtlRequestBody).
type LiteSubscriptionBody struct {
	SubscriptionSet []LiteSubscription `json:"subscriptionSet"`
}

// LiteSubscription is one change of the lite topics of a client (LiteSubscriptionDTO).
type LiteSubscription struct {
	Action       string        `json:"action"`
	ClientID     string        `json:"clientId"`
	Group        string        `json:"group"`
	Topic        string        `json:"topic"`
	LiteTopicSet []string      `json:"liteTopicSet"`
	OffsetOption *OffsetOption `json:"offsetOption,omitempty"`
	Version      int64         `json:"version"`
}

// OffsetOption chooses the message at which a group goes on in a lite topic (OffsetOption).
type OffsetOption struct {
	Type  string `json:"type"`
	Value int64  `json:"value"`
}

// Types of an [OffsetOption].
const (
	OffsetByPolicy = "POLICY"
	OffsetByNumber = "OFFSET"    // the message with this number
	OffsetByTail   = "TAIL_N"    // so many messages before the end
	OffsetByTime   = "TIMESTAMP" // the first message that was stored at this time or later, ms
)

// Values of an [OffsetOption] of the type [OffsetByPolicy].
const (
	PolicyLast = iota // where the group has stopped
	PolicyMin         // the first message
	PolicyMax         // the next new message
)

// UnsubscribeLiteHeader is the header of NOTIFY_UNSUBSCRIBE_LITE (NotifyUnsubscribeLiteRequestHeader): another member
// has taken a lite topic.
type UnsubscribeLiteHeader struct {
	LiteTopic     string `ext:"liteTopic,required"`
	ConsumerGroup string `ext:"consumerGroup,required"`
	ClientID      string `ext:"clientId,required"`
}

// BrokerLiteInfo is the body of the answer to GET_BROKER_LITE_INFO (GetBrokerLiteInfoResponseBody).
type BrokerLiteInfo struct {
	StoreType             string              `json:"storeType"`
	MaxLmqNum             int64               `json:"maxLmqNum"` // the quota of lite topics; below 0: none
	CurrentLmqNum         int64               `json:"currentLmqNum"`
	LiteSubscriptionCount int64               `json:"liteSubscriptionCount"`
	OrderInfoCount        int64               `json:"orderInfoCount"`  // lite topics of groups with messages under way
	CqTableSize           int64               `json:"cqTableSize"`     // consume queues; lite topics have none
	OffsetTableSize       int64               `json:"offsetTableSize"` // lite topics of groups with a position
	EventMapSize          int64               `json:"eventMapSize"`    // clients
	TopicMeta             map[string]int64    `json:"topicMeta"`       // the expiration of each topic, minutes
	GroupMeta             map[string][]string `json:"groupMeta"`       // the groups of each topic
}

// ParentTopicInfo is the body of the answer to GET_PARENT_TOPIC_INFO (GetParentTopicInfoResponseBody).
type ParentTopicInfo struct {
	Topic          string   `json:"topic"`
	TTL            int64    `json:"ttl"` // minutes
	Groups         []string `json:"groups"`
	LmqNum         int64    `json:"lmqNum"` // lite topics of the whole broker
	LiteTopicCount int64    `json:"liteTopicCount"`

	// These are ours, and set only for [ParentTopicHeader.List].
	LiteTopics     []ListedLiteTopic `json:"liteTopics,omitempty"`
	MoreLiteTopics bool              `json:"moreLiteTopics,omitempty"` // the search has left out the older ones
}

// LiteTopicHeader is the header of GET_LITE_TOPIC_INFO (GetLiteTopicInfoRequestHeader).
type LiteTopicHeader struct {
	ParentTopic string `ext:"parentTopic,required"`
	LiteTopic   string `ext:"liteTopic,required"`
	Newest      int32  `ext:"newest"` // the most messages to list. Ours
}

// LiteTopicInfo is the body of its answer (GetLiteTopicInfoResponseBody).
type LiteTopicInfo struct {
	ParentTopic      string               `json:"parentTopic"`
	LiteTopic        string               `json:"liteTopic"`
	Subscriber       []ClientGroup        `json:"subscriber"`
	TopicOffset      protocol.TopicOffset `json:"topicOffset"`
	ShardingToBroker bool                 `json:"shardingToBroker"`  // this broker has messages of the lite topic
	Offsets          []int64              `json:"offsets,omitempty"` // of the newest messages in the parent, oldest first. Ours
}

// ClientGroup is a member of a group (ClientGroup). The client * means all members.
type ClientGroup struct {
	ClientID string `json:"clientId"`
	Group    string `json:"group"`
}

// LiteClientHeader is the header of GET_LITE_CLIENT_INFO (GetLiteClientInfoRequestHeader).
type LiteClientHeader struct {
	ParentTopic string `ext:"parentTopic,required"`
	Group       string `ext:"group,required"`
	ClientID    string `ext:"clientId,required"`
	MaxCount    int32  `ext:"maxCount"` // names in the answer; 0: 1000
}

// LiteClientInfo is the body of its answer (GetLiteClientInfoResponseBody).
type LiteClientInfo struct {
	ParentTopic     string   `json:"parentTopic"`
	Group           string   `json:"group"`
	ClientID        string   `json:"clientId"`
	LastAccessTime  int64    `json:"lastAccessTime"`
	LastConsumeTime int64    `json:"lastConsumeTime"`
	LiteTopicCount  int64    `json:"liteTopicCount"` // -1: the broker does not have the client
	LiteTopicSet    []string `json:"liteTopicSet"`
}

// LiteGroupHeader is the header of GET_LITE_GROUP_INFO (GetLiteGroupInfoRequestHeader).
type LiteGroupHeader struct {
	Group     string `ext:"group,required"`
	LiteTopic string `ext:"liteTopic"` // "": all that the group subscribes to
	TopK      int32  `ext:"topK"`
}

// LiteGroupInfo is the body of its answer (GetLiteGroupInfoResponseBody).
type LiteGroupInfo struct {
	Group                       string                  `json:"group"`
	ParentTopic                 string                  `json:"parentTopic"`
	LiteTopic                   string                  `json:"liteTopic"`
	EarliestUnconsumedTimestamp int64                   `json:"earliestUnconsumedTimestamp"` // -1: there is no such message
	TotalLagCount               int64                   `json:"totalLagCount"`
	LiteTopicOffsetWrapper      *protocol.OffsetWrapper `json:"liteTopicOffsetWrapper,omitempty"`
	LagCountTopK                []LiteLag               `json:"lagCountTopK"`
	LagTimestampTopK            []LiteLag               `json:"lagTimestampTopK"`
}

// LiteLag is the lag of a group in one lite topic (LiteLagInfo).
type LiteLag struct {
	LiteTopic                   string `json:"liteTopic"`
	LagCount                    int64  `json:"lagCount"`
	EarliestUnconsumedTimestamp int64  `json:"earliestUnconsumedTimestamp"`
}

// LiteDispatchHeader is the header of TRIGGER_LITE_DISPATCH (TriggerLiteDispatchRequestHeader).
type LiteDispatchHeader struct {
	Group    string `ext:"group,required"`
	ClientID string `ext:"clientId"`
}
