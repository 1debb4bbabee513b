// Package names has the names of the topics, consumer groups, properties and files that a broker uses for itself, and
// the rules for those of clients.
package names

import (
	"slices"
	"strings"

	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/disk/format"
	"rmq/internal/wire/acl"
	"rmq/message"
	"rmq/remoting/protocol"
)

// The broker's own topics and groups (org.apache.rocketmq.common.topic.TopicValidator,
// org.apache.rocketmq.common.MixAll).
const (
	TopicAutoCreate   = "TBW102" // the template of auto-created topics
	TopicSelfTest     = "SELF_TEST_TOPIC"
	TopicBenchmark    = "BenchmarkTest"
	TopicOffsetMoved  = "OFFSET_MOVED_EVENT"
	TopicTransHalf    = format.HalfTopic
	TopicTransOp      = "RMQ_SYS_TRANS_OP_HALF_TOPIC"
	TopicTransMaxTime = format.GivenUpTopic
	topicTrace        = "RMQ_SYS_TRACE_TOPIC"
	topicCheckpoint   = "CHECKPOINT_TOPIC"

	SystemTopicPrefix = "rmq_sys_"
	systemGroupPrefix = "CID_RMQ_SYS_"

	MaxTopicChars       = 127
	maxRetryOrDLQChars  = 255
	maxGroupChars       = 120
	legalNameCharacters = "letters, digits and % | - _"
)

// PermTemplate is the permission of TopicAutoCreate. Topics created from it inherit the first two bits.
const PermTemplate = protocol.PermInherit | protocol.PermRead | protocol.PermWrite

// The bits of TopicConfig.TopicSysFlag (org.apache.rocketmq.common.sysflag.TopicSysFlag).
const (
	TopicFlagUnit    = 1
	TopicFlagUnitSub = 2
)

// FixedSystemTopics have the same name in every broker.
var FixedSystemTopics = []string{
	TopicAutoCreate,
	message.TopicSchedule,
	TopicBenchmark,
	TopicTransHalf,
	TopicTransOp,
	topicTrace,
	TopicTransMaxTime,
	TopicSelfTest,
	TopicOffsetMoved,
	topicCheckpoint,
}

// sendForbiddenTopics take no messages from clients.
var sendForbiddenTopics = []string{
	message.TopicSchedule,
	message.TopicTimer,
	TopicTransHalf,
	TopicTransOp,
	TopicTransMaxTime,
	TopicSelfTest,
	TopicOffsetMoved,
	tablelog.Topic,
}

// ToolsGroup is the group under which tools read.
const ToolsGroup = "TOOLS_CONSUMER"

// TransactionGroup is the group whose offsets are the progress of the checks of transactions.
const TransactionGroup = "CID_RMQ_SYS_TRANS"

// LiteQueue is the queue of a parent topic that has the messages of all its lite topics.
const LiteQueue = 0

// Documents of add-ons, which a slave fetches from Apache's master too.
const (
	DelayOffsetName = "delayOffset"        // the progress of each delay level
	TimerName       = "timerProgress"      // the progress of timed messages
	ModesName       = "messageRequestMode" // which consumer groups pop
)

// SystemGroups exist from the start, with the default configuration.
var SystemGroups = []string{
	ToolsGroup,
	"FILTERSRV_CONSUMER",
	"SELF_TEST_C_GROUP",
	"CID_ONS-HTTP-PROXY",
	"CID_ONSAPI_PULL",
	"CID_ONSAPI_PERMISSION",
	"CID_ONSAPI_OWNER",
	TransactionGroup,
}

// IsSystemGroup reports whether a group is created even without autoCreateSubscriptionGroup.
func IsSystemGroup(group string) bool {
	return strings.HasPrefix(group, systemGroupPrefix) || slices.Contains(SystemGroups, group)
}

// IsRetryTopic reports whether a topic has a consumer group's retries.
func IsRetryTopic(topic string) bool {
	return strings.HasPrefix(topic, message.RetryPrefix)
}

// IsDLQTopic reports whether a topic has a consumer group's dead letters.
func IsDLQTopic(topic string) bool {
	return strings.HasPrefix(topic, message.DLQPrefix)
}

// IsOfGroup reports whether a topic has a consumer group's retries or dead letters.
func IsOfGroup[T string | []byte](topic T) bool {
	has := func(prefix string) bool {
		return len(topic) >= len(prefix) && string(topic[:len(prefix)]) == prefix
	}
	return has(message.RetryPrefix) || has(message.DLQPrefix)
}

