package broker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"rmq/auth"
	"rmq/engine"
	"rmq/message"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// sendBackHeader is the header of a message that a consumer could not process
// (ConsumerSendMsgBackRequestHeader).
type sendBackHeader struct {
	Offset            int64  `ext:"offset,required"` // in the log
	Group             string `ext:"group,required"`
	DelayLevel        int32  `ext:"delayLevel,required"` // 0: the broker chooses; below 0: dead letters
	OriginMsgID       string `ext:"originMsgId"`
	OriginTopic       string `ext:"originTopic"`
	UnitMode          bool   `ext:"unitMode"`
	MaxReconsumeTimes *int32 `ext:"maxReconsumeTimes"`
}

// firstRetryLevel is the delay level of the first retry.
const firstRetryLevel = 3

// sendBack takes back a message that a consumer could not process (36). The message is redelivered through the retry
// topic of the group, later each time, and ends among its dead letters.
func (b *Broker) sendBack(c *remoting.Conn, req *protocol.Command) *protocol.Command {
	pos, err := strconv.ParseInt(req.GetString("offset"), 10, 64)
	if err == nil {
		if no := b.allows(c, req, pos, auth.Sub); no != nil {
			return answerOf(no).answer(req)
		}
	}
	if resp := b.askLeader(req); resp != nil {
		return resp
	}
	no := b.takeBack(req)
	if no == nil {
		return protocol.NewResponse(req, protocol.ResponseSuccess, "")
	}
	return no.answer(req)
}

// takeBack stores the retry or the dead letter for a request of sendBack.
func (b *Broker) takeBack(req *protocol.Command) *refusal {
	if !b.leads.Load() {
		return b.notLeading()
	}
	var h sendBackHeader
	if err := protocol.DecodeExt(req, &h); err != nil {
		return refuse(protocol.ResponseSystemError, err.Error())
	}
	group := b.Groups.Find(h.Group)
	if group == nil {
		return refuse(protocol.ResponseSubscriptionGroupNotExist, "subscription group not exist, "+h.Group)
	}
	c := b.conf()
	if c.BrokerPermission&protocol.PermWrite == 0 {
		return refuse(protocol.ResponseNoPermission, fmt.Sprintf(
			"the broker[%s] sending message is forbidden: brokerPermission is %d", c.BrokerIP1, c.BrokerPermission))
	}
	if group.RetryQueueNums <= 0 && h.OriginTopic == message.DLQPrefix+h.Group {
		return refuse(protocol.ResponseInvalidParameter, fmt.Sprintf(
			"the group %s has no retry queue, so a dead letter cannot reach it: see mqadmin updateSubGroup -q 1",
			h.Group))
	}
	if group.RetryQueueNums <= 0 {
		return nil // the group wants no retries
	}

	ctx := context.WithoutCancel(b.group.Context())
	topic, err := b.Topics.CreateRetry(ctx, h.Group, group.RetryQueueNums, false, h.UnitMode)
	if err != nil {
		return refuse(protocol.ResponseSystemError, "the retry topic could not be created: "+err.Error())
	}
	if topic.Perm&protocol.PermWrite == 0 {
		return refuse(protocol.ResponseNoPermission,
			fmt.Sprintf("the topic[%s] sending message is forbidden", topic.TopicName))
	}

	// The draft points into r, so r is released only after the message is stored.
	r, err := b.lookup(h.Offset)
	defer r.Release()
	if errors.Is(err, errDeleted) {
		return nil // after an error the client would send the message to the retry topic itself
	}
	if err != nil {
		return refuse(protocol.ResponseSystemError,
			fmt.Sprintf("look message by offset failed, %d: %v", h.Offset, err))
	}
	var d draft
	r.Each(func(rec []byte) {
		var m message.Record
		if err = message.ParseRecord(rec, &m); err == nil {
			d = retryDraft(&m)
		}
	})
	if err != nil {
		return refuse(protocol.ResponseSystemError,
			fmt.Sprintf("the message at %d cannot be read: %v", h.Offset, err))
	}

	// The limit of a client overrides that of its group.
	limit := group.RetryLimit()
	if req.Version >= versionMaxReconsume && h.MaxReconsumeTimes != nil {
		limit = *h.MaxReconsumeTimes
	}
	if d.ReconsumeTimes >= limit || h.DelayLevel < 0 {
		if topic, err = b.Topics.CreateDLQ(ctx, h.Group); err != nil {
			return refuse(protocol.ResponseSystemError, "the dead-letter topic could not be created: "+err.Error())
		}
		d.replace(message.PropDelay, "-1")
	} else {
		// A group of lite topics does not read the retry. It is stored all the same, as the record for tools.
		if group.LiteParent() != "" {
			if err := b.lites.reopen(group, &d); err != nil {
				return answerOf(err)
			}
		}
		level := h.DelayLevel
		if level == 0 {
			level = firstRetryLevel + d.ReconsumeTimes
		}
		d.replace(message.PropDelay, strconv.Itoa(int(level)))
	}

	d.ReconsumeTimes++
	d.Topic = topic.TopicName
	d.QueueID = rand.Int32N(max(topic.WriteQueueNums, 1))
	d.V2 = len(topic.TopicName) > message.MaxTopicBytesV1
	d.StoreHost = b.storeHost
	no := b.putInternal(&d)
	if no == nil {
		b.countBack(h.Group, &d, isDLQTopic(topic.TopicName))
	}
	return no
}

