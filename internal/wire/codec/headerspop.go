package codec

import "rmq/remoting/protocol"

// PopMessageHeader is the header of POP_MESSAGE (PopMessageRequestHeader). Times are in milliseconds.
type PopMessageHeader struct {
	ConsumerGroup  string `ext:"consumerGroup,required"`
	Topic          string `ext:"topic,required"`
	QueueID        int32  `ext:"queueId,required"` // below 0: of all queues
	MaxMsgNums     int32  `ext:"maxMsgNums,required"`
	InvisibleTime  int64  `ext:"invisibleTime,required"`
	PollTime       int64  `ext:"pollTime,required"`
	BornTime       int64  `ext:"bornTime,required"`
	InitMode       int32  `ext:"initMode,required"` // where a new group begins: 0 first message, 1 last
	ExpressionType string `ext:"expType"`
	Expression     string `ext:"exp"`
	Order          bool   `ext:"order"`
	AttemptID      string `ext:"attemptId"`
	// Hold keeps the messages invisible for as long as the client with this id lives, regardless of InvisibleTime.
	// Apache has no such field.
	Hold string `ext:"holdFor"`
	// OrderOfGroup sets Order if the group is orderly at the broker. Apache has no such field.
	OrderOfGroup bool `ext:"orderOfGroup"`
	// MaxBytes, unless 0, bounds the messages of the response. If the next batch is larger, the pop takes nothing and
	// gets PULL_RETRY_IMMEDIATELY with [ExtBatchBytes]. Apache has no such field.
	MaxBytes int32 `ext:"maxBytes"`
}

// ExtBatchBytes is the ext field of a response that has the size of a batch which is larger than MaxBytes.
const ExtBatchBytes = "batchBytes"

// CancelPopHeader is the header of CANCEL_POP, which ends the wait of a pop on the same connection. Apache has no such
// request.
type CancelPopHeader struct {
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	Opaque        int32  `ext:"opaque,required"` // of the pop
	Lite          bool   `ext:"lite"`
}

// PopMessageResponse is the header of its answer (PopMessageResponseHeader).
type PopMessageResponse struct {
	PopTime         int64  `ext:"popTime,required"`
	InvisibleTime   int64  `ext:"invisibleTime,required"`
	ReviveQid       int32  `ext:"reviveQid,required"` // 999 for ordered messages
	RestNum         int64  `ext:"restNum,required"`
	StartOffsetInfo string `ext:"startOffsetInfo"` // "0 QUEUE FIRST" for each queue, with ; between
	MsgOffsetInfo   string `ext:"msgOffsetInfo"`   // "0 QUEUE OFFSET,OFFSET" for each queue
	OrderCountInfo  string `ext:"orderCountInfo"`
}

// AckMessageHeader is the header of ACK_MESSAGE (AckMessageRequestHeader).
type AckMessageHeader struct {
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	QueueID       int32  `ext:"queueId,required"`
	ExtraInfo     string `ext:"extraInfo,required"` // of the message: its receipt
	Offset        int64  `ext:"offset,required"`
	// DeadLetter puts the message among the dead letters of the group. Apache has no such field.
	DeadLetter bool `ext:"toDeadLetters"`
	// LiteTopic names the lite topic that the message was popped from, if any. Offset is then its number there.
	LiteTopic string `ext:"liteTopic"`
	// InParent makes Offset refer to the parent queue, which is the same on every node. Apache has no such field.
	InParent bool `ext:"inParent"`
}

// ChangeInvisibleTimeHeader is the header of CHANGE_MESSAGE_INVISIBLETIME (ChangeInvisibleTimeRequestHeader).
type ChangeInvisibleTimeHeader struct {
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	QueueID       int32  `ext:"queueId,required"`
	ExtraInfo     string `ext:"extraInfo,required"`
	Offset        int64  `ext:"offset,required"`
	InvisibleTime int64  `ext:"invisibleTime,required"`
	Suspend       bool   `ext:"suspend"`   // the delivery does not count
	LiteTopic     string `ext:"liteTopic"` // as in [AckMessageHeader]
	InParent      bool   `ext:"inParent"`
}