// Destination returns the topic in which consumers find a message: its topic, unless it waits for its time or for the end
// of its transaction.
func Destination(m *message.Record) []byte {
	if acl.IsShared(m.Topic) {
		if topic := m.Properties.Get(message.PropRealTopic); len(topic) > 0 {
			return topic
		}
	}
	return m.Topic
}

// CanSendTo reports whether clients may send to a topic.
func CanSendTo(topic string) bool {
	return !slices.Contains(sendForbiddenTopics, topic)
}

// LegalName reports whether s has only legalNameCharacters. It does not check the length.
func LegalName(s string) bool {
	for i := range len(s) {
		switch c := s[i]; {
		case c >= 'a' && c <= 'z':
		case c >= 'A' && c <= 'Z':
		case c >= '0' && c <= '9':
		case c == '%', c == '|', c == '-', c == '_':
		default:
			return false
		}
	}
	return true
}

// ValidateTopic checks the name of a topic. The error is the remark for the client.
func ValidateTopic(topic string) error {
	limit := MaxTopicChars
	if IsRetryTopic(topic) || IsDLQTopic(topic) {
		limit = maxRetryOrDLQChars
	}
	switch {
	case strings.TrimSpace(topic) == "":
		return reject.Invalid("The specified topic is blank.")
	case !LegalName(topic):
		return reject.Invalidf("The specified topic contains illegal characters, allowing only ^[%%|a-zA-Z0-9_-]+$: use %s",
			legalNameCharacters)
	case len(topic) > limit:
		return reject.Invalidf("The specified topic is longer than topic max length: %d of at most %d characters",
			len(topic), limit)
	}
	return nil
}

// ValidateGroup checks the name of a consumer group. The error is the remark for the client.
func ValidateGroup(group string) error {
	switch {
	case strings.TrimSpace(group) == "":
		return reject.Invalid("The specified group is blank.")
	case !LegalName(group):
		return reject.Invalidf("The specified group contains illegal characters, allowing only ^[%%|a-zA-Z0-9_-]+$: use %s",
			legalNameCharacters)
	case len(group) > maxGroupChars:
		return reject.Invalidf("The specified group is longer than group max length: %d of at most %d characters",
			len(group), maxGroupChars)
	}
	return nil
}

// Properties that a broker reads or sets (org.apache.rocketmq.common.message.MessageConst).
const (
	PropCluster         = "CLUSTER"
	PropRegion          = "MSG_REGION"
	PropTrace           = "TRACE_ON"
	PropTransaction     = "TRAN_MSG"
	PropPopCheckPoint   = "POP_CK"
	PropRetryTopic      = "RETRY_TOPIC"
	PropOriginMessageID = "ORIGIN_MESSAGE_ID"
	PropProducerGroup   = "PGROUP"
)

// Apache's broker moves the offset of a pop consumer past a message as soon as it delivers it. From then on the message
// is known only to a checkpoint, which is a timed message for the revive topic. So is each acknowledgement.
//
//	pop, ack ──► timer topic ──(invisible time)──► revive topic ──(no ack)──► copy in %RETRY%GROUP_TOPIC
//
// See org.apache.rocketmq.broker.processor.PopReviveService.
const (
	ReviveTopicPrefix = SystemTopicPrefix + "REVIVE_LOG_"
	// ReviveGroup has, for each queue of the revive topic, the offset of the last checkpoint that was handled.
	ReviveGroup = systemGroupPrefix + "REVIVE_GROUP"
)

// KeptChangesName is the file with the changes at run time that the configuration file could not take.
const KeptChangesName = "changedKeys.json"

// BucketEndsName is the document with the ends of the queues in a bucket that is switched off.
const BucketEndsName = "bucketEnds"

// OnlineName is the document that lists the consumers online. After a restart the broker treats them as members until
// they have had time to send a heartbeat. So it serves their pulls at once, and the first member to come back does not
// take all queues because it seems to be alone. Other nodes do not get the document: clients send heartbeats to all.
const OnlineName = "consumersOnline"

// MaxQueueID bounds the queue numbers of commits, far above what a topic can have here.
const MaxQueueID = 1 << 16

// TopicGroupSeparator joins a topic and a consumer group in the keys of offsets and statistics.
const TopicGroupSeparator = "@"

// TimerCheckName is the file in which Apache's broker keeps the progress of timed messages.
const TimerCheckName = "timercheck"

// UsersName is the document with the users. It has passwords in it.
const UsersName = "users"
