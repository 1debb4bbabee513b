package broker

import (
	"strconv"

	"rmq/message"
	"rmq/remoting/protocol"
)

// Properties that a broker reads or sets (org.apache.rocketmq.common.message.MessageConst).
const (
	propCluster         = "CLUSTER"
	propRegion          = "MSG_REGION"
	propTrace           = "TRACE_ON"
	propTransaction     = "TRAN_MSG"
	propPopCheckPoint   = "POP_CK"
	propRetryTopic      = "RETRY_TOPIC"
	propOriginMessageID = "ORIGIN_MESSAGE_ID"
	propProducerGroup   = "PGROUP"
)

// refusal is the answer to a request that is not served.
type refusal struct {
	code   protocol.ResponseCode
	remark string
	leader string // where clients reach the leader of the group; "" if it does not matter or is not known
	term   int64  // of that leader
}

func refuse(code protocol.ResponseCode, remark string) *refusal {
	return &refusal{code: code, remark: remark}
}

// answer returns the response to req.
func (r *refusal) answer(req *protocol.Command) *protocol.Command {
	resp := protocol.NewResponse(req, r.code, r.remark)
	if r.leader != "" {
		resp.Add(protocol.ExtLeaderAddr, r.leader)
		resp.AddInt(protocol.ExtLeaderTerm, r.term)
	}
	return resp
}

// draft is a message on its way into the log, as the transforms change it. Its slices alias the request, or scratch
// buffers that are reused.
type draft struct {
	message.Message
	batch bool   // Body is a batch of messages, Properties are those that the broker adds to each
	seen  props  // found in the header of the request
	half  string // the real topic of a half message; "" for other messages
	due   int64  // when a timed message is to arrive, ms
}

// props has the properties of a message that matter to a broker.
type props struct {
	// Whether the message has these properties.
	uniq        bool
	ofBroker    bool // one of those that only a broker sets
	transaction bool // with the value true
	waited      bool // message.PropTimerOut: the message has been through the timer

	when    message.DeliveryTime
	illegal error // a delivery time that cannot be read
}

// scanProps finds the properties that matter to a broker, in one pass.
func scanProps(p message.Properties) (s props) {
	p.Each(func(name, value []byte) bool {
		switch string(name) {
		case message.PropUniqKey:
			s.uniq = true
		case propCluster, propRegion, propTrace, propPopCheckPoint:
			s.ofBroker = true
		case propTransaction:
			s.transaction = string(value) == "true"
		case message.PropTimerOut:
			s.waited = true
		case message.PropDelay, message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs:
			if err := s.when.Read(name, value); err != nil {
				s.illegal = err
			}
		}
		return true
	})
	return s
}

// replace sets properties, given as pairs of name and value, in place of those with the same names.
func (d *draft) replace(pairs ...string) {
	names := make([]string, 0, 8)
	for i := 0; i < len(pairs); i += 2 {
		names = append(names, pairs[i])
	}
	d.remove(names...)
	for i := 0; i < len(pairs); i += 2 {
		d.Properties = message.AppendProperty(d.Properties, pairs[i], pairs[i+1])
	}
}

// remove takes properties out.
func (d *draft) remove(names ...string) {
	const more = 128 // room for the properties that usually replace them
	kept := make(message.Properties, 0, len(d.Properties)+more)
	d.Properties = message.AppendPropertiesWithout(kept, d.Properties, names...)
}

// sendTransform changes a message before it is encoded, or refuses it. Transforms run in order; each
// sees what the one before it left.
type sendTransform func(d *draft) *refusal

// delayLevels puts a message with a delay level into the queue of its level; the [ScheduleService]
// brings it to its topic. Levels above the last count as the last.
func delayLevels(levels int) sendTransform {
	return func(d *draft) *refusal {
		if d.seen.when.Level == 0 || d.batch { // the encoder refuses batches with a delivery time
			return nil
		}
		level := min(d.seen.when.Level, levels)
		d.replace(
			message.PropDelay, strconv.Itoa(level),
			message.PropRealTopic, d.Topic,
			message.PropRealQueue, strconv.Itoa(int(d.QueueID)),
		)
		d.Topic = message.TopicSchedule
		d.QueueID = int32(level - 1)
		return nil
	}
}