// ChangeInvisibleTimeResponse is the header of its answer (ChangeInvisibleTimeResponseHeader).
type ChangeInvisibleTimeResponse struct {
	PopTime       int64 `ext:"popTime,required"`
	InvisibleTime int64 `ext:"invisibleTime,required"`
	ReviveQid     int32 `ext:"reviveQid,required"`
}

// ReviveQueueOrdered is the ReviveQid of ordered messages.
const ReviveQueueOrdered = 999

// NotificationHeader is the header of NOTIFICATION (NotificationRequestHeader): a pop that only reports whether there
// is a message.
type NotificationHeader struct {
	ConsumerGroup  string `ext:"consumerGroup,required"`
	Topic          string `ext:"topic,required"`
	QueueID        int32  `ext:"queueId,required"`
	PollTime       int64  `ext:"pollTime,required"`
	BornTime       int64  `ext:"bornTime,required"`
	Order          bool   `ext:"order"`
	AttemptID      string `ext:"attemptId"`
	ExpressionType string `ext:"expType"`
	Expression     string `ext:"exp"`
}

// NotificationResponse is the header of its answer (NotificationResponseHeader).
type NotificationResponse struct {
	HasMsg      bool `ext:"hasMsg,required"`
	PollingFull bool `ext:"pollingFull"`
}

// PeekMessageHeader is the header of PEEK_MESSAGE (PeekMessageRequestHeader). It is answered like a pop, but takes
// nothing.
type PeekMessageHeader struct {
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	QueueID       int32  `ext:"queueId,required"`
	MaxMsgNums    int32  `ext:"maxMsgNums,required"`
}

// PollingInfoHeader is the header of POLLING_INFO (PollingInfoRequestHeader).
type PollingInfoHeader struct {
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	QueueID       int32  `ext:"queueId,required"`
}

// PollingInfoResponse is the header of its answer (PollingInfoResponseHeader).
type PollingInfoResponse struct {
	PollingNum int32 `ext:"pollingNum,required"` // pops that wait
}

// BatchAckBody is the body of BATCH_ACK_MESSAGE (BatchAckMessageRequestBody).
type BatchAckBody struct {
	BrokerName string     `json:"brokerName"`
	Acks       []BatchAck `json:"acks"`
}

// BatchAck acknowledges messages of one pop and one queue (BatchAck).
type BatchAck struct {
	ConsumerGroup string `json:"c"`
	Topic         string `json:"t"`
	Retry         string `json:"r"`
	StartOffset   int64  `json:"so"`
	QueueID       int32  `json:"q"`
	ReviveQueueID int32  `json:"rq"`
	PopTime       int64  `json:"pt"`
	InvisibleTime int64  `json:"it"`
	// BitSet is Base64. Bit i, from the lowest of the first byte on, is the message at StartOffset + i.
	BitSet string `json:"b"`
}

// How consumers get the messages of a topic (MessageRequestMode).
const (
	ModePull = "PULL"
	ModePop  = "POP"
)

// RequestMode is the body of SET_MESSAGE_REQUEST_MODE (SetMessageRequestModeRequestBody).
type RequestMode struct {
	Topic            string `json:"topic"`
	ConsumerGroup    string `json:"consumerGroup"`
	Mode             string `json:"mode"`
	PopShareQueueNum int32  `json:"popShareQueueNum"`
}

// RequestModes has the modes of all groups, by topic and group (MessageRequestModeSerializeWrapper).
type RequestModes struct {
	Table map[string]map[string]RequestMode `json:"messageRequestModeMap"`
}

// QueryAssignmentBody is the body of QUERY_ASSIGNMENT (QueryAssignmentRequestBody).
type QueryAssignmentBody struct {
	Topic         string `json:"topic"`
	ConsumerGroup string `json:"consumerGroup"`
	ClientID      string `json:"clientId"`
	StrategyName  string `json:"strategyName"`
	MessageModel  string `json:"messageModel"`
}

// QueryAssignmentResponse is the body of its answer. Without assignments a client keeps those that it has.
type QueryAssignmentResponse struct {
	Assignments []QueueAssignment `json:"messageQueueAssignments"`
}

// QueueAssignment is a queue that a client reads (MessageQueueAssignment). The id -1 is all queues of the broker.
type QueueAssignment struct {
	Queue       protocol.MessageQueue `json:"messageQueue"`
	Mode        string                `json:"mode"`
	Attachments map[string]string     `json:"attachments,omitempty"`
}
