package produce

import (
	"strconv"

	"rmq/broker/internal/node"
	"rmq/broker/internal/reject"
	"rmq/message"
)

// sendTransform changes a message before it is encoded, or refuses it. Transforms run in order; each
// sees what the one before it left.
type sendTransform func(d *node.Draft) *reject.Error

// delayLevels puts a message with a delay level into the queue of its level; the [delay.ScheduleService]
// brings it to its topic. Levels above the last count as the last.
func delayLevels(levels int) sendTransform {
	return func(d *node.Draft) *reject.Error {
		if d.Seen.When.Level == 0 || d.Batch { // the encoder refuses batches with a delivery time
			return nil
		}
		level := min(d.Seen.When.Level, levels)
		d.Replace(
			message.PropDelay, strconv.Itoa(level),
			message.PropRealTopic, d.Topic,
			message.PropRealQueue, strconv.Itoa(int(d.QueueID)),
		)
		d.Topic = message.TopicSchedule
		d.QueueID = int32(level - 1)
		return nil
	}
}
