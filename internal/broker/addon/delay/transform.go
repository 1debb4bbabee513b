package delay

import (
	"bytes"
	"fmt"
	"strconv"
	"time"

	"rmq/internal/base/clockstep"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/message"
	"rmq/remoting/protocol"
)

// toLevel puts a message with a delay level into the queue of its level; the [ScheduleService] brings it to its topic.
// Levels above the last count as the last.
func (svc *Service) toLevel(d *msgstore.Draft) *reject.Error {
	if d.Seen.When.Level == 0 || d.Batch { // the encoder refuses batches with a delivery time
		return nil
	}
	delays := svc.Schedule.delays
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

// toTimer puts a message with a delivery time into the timer topic, from which the [timer.Service] delivers it. A delay
// level overrides a delivery time, as in Apache.
func (svc *Service) toTimer(d *msgstore.Draft) *reject.Error {
	// A message that is stored again has waited already. The encoder refuses a batch with a delivery time.
	if !d.Seen.When.Timed || d.Seen.Waited || d.Batch {
		return nil
	}
	if d.Seen.When.Level > 0 {
		d.Remove(message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs)
		return nil
	}
	c := svc.Conf()
	if !c.TimerWheel {
		return reject.New(protocol.ResponseSystemError, "timer message is not supported: timerWheelEnable is false")
	}

	wait := svc.History.Begin()
	now := time.UnixMilli(wait.From)
	due := d.Seen.When.Due(wait.From)
	switch named := due == d.Seen.When.Due(0); {
	case d.Wait.After != 0: // a recall has the wait of its message
	case named:
		d.Wait = wait.Until(due, d.BornTimestamp)
	default:
		d.Wait = wait
		d.Wait.For = due - wait.From
	}
	recalled := d.Properties.Get(message.PropTimerRecall)
	recall := recalled != nil
	// Bind a recall to its topic. Otherwise a user who may send to one topic could recall messages of another.
	if recall && !bytes.HasPrefix(recalled, []byte(d.Topic+"+")) {
		d.Replace(message.PropTimerRecall, d.Topic+"+"+string(recalled))
	}
	if due <= now.UnixMilli() {
		if recall {
			return reject.New(protocol.ResponseMessageIllegal,
				"timer message illegal: the time of the message to recall has come")
		}
		return nil
	}
	left := time.UnixMilli(due).Sub(now)
	if left > c.TimerMaxDelay {
		return reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"timer message illegal, the delay time should not be bigger than the max delay %dms: "+
				"it is %d ms (timerMaxDelaySec)",
			c.TimerMaxDelay.Milliseconds(), left.Milliseconds()))
	}

	if !names.IsRetryTopic(d.Topic) {
		handle := recallHandle{d.Topic, c.BrokerName, due, string(d.Properties.Get(message.PropUniqKey)), d.Wait}
		d.RecallHandle = handle.append(nil)
	}
	svc.setWaiting(d,
		message.PropTimerOut, strconv.FormatInt(message.TimerOut(due), 10),
		message.PropRealTopic, d.Topic,
		message.PropRealQueue, strconv.Itoa(int(d.QueueID)),
	)
	d.Topic = message.TopicTimer
	d.QueueID = 0
	d.V2 = false
	return nil
}

// setWaiting is [msgstore.Draft.Replace] for a message that begins to wait. It adds d.Wait if there is room.
func (svc *Service) setWaiting(d *msgstore.Draft, pairs ...string) {
	if d.Properties.Get(clockstep.Property) != nil {
		d.Remove(clockstep.Property) // that of an earlier wait
	}
	d.Replace(pairs...)
	if d.Wait.After != 0 && len(d.Properties)+clockstep.Room <= message.MaxPropertiesBytes {
		svc.History.Need()
		d.Properties = message.AppendProperty(d.Properties, clockstep.Property, d.Wait.String())
	}
}
