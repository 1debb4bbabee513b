package produce

import (
	"strconv"
	"time"

	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// charge counts an encoded send towards the quotas of its topic and its user. A timed or half message counts for the topic
// that its producer has named. So does a send to a retry or dead-letter topic, since nothing proves that it is not new.
func (svc *Service) charge(op *sendOp, req *codec.Command, h *codec.SendHeader, topic *protocol.TopicConfig, body []byte) *reject.Error {
	if names.IsOfGroup(h.Topic) {
		own := svc.meta.Topics.GetBytes(svc.meta.OwnTopic(h.Topic, h.Properties))
		if own != nil && quota.TopicSend.Rates(own.Attributes) != (quota.Amount{}) {
			topic = own
		}
	}
	accounts := svc.meta.SendQuotas(topic, op.cs.UserOf(req))
	if accounts.None() {
		return nil
	}

	n := quota.Amount{Messages: 1, Bytes: int64(len(body))}
	if h.Batch {
		n = quota.Amount{}
		for body := range message.BatchItems(body) {
			n.Messages++
			n.Bytes += int64(len(body))
		}
	}
	limit := time.Hour
	if text := req.GetString(quota.ExtMaxWait); text != "" {
		if millis, err := strconv.ParseInt(text, 10, 32); err == nil {
			limit = time.Duration(millis) * time.Millisecond
		}
	}
	var err error
	if op.charge, err = svc.meta.Quotas.Send(accounts, n, op.began, limit); err != nil {
		return reject.New(protocol.ResponseFlowControl, err.Error())
	}
	return nil
}

// respondLater sends the response when its quota has caught up. The send no longer counts as queued meanwhile.
func (op *sendOp) respondLater() {
	wire := op.cs.Wire
	if op.code == protocol.ResponseSuccess {
		op.remark = op.charge.Remark()
	}
	response := op.timedAnswer(nil)
	op.cs.svc.meta.Quotas.Delay(&op.charge, func() {
		wire.End(append(wire.Begin(), response...))
	})
}
