package codec

// Values of [OffsetWrapper.Mode]. Ours.
const (
	ProgressPop  = "pop"  // the group pops the queue
	ProgressLite = "lite" // the group consumes the lite topics in the queue
)

// ExtProtocol is the ext field of a heartbeat that names the protocol of the client, unless that is remoting. Ours.
const ExtProtocol = "clientProtocol"

// ClientGRPC is the value of [ExtProtocol] for a client of the gRPC port.
const ClientGRPC = "grpc"

// MessageStateHeader is the header of GET_MESSAGE_STATE, which returns the state of one message in a group. Ours.
type MessageStateHeader struct {
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	QueueID       int32  `ext:"queueId,required"`
	Offset        int64  `ext:"offset,required"`
}

// MessageStateResponse is the header of its response.
type MessageStateResponse struct {
	Consumed bool `ext:"consumed"` // the group has acknowledged, skipped or given up the message
}

// SetOffsetHeader is the header of UPDATE_CONSUMER_OFFSET from an administrator.
type SetOffsetHeader struct {
	UpdateOffsetHeader
	Reset bool `ext:"reset"` // moves the group like a reset, durably. Ours
}

// BrokerLagHeader is the header of GET_BROKER_CONSUME_STATS with our field.
type BrokerLagHeader struct {
	GetBrokerConsumeStatsHeader
	BehindOnly bool `ext:"behindOnly"` // leaves out the queues without a lag
}

// TopicStatsHeader is the header of GET_TOPIC_STATS_INFO.
type TopicStatsHeader struct {
	Topic   string `ext:"topic,required"`
	Storage bool   `ext:"storage"` // adds the size and retention of the topic. Ours
}

// ParentTopicHeader is the header of GET_PARENT_TOPIC_INFO.
type ParentTopicHeader struct {
	Topic string `ext:"topic,required"`
	// List is the most lite topics to list, and Find a part of their names. Both are ours.
	List int32  `ext:"list"`
	Find string `ext:"find"`
}

// ListedLiteTopic is a lite topic in [ParentTopicInfo]. Ours.
type ListedLiteTopic struct {
	Name          string `json:"name"`
	Messages      int64  `json:"messages"`
	LastTimestamp int64  `json:"lastTimestamp"` // store time of the newest message
}
