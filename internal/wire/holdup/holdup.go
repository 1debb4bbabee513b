// Package holdup has the forms in which a broker reports why it does not deliver messages. Apache has no such requests.
package holdup

// Kind is a reason for which a broker holds a consumer group back.
type Kind string

// The kinds, each with the fields of [Cause] that it sets.
const (
	BrokerUnreadable Kind = "broker-unreadable"
	GroupDisabled    Kind = "group-disabled"
	GroupQuota       Kind = "group-quota"
	TopicUnreadable  Kind = "topic-unreadable" // Topic
	TopicForbidden   Kind = "topic-forbidden"  // Topic
	UserQuota        Kind = "user-quota"       // User
	UserLacksGroup   Kind = "user-lacks-group" // User
	UserLacksTopic   Kind = "user-lacks-topic" // User and Topic
)

// Cause is an entry in the response to GET_LAG_CAUSES, which names a group.
type Cause struct {
	Kind  Kind   `json:"kind"`
	Topic string `json:"topic,omitempty"`
	User  string `json:"user,omitempty"`
}

// Transaction is the response to GET_TRANSACTION_STATE, which names the position of a half message.
type Transaction struct {
	Open bool `json:"open"`
}
