package produce

import (
	"strconv"
	"time"

	"rmq/broker/internal/core/node"
	"rmq/broker/internal/core/reject"
	"rmq/internal/base/clockstep"
	"rmq/message"
)

// sendTransform changes a message before it is encoded, or refuses it. Transforms run in order; each
// sees what the one before it left.
type sendTransform func(d *node.Draft) *reject.Error

// delayLevels puts a message with a delay level into the queue of its level; the [delay.ScheduleService]
// brings it to its topic. Levels above the last count as the last.
func (svc *Service) delayLevels(delays []time.Duration) sendTransform {
	return func(d *node.Draft) *reject.Error {
		if d.Seen.When.Level == 0 || d.Batch { // the encoder refuses batches with a delivery time
			return nil
		}
		level := min(d.Seen.When.Level, len(delays))
		d.Wait = svc.History.Begin()
		d.Wait.For = delays[level-1].Milliseconds()
		svc.setWaiting(d,
			message.PropDelay, strconv.Itoa(level),
			message.PropRealTopic, d.Topic,
			message.PropRealQueue, strconv.Itoa(int(d.QueueID)),
		)
		d.Topic = message.TopicSchedule
		d.QueueID = int32(level - 1)
		return nil
	}
}

// setWaiting is [node.Draft.Replace] for a message that begins to wait. It adds d.Wait if there is room.
func (svc *Service) setWaiting(d *node.Draft, pairs ...string) {
	if d.Properties.Get(clockstep.Property) != nil {
		d.Remove(clockstep.Property) // that of an earlier wait
	}
	d.Replace(pairs...)
	if d.Wait.After != 0 && len(d.Properties)+clockstep.Room <= message.MaxPropertiesBytes {
		svc.History.Need()
		d.Properties = message.AppendProperty(d.Properties, clockstep.Property, d.Wait.String())
	}
}
