package produce

import (
	"strconv"
	"strings"
	"time"

	"rmq/broker/internal/reject"
	"rmq/internal/quota"
	"rmq/message"
	"rmq/remoting/protocol"
)

// charge counts an encoded send towards the quotas of its topic and its user. A timed or half message counts for the topic
// that its producer has named. Retries are free, because a rejected one would be consumed again.
func (svc *Service) charge(op *sendOp, req *protocol.Command, h *protocol.SendHeader, topic *protocol.TopicConfig) *reject.Error {
	sender := op.cs.Sender()
	user := sender.User
	if sender.Node && len(h.ForwardedFor) > 0 {
		user = req.GetString(protocol.ExtForwardedUser)
	}
	accounts := svc.meta.SendQuotas(topic, user)
	if accounts.None() || strings.HasPrefix(string(h.Topic), message.RetryPrefix) {
		return nil
	}

	n := quota.Amount{Messages: 1, Bytes: int64(len(req.Body))}
	if h.Batch {
		n = quota.Amount{}
		for body := range message.BatchItems(req.Body) {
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
