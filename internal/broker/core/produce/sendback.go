package produce

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// SendBackHeader is the header of a message that a consumer could not process
// (ConsumerSendMsgBackRequestHeader).
type SendBackHeader struct {
	Offset            int64  `ext:"offset,required"` // in the log
	Group             string `ext:"group,required"`
	DelayLevel        int32  `ext:"delayLevel,required"` // 0: the broker chooses; below 0: dead letters
	OriginMsgID       string `ext:"originMsgId"`
	OriginTopic       string `ext:"originTopic"`
	UnitMode          bool   `ext:"unitMode"`
	MaxReconsumeTimes *int32 `ext:"maxReconsumeTimes"`
}

// FirstRetryLevel is the delay level of the first retry.
const FirstRetryLevel = 3

// sendBack takes back a message that a consumer could not process (36). The message is redelivered through the retry
// topic of the group, later each time, and ends among its dead letters.
func (svc *Service) sendBack(c *remoting.Conn, req *codec.Command) *codec.Command {
	var h SendBackHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error()).Answer(req)
	}
	if no := svc.checkSendBack(svc.meta.Caller(c, req), h.Group, h.Offset); no != nil {
		return no.Answer(req)
	}
	if resp := svc.mux.AskLeader(rpc.Forward{From: c, Req: req}); resp != nil {
		return resp
	}
	no := svc.takeBack(req, &h)
	if no == nil {
		return codec.NewResponse(req, protocol.ResponseSuccess, "")
	}
	return no.Answer(req)
}

// takeBack stores the retry or the dead letter for a request of sendBack.
func (svc *Service) takeBack(req *codec.Command, h *SendBackHeader) *reject.Error {
	if !svc.lead.Leads() {
		return svc.lead.NotLeading()
	}
	group := svc.meta.Groups.Find(h.Group)
	if group == nil {
		return reject.New(protocol.ResponseSubscriptionGroupNotExist, "subscription group not exist, "+h.Group)
	}
	c := svc.Conf()
	if c.BrokerPermission&protocol.PermWrite == 0 {
		return reject.New(protocol.ResponseNoPermission, fmt.Sprintf(
			"the broker[%s] sending message is forbidden: brokerPermission is %d", c.BrokerIP1, c.BrokerPermission))
	}
	if group.RetryQueueNums <= 0 && h.OriginTopic == message.DLQPrefix+h.Group {
		return reject.New(protocol.ResponseInvalidParameter, fmt.Sprintf(
			"consumer group %s has no retry queue, so a dead letter cannot reach it: see mqadmin updateSubGroup -q 1",
			h.Group))
	}
	if group.RetryQueueNums <= 0 {
		return nil // the group wants no retries
	}

	// The rest waits for the log and for memory. Until it has that, it holds no body.
	if !svc.store.ColdAt(h.Offset) {
		defer svc.mux.StepAside(rpc.FamilySend).Return()
	}
	topic, err := svc.meta.Topics.CreateRetry(metadata.NoWait(), h.Group, group.RetryQueueNums, false, h.UnitMode)
	if err != nil {
		return reject.New(protocol.ResponseSystemError, "the retry topic could not be created: "+err.Error())
	}
	if topic.Perm&protocol.PermWrite == 0 {
		return reject.New(protocol.ResponseNoPermission,
			fmt.Sprintf("the topic[%s] sending message is forbidden", topic.TopicName))
	}

	head, err := svc.meta.Head(h.Offset)
	if err != nil {
		return notLookedUp(h.Offset, err)
	}
	d := svc.meta.RetryDraft(head)

	// The limit of a client overrides that of its group.
	limit := group.RetryLimit()
	if req.Version >= versionMaxReconsume && h.MaxReconsumeTimes != nil {
		limit = *h.MaxReconsumeTimes
	}
	if d.ReconsumeTimes >= limit || h.DelayLevel < 0 {
		if topic, err = svc.meta.Topics.CreateDLQ(h.Group); err != nil {
			return reject.New(protocol.ResponseSystemError, "the dead-letter topic could not be created: "+err.Error())
		}
		d.Replace(message.PropDelay, "-1")
	} else {
		// A group of lite topics does not read the retry. It is stored all the same, as the record for tools.
		if codec.LiteParent(group) != "" && svc.RetryLite != nil {
			if err := svc.RetryLite(group, &d); err != nil {
				return reject.Of(err)
			}
		}
		level := cmp.Or(h.DelayLevel, FirstRetryLevel+d.ReconsumeTimes)
		d.Replace(message.PropDelay, strconv.Itoa(int(level)))
	}

	d.ReconsumeTimes++
	d.Topic = topic.TopicName
	d.QueueID = rand.Int32N(max(topic.WriteQueueNums, 1))
	d.V2 = len(topic.TopicName) > message.MaxTopicBytesV1
	d.StoreHost = svc.StoreHost
	var no *reject.Error
	err = svc.meta.Lookup(h.Offset, func(m *message.Record) error {
		d.Body = m.Body
		if no = svc.putInternal(&d); no == nil {
			svc.store.CountBack(h.Group, &d, names.IsDLQTopic(topic.TopicName))
		}
		return nil
	})
	if err != nil {
		return notLookedUp(h.Offset, err)
	}
	return no
}

// notLookedUp returns the response to a request whose message cannot be read.
func notLookedUp(pos int64, err error) *reject.Error {
	if errors.Is(err, metadata.ErrDeleted) {
		return nil // after an error the client would send the message to the retry topic itself
	}
	return reject.New(protocol.ResponseSystemError, fmt.Sprintf("look message by offset failed, %d: %v", pos, err))
}

// putInternal runs the transforms over a message that the broker itself sends, stores it and waits for
// it to be safe.
func (svc *Service) putInternal(d *msgstore.Draft) *reject.Error {
	d.Seen = msgstore.ScanProps(d.Properties)
	// The message has passed its transaction and its timer already.
	d.Seen.Transaction = false
	d.Seen.When.Timed = false
	if no := svc.Transform(d); no != nil {
		return no
	}
	return svc.store.StoreInternal(d)
}
