package overview

import (
	"rmq/client"
	"rmq/message"
)

// Copy prepares a stored message to be sent again, with the properties of its application. It gets a new unique key,
// and stays in its lite topic.
func Copy(m *client.MessageExt) *client.Message {
	return &client.Message{
		Topic:      m.Topic,
		Body:       m.Body,
		Tags:       m.Tags(),
		Keys:       m.Keys(),
		LiteTopic:  m.Property(message.PropLiteTopic),
		Flag:       m.Flag,
		Properties: m.UserProperties(),
	}
}
