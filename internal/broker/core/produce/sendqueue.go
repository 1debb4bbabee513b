package produce

import (
	"fmt"
	"strconv"

	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/message"
	"rmq/remoting/protocol"
)

// queueByType moves a message to the queue that the type of its topic demands, whichever the producer has chosen.
func queueByType(d *msgstore.Draft, topic *protocol.TopicConfig) *reject.Error {
	switch topic.MessageType() {
	case protocol.TypeLite:
		d.QueueID = names.LiteQueue
	case protocol.TypePriority:
		if d.Batch {
			return queueOfBatch(d, topic)
		}
		var no *reject.Error
		d.QueueID, no = queueOfPriority(d.Properties, d.QueueID, topic)
		return no
	}
	return nil
}

// queueOfPriority returns the queue for the priority of a message, or chosen if it has none.
func queueOfPriority(p message.Properties, chosen int32, topic *protocol.TopicConfig) (int32, *reject.Error) {
	text := p.Get(message.PropPriority)
	if text == nil {
		return chosen, nil
	}
	priority, err := strconv.ParseInt(string(text), 10, 32)
	if err != nil || priority < 0 {
		return 0, reject.New(protocol.ResponseMessageIllegal,
			fmt.Sprintf("the message is illegal: its priority is %.20q, use a number from 0", text))
	}
	lastQueue := topic.WriteQueueNums - 1
	return max(min(int32(priority), lastQueue), 0), nil
}

// queueOfBatch moves a batch to the queue for the priority of its messages. They must agree, because a batch is stored
// in one queue. Those without a priority may be in any.
func queueOfBatch(d *msgstore.Draft, topic *protocol.TopicConfig) *reject.Error {
	const anyQueue = -1
	agreed := int32(anyQueue)
	for own := range message.BatchProperties(d.Body) {
		queue, no := queueOfPriority(own, agreed, topic)
		if no != nil {
			return no
		}
		if agreed != anyQueue && queue != agreed {
			return reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
				"the message is illegal: the batch has the priorities %d and %d: send a batch for each", agreed, queue))
		}
		agreed = queue
	}
	if agreed != anyQueue {
		d.QueueID = agreed
	}
	return nil
}
