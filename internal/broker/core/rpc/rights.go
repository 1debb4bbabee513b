package rpc

import "rmq/internal/wire/acl"

// GroupAndTopic requires a right to the topic in the ext field "topic", and to the group in the given ext field.
func GroupAndTopic(group string, oneOf acl.Actions) acl.Right {
	return acl.Every(acl.Group(group, oneOf), acl.Topic("topic", oneOf))
}
