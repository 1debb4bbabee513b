package receive

import (
	"bytes"
	"encoding/json"
	"slices"

	"rmq/broker/internal/names"
	"rmq/message"
)

// reviveBody is the body of a checkpoint, an acknowledgement, or a batch of them.
type reviveBody struct {
	Group   string `json:"c"`
	Topic   string `json:"t"`
	Queue   int32  `json:"q"`
	PopTime int64  `json:"pt"`
	Start   int64  `json:"so"`

	Count    int32   `json:"n"`  // of the messages of a checkpoint
	Distance []int64 `json:"d"`  // of each from Start; none: they are consecutive
	Acked    uint32  `json:"bm"` // a bit for each

	Offset  int64   `json:"ao"`  // of an acknowledgement
	Offsets []int64 `json:"aol"` // of a batch
}

// groupQueue is a queue as one group consumes it.
type groupQueue struct {
	group, topic string
	id           int32
}

// apacheDelivery is one delivery of one message.
type apacheDelivery struct {
	groupQueue
	offset  int64
	popTime int64
}

// reviveLog matches checkpoints with acknowledgements, in any order. A delivery is true once it is acknowledged.
type reviveLog map[apacheDelivery]bool

// add takes a record of the revive topic, or one that waits for it. It ignores any other.
func (l reviveLog) add(r *message.Record) {
	topic := r.Topic
	if string(topic) == message.TopicTimer {
		topic = r.Properties.Get(message.PropRealTopic)
	}
	var body reviveBody
	if !bytes.HasPrefix(topic, []byte(names.ReviveTopicPrefix)) || json.Unmarshal(r.Body, &body) != nil {
		return
	}
	note := func(offset int64, acked bool) {
		d := apacheDelivery{groupQueue{body.Group, body.Topic, body.Queue}, offset, body.PopTime}
		l[d] = l[d] || acked
	}

	switch string(r.Properties.Get(message.PropTags)) {
	case "ck":
		for i := range min(int(body.Count), maxPop) {
			distance := int64(i)
			if i < len(body.Distance) {
				distance = body.Distance[i]
			}
			note(body.Start+distance, body.Acked&(1<<i) != 0)
		}
	case "ack":
		note(body.Offset, true)
	case "bAck":
		for _, offset := range body.Offsets {
			note(offset, true)
		}
	}
}

// open returns the offsets of the messages with a delivery that is not acknowledged, in order.
func (l reviveLog) open() map[groupQueue][]int64 {
	open := map[groupQueue][]int64{}
	for d, acked := range l {
		if !acked {
			open[d.groupQueue] = append(open[d.groupQueue], d.offset)
		}
	}
	for q, offsets := range open {
		slices.Sort(offsets)
		open[q] = slices.Compact(offsets)
	}
	return open
}