// countBack counts a message that was taken back, under the topic that it was first sent to. A dead letter counts as
// sent back too, because Apache's exporter shows nothing else of a group without retries.
func (b *Broker) countBack(group string, d *draft, dead bool) {
	stats := b.Stats.Group([]byte(group), d.Properties.Get(propRetryTopic))
	stats.SendBack.Add(1, int64(len(d.Body)))
	if dead {
		stats.DLQ.Add(1, int64(len(d.Body)))
	}
}

// retryDraft returns the message of a record, to be stored once more. Its slices alias the record.
func retryDraft(m *message.Record) draft {
	d := draft{Message: message.Message{
		Flag:           m.Flag,
		SysFlag:        m.SysFlag,
		BornTimestamp:  m.BornTimestamp,
		BornHost:       message.Host(m.BornHost),
		ReconsumeTimes: m.ReconsumeTimes,
		Body:           m.Body,
		Properties:     m.Properties,
	}}
	set := []string{message.PropWait, "false"}
	if len(m.Properties.Get(propRetryTopic)) == 0 {
		set = append(set, propRetryTopic, string(m.Topic))
	}
	if len(m.Properties.Get(propOriginMessageID)) == 0 {
		set = append(set, propOriginMessageID, m.ID().String())
	}
	d.replace(set...)
	return d
}

// putInternal runs the transforms over a message that the broker itself sends, stores it and waits for
// it to be safe.
func (b *Broker) putInternal(d *draft) *refusal {
	d.seen = scanProps(d.Properties)
	// The message has passed its transaction and its timer already.
	d.seen.transaction = false
	d.seen.when.Timed = false
	for _, f := range b.transforms {
		if no := f(d); no != nil {
			return no
		}
	}
	return b.storeInternal(d)
}

// storeInternal stores a message of the broker itself and waits until it is safe. A message that other nodes lack
// counts as stored, because after an error the client would send the same again.
func (b *Broker) storeInternal(d *draft) *refusal {
	d.CRCSlot = true
	rec, err := message.AppendRecord(nil, &d.Message)
	if err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), b.appendWait())
		defer cancel()
		func() {
			defer remoting.Fatally()
			_, err = b.store.Append(ctx, rec)
		}()
	}
	if err == nil || stored(err) {
		return nil
	}

	no := b.refusalOf(err, errors.Is(err, engine.ErrIndeterminate))
	if no.code != protocol.ResponseServiceNotAvailable && no.code != protocol.ResponseSystemBusy {
		no.code = protocol.ResponseSystemError
	}
	return no
}
