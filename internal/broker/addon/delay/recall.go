package delay

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"rmq/internal/base/clockstep"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// recallHandle identifies a timed message in a request to recall it
// (org.apache.rocketmq.common.producer.RecallMessageHandle).
type recallHandle struct {
	topic  string
	broker string
	due    int64  // ms
	uniq   string // the unique key of the message
	wait   clockstep.Wait
}

const recallVersion = "v1"

// append appends the handle as clients get it: "v1 TOPIC BROKER DUE UNIQ WAIT" in URL-safe base64. Apache's has no WAIT.
func (h *recallHandle) append(dst []byte) []byte {
	plain := fmt.Appendf(nil, "%s %s %s %d %s", recallVersion, h.topic, h.broker, h.due, h.uniq)
	if h.wait.After != 0 {
		plain = fmt.Appendf(plain, " %s", h.wait)
	}
	return base64.URLEncoding.AppendEncode(dst, plain)
}

// parseRecallHandle reverses recallHandle.append. Its errors are meant for the client.
func parseRecallHandle(text string) (h recallHandle, err error) {
	plain, err := base64.URLEncoding.DecodeString(text)
	f := strings.Split(string(plain), " ")
	if err != nil || len(f) < 5 || f[0] != recallVersion {
		return h, errors.New("recall handle is invalid: use the one from the response to the send")
	}
	h = recallHandle{
		topic:  f[1],
		broker: f[2],
		uniq:   f[4],
	}
	if len(f) > 5 {
		h.wait = clockstep.Parse([]byte(f[5]))
	}
	h.due, err = strconv.ParseInt(f[3], 10, 64)
	if err != nil {
		return h, errors.New("recall handle is invalid: it has no time")
	}
	return h, nil
}

const recallTag = "_RECALL_TAG_"

// recallMessage answers 370, which cancels a timed message. It answers as soon as the recall is stored.
func (svc *Service) recallMessage(x *rpc.Exchange, h *codec.RecallMessageHeader) error {
	c := svc.Conf()
	x.Resp.Add(names.PropRegion, c.RegionID)
	switch {
	case !c.RecallMessage:
		return reject.Errorf(protocol.ResponseNoPermission,
			"recall failed, operation is forbidden: recallMessageEnable is false")
	case !svc.lead.Leads():
		return reject.Errorf(protocol.ResponseSlaveNotAvailable,
			"recall failed, broker service not available: it is not the master")
	case c.AcceptSendsFrom > 0 && svc.Clock().UnixMilli() < c.AcceptSendsFrom,
		c.BrokerPermission&protocol.PermWrite == 0 && !c.RecallUnwriteable:
		return reject.Errorf(protocol.ResponseServiceNotAvailable, "recall failed, broker service not available")
	case svc.meta.Topics.Get(h.Topic) == nil:
		return reject.Errorf(protocol.ResponseTopicNotExist, "recall failed, the topic[%s] not exist", h.Topic)
	}

	handle, err := parseRecallHandle(h.Handle)
	now := svc.History.Now()
	steps := svc.History.Steps()
	if handle.wait.After == 0 {
		handle.wait = steps.Assume(handle.due)
	}
	if due, ok := steps.Due(handle.wait); ok {
		handle.due = due
	}
	left := time.UnixMilli(handle.due).Sub(now)
	switch {
	case err != nil:
		return reject.Errorf(protocol.ResponseIllegalOperation, "%v", err)
	case handle.topic != h.Topic:
		return reject.Errorf(protocol.ResponseIllegalOperation, "recall failed, topic not match")
	case handle.broker != c.BrokerName:
		return reject.Errorf(protocol.ResponseIllegalOperation, "recall failed, broker service not available")
	case left <= 0:
		// The remarks begin with Apache's words, which applications may match.
		return reject.Errorf(protocol.ResponseIllegalOperation,
			"recall failed, timestamp invalid: it is too late, the message was due %v ago", -left.Round(time.Millisecond))
	case left > c.TimerMaxDelay:
		return reject.Errorf(protocol.ResponseIllegalOperation,
			"recall failed, timestamp invalid: the message is due in %v, later than timerMaxDelaySec allows",
			left.Round(time.Second))
	}

	// As in Apache, a recall is itself a timed message, due together with the one that it recalls. The timer reads both
	// and drops both.
	d := msgstore.Draft{Wait: handle.wait, Message: message.Message{
		Topic:         h.Topic,
		BornTimestamp: now.UnixMilli(),
		BornHost:      svc.StoreHost,
		StoreHost:     svc.StoreHost,
		Body:          []byte("0"),
	}}
	for _, f := range [][2]string{
		{message.PropTags, recallTag},
		{message.PropTimerRecall, h.Topic + "+" + handle.uniq},
		{message.PropUniqKey, handle.uniq},
		{message.PropTimerDeliverMs, strconv.FormatInt(handle.due, 10)},
		{names.PropProducerGroup, h.Group},
	} {
		d.Properties = message.AppendProperty(d.Properties, f[0], f[1])
	}
	d.Seen = msgstore.ScanProps(d.Properties)

	no := svc.toTimer(&d)
	if no == nil {
		defer svc.mux.StepAside(rpc.FamilySend).Return()
		no = svc.store.StoreInternal(&d)
	}
	if no != nil {
		return reject.Errorf(no.Code, "recall failed: %s", no.Remark)
	}
	x.Resp.Add("msgId", handle.uniq)
	return nil
}
