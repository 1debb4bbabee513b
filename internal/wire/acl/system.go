package acl

import "bytes"

const (
	toolsGroup    = "TOOLS_CONSUMER" // tools read under it
	templateTopic = "TBW102"         // of the topics that a send creates
)

// unlessDenied, among the actions of a [Need], marks a resource that all users share. It needs no policy, and only a
// policy that names it, or a prefix of its name, denies it.
const unlessDenied Actions = 1 << 7

// IsShared reports whether messages of all topics wait in a topic, for their time or for the end of their transaction.
// The broker checks each message that a user reads there.
func IsShared[T string | []byte](topic T) bool {
	switch string(topic) {
	case "SCHEDULE_TOPIC_XXXX", "rmq_sys_wheel_timer", "RMQ_SYS_TRANS_HALF_TOPIC", "TRANS_CHECK_MAX_TIME_TOPIC":
		return true
	}
	return false
}

// isBookkeeping reports whether a topic or group has the broker's records about the messages of all users. Changing them
// would lose or repeat those messages.
func isBookkeeping(t ResourceType, name []byte) bool {
	switch string(name) {
	case "CID_RMQ_SYS_TRANS", "CID_RMQ_SYS_REVIVE_GROUP":
		return t == GroupResource
	case "RMQ_SYS_TRANS_OP_HALF_TOPIC":
		return t == TopicResource
	}
	return t == TopicResource && bytes.HasPrefix(name, []byte("rmq_sys_REVIVE_LOG_"))
}

// onBookkeeping are the actions on the broker's records that a policy can allow.
const onBookkeeping = Create | Get | List
