package protocol

// Connection is a live client (org.apache.rocketmq.remoting.protocol.body.Connection).
type Connection struct {
	ClientID   string `json:"clientId"`
	ClientAddr string `json:"clientAddr"` // "ip:port"
	Language   string `json:"language"`   // such as JAVA
	Version    int32  `json:"version"`
	Protocol   string `json:"protocol,omitempty"` // see [ExtProtocol]
}

// ConsumerConnection is the body of GET_CONSUMER_CONNECTION_LIST.
type ConsumerConnection struct {
	ConnectionSet     []Connection                `json:"connectionSet"`
	SubscriptionTable map[string]SubscriptionData `json:"subscriptionTable"`
	ConsumeType       string                      `json:"consumeType"`
	MessageModel      string                      `json:"messageModel"`
	ConsumeFromWhere  string                      `json:"consumeFromWhere"`
}

// ProducerConnection is the body of GET_PRODUCER_CONNECTION_LIST.
type ProducerConnection struct {
	ConnectionSet []Connection `json:"connectionSet"`
}

// OffsetWrapper is the progress of a group in one queue.
type OffsetWrapper struct {
	BrokerOffset   int64 `json:"brokerOffset"`
	ConsumerOffset int64 `json:"consumerOffset"`
	PullOffset     int64 `json:"pullOffset"`
	LastTimestamp  int64 `json:"lastTimestamp"` // store time of the last message consumed

	// The other fields are ours.

	// Mode is [ProgressPop] or [ProgressLite], or "" for a group that pulls. With a mode, messages are acknowledged in
	// any order. ConsumerOffset and PullOffset then are no positions: they are chosen so that their differences count
	// the messages that are not consumed, and those in flight.
	Mode            string `json:"mode,omitempty"`
	Retrying        int64  `json:"retrying,omitempty"`        // with a mode: messages that have failed and come again
	OldestTimestamp int64  `json:"oldestTimestamp,omitempty"` // store time of the oldest message not consumed
}

// ConsumeStats is the body of GET_CONSUME_STATS.
type ConsumeStats struct {
	OffsetTable map[MessageQueue]OffsetWrapper `json:"offsetTable"`
	ConsumeTPS  float64                        `json:"consumeTps"`
}

// PromoteResponse reports a promotion.
type PromoteResponse struct {
	Epoch    int64 `ext:"epoch"`    // the new one
	End      int64 `ext:"end"`      // where it begins in the log
	LastSeen int64 `ext:"lastSeen"` // end of the old master's log, from its last frame
	AgeMS    int64 `ext:"ageMs"`    // how long ago that was; -1: never
	MayLose  int64 `ext:"mayLose"`  // bytes that may be lost; -1: unknown

	// Bucket is a remark for the operator if the bucket has, or may have, messages that the new master lacks.
	Bucket string `ext:"bucket"`
	// Saving is set if the node leads only once its disk has saved the promotion.
	Saving bool `ext:"saving"`

	// Clock is set in the response to [PromoteHeader.Prepare], beside the newest Epoch.
	Clock int64 `ext:"clock"`
	// Master is the address of a master that runs, and can switch over to the node with the id Peer. The node was not promoted.
	Master string `ext:"master"`
	Peer   string `ext:"peer"`
}
