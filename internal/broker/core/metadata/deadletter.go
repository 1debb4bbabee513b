package metadata

import (
	"fmt"

	"rmq/internal/broker/core/reject"
	"rmq/message"
)

// StoreDeadLetter copies a message to the dead letters of a consumer group, and waits until that is safe. times is the number
// of its failed deliveries.
func (svc *Service) StoreDeadLetter(group string, m *message.Record, times int32) error {
	topic, err := svc.Topics.CreateDLQ(group)
	if err != nil {
		return fmt.Errorf("the dead-letter topic could not be created: %w", err)
	}

	d := svc.RetryDraft(m)
	d.Replace(message.PropDelay, "-1")
	d.Topic = topic.TopicName
	d.QueueID = 0
	d.V2 = len(topic.TopicName) > message.MaxTopicBytesV1
	d.ReconsumeTimes = times
	d.StoreHost = svc.StoreHost

	if len(d.Properties) > message.MaxPropertiesBytes {
		// The message has no room for the properties that name its origin, and goes without them.
		d.Properties = m.Properties
	}
	if no := svc.store.StoreInternal(&d); no != nil {
		return reject.Errorf(no.Code, "%s", no.Remark)
	}
	svc.store.CountBack(group, &d, true)
	return nil
}
