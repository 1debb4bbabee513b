// Package revive reads the log in which Apache's broker records the deliveries to pop consumers and their acknowledgements.
package revive

import (
	"bytes"
	"encoding/json"
	"slices"

	"rmq/internal/broker/core/names"
	"rmq/message"
)

// maxCount is the number of bits in [body.Acked].
const maxCount = 32

// body is the body of a checkpoint, an acknowledgement, or a batch of them.
type body struct {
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

// Queue is a queue as one group consumes it.
type Queue struct {
	Group, Topic string
	ID           int32
}

// delivery is one delivery of one message.
type delivery struct {
	Queue
	offset  int64
	popTime int64
}

// Log matches checkpoints with acknowledgements, in any order. A delivery is true once it is acknowledged.
type Log map[delivery]bool

// Add takes a record of the revive topic, or one that waits for it. It ignores any other.
func (l Log) Add(r *message.Record) {
	topic := r.Topic
	if string(topic) == message.TopicTimer {
		topic = r.Properties.Get(message.PropRealTopic)
	}
	var body body
	if !bytes.HasPrefix(topic, []byte(names.ReviveTopicPrefix)) || json.Unmarshal(r.Body, &body) != nil {
		return
	}
	note := func(offset int64, acked bool) {
		d := delivery{Queue{body.Group, body.Topic, body.Queue}, offset, body.PopTime}
		l[d] = l[d] || acked
	}

	switch string(r.Properties.Get(message.PropTags)) {
	case "ck":
		for i := range min(int(body.Count), maxCount) {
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

// Open returns the offsets of the messages with a delivery that is not acknowledged, in order.
func (l Log) Open() map[Queue][]int64 {
	open := map[Queue][]int64{}
	for d, acked := range l {
		if !acked {
			open[d.Queue] = append(open[d.Queue], d.offset)
		}
	}
	for q, offsets := range open {
		slices.Sort(offsets)
		open[q] = slices.Compact(offsets)
	}
	return open
}
