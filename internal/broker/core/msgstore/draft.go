package msgstore

import (
	"rmq/internal/base/clockstep"
	"rmq/internal/broker/core/names"
	"rmq/message"
)

// Draft is a message on its way into the log, as the transforms change it. Its slices alias the request, or scratch
// buffers that are reused.
type Draft struct {
	message.Message
	Batch bool           // Body is a batch of messages, Properties are those that the broker adds to each
	Seen  Props          // found in the header of the request
	Half  string         // the real topic of a half message; "" for other messages
	Wait  clockstep.Wait // of a timed or delayed message

	RecallHandle []byte // for the sender of a timed message
}

// Props has the properties of a message that matter to a broker.
type Props struct {
	// Whether the message has these properties.
	Uniq        bool
	OfBroker    bool // one of those that only a broker sets
	Transaction bool // with the value true
	Waited      bool // message.PropTimerOut: the message has been through the timer

	When    message.DeliveryTime
	Illegal error // a delivery time that cannot be read
}

// ScanProps finds the properties that matter to a broker, in one pass.
func ScanProps(p message.Properties) (s Props) {
	p.Each(func(name, value []byte) bool {
		switch string(name) {
		case message.PropUniqKey:
			s.Uniq = true
		case names.PropCluster, names.PropRegion, names.PropTrace, names.PropPopCheckPoint:
			s.OfBroker = true
		case names.PropTransaction:
			s.Transaction = string(value) == "true"
		case message.PropTimerOut:
			s.Waited = true
		case message.PropDelay, message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs:
			if err := s.When.Read(name, value); err != nil {
				s.Illegal = err
			}
		}
		return true
	})
	return s
}

// Replace sets properties, given as pairs of name and value, in place of those with the same names.
func (d *Draft) Replace(pairs ...string) {
	names := make([]string, 0, 8)
	for i := 0; i < len(pairs); i += 2 {
		names = append(names, pairs[i])
	}
	d.Remove(names...)
	for i := 0; i < len(pairs); i += 2 {
		d.Properties = message.AppendProperty(d.Properties, pairs[i], pairs[i+1])
	}
}

// Remove takes properties out.
func (d *Draft) Remove(names ...string) {
	const more = 128 // room for the properties that usually replace them
	kept := make(message.Properties, 0, len(d.Properties)+more)
	d.Properties = message.AppendPropertiesWithout(kept, d.Properties, names...)
}

// CountBack counts a message that was taken back, under the topic that it was first sent to. A dead letter counts as
// sent back too, because Apache's exporter shows nothing else of a group without retries.
func (s *Store) CountBack(group string, d *Draft, dead bool) {
	stats := s.env.Stats.Group([]byte(group), d.Properties.Get(names.PropRetryTopic))
	stats.SendBack.Add(1, int64(len(d.Body)))
	if dead {
		stats.DLQ.Add(1, int64(len(d.Body)))
	}
}

// RetryDraft returns the message of a record, to be stored once more. Its slices alias the record.
func RetryDraft(m *message.Record) Draft {
	d := Draft{Message: message.Message{
		Flag:           m.Flag,
		SysFlag:        m.SysFlag,
		BornTimestamp:  m.BornTimestamp,
		BornHost:       message.Host(m.BornHost),
		ReconsumeTimes: m.ReconsumeTimes,
		Body:           m.Body,
		Properties:     m.Properties,
	}}
	set := []string{message.PropWait, "false"}
	// The property decides who may read the copy. In an ordinary topic it is only the producer's word, or is left over
	// from a retry that an application has passed on.
	topic := names.Destination(m)
	if !names.IsOfGroup(topic) || len(m.Properties.Get(names.PropRetryTopic)) == 0 {
		set = append(set, names.PropRetryTopic, string(topic))
	}
	if len(m.Properties.Get(names.PropOriginMessageID)) == 0 {
		set = append(set, names.PropOriginMessageID, m.ID().String())
	}
	d.Replace(set...)
	return d
}
