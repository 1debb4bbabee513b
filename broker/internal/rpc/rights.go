package rpc

import "rmq/auth"

// GroupAndTopic requires a right to the topic in the ext field "topic", and to the group in the given ext field.
func GroupAndTopic(group string, oneOf auth.Actions) auth.Right {
	return auth.Every(auth.Group(group, oneOf), auth.Topic("topic", oneOf))
}
