package txn

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"rmq/internal/broker/addon/txn/transaction"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/holdup"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// endRight ignores the topic of half messages, which Java 5.x repeats from a check. endTransaction checks the message's own.
var endRight = acl.From(func(needs []acl.Need, req *codec.Command) ([]acl.Need, error) {
	if topic, _ := req.Get("topic"); string(topic) == names.TopicTransHalf {
		return needs, nil
	}
	return namedTopicRight.Needs(needs, req)
})

var namedTopicRight = acl.TopicIfNamed("topic", acl.Pub)

// endTransaction takes the outcome of a transaction (37). An unknown one gets no answer.
func (svc *Service) endTransaction(c *remoting.Conn, req *codec.Command) *codec.Command {
	var h codec.EndTransactionHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error()).Answer(req)
	}
	outcome := message.SysFlag(h.CommitOrRollback)
	notAsked := req.GetString(codec.ExtNotAsked) != ""
	if outcome != message.FlagCommit && outcome != message.FlagRollback && !notAsked {
		svc.Log.Debug("the outcome of a transaction is not known yet",
			"group", h.ProducerGroup, "msgId", h.MsgID, "remark", req.Remark)
		return nil
	}
	if no := svc.meta.Allows(c, req, h.CommitLogOffset, acl.Pub); no != nil {
		return reject.Of(no).Answer(req)
	}
	if notAsked {
		svc.Transact.NotAsked(h.TranStateTableOffset)
		return codec.NewResponse(req, protocol.ResponseSuccess, "")
	}

	// An outcome is one-way, so a producer cannot repeat it. During a hand-over it waits for the next leader.
	forward := rpc.Forward{From: c, Req: req, Timeout: svc.AppendWait()}
	return svc.mux.AwaitLeader(forward, func() *codec.Command { return svc.endHere(c, req, &h) })
}

// endHere stores an outcome. It returns nil if the append will respond.
func (svc *Service) endHere(c *remoting.Conn, req *codec.Command, h *codec.EndTransactionHeader) *codec.Command {
	if !svc.lead.TakesSends() {
		return endAnswer(transaction.ErrNotMaster).Answer(req)
	}
	ctx, cancel := context.WithTimeout(context.Background(), svc.AppendWait())
	defer cancel()
	e := endOf(h)
	if !svc.store.ColdAt(e.Pos) {
		defer svc.mux.StepAside(rpc.FamilyTransaction).Return()
	}
	responds, err := svc.produce.Submit(ctx, c, req, e, func(dst []byte) ([]byte, error) { return svc.Transact.End(ctx, e, dst) })
	if responds {
		return nil
	}
	return endAnswer(err).Answer(req)
}

// endNow is endTransaction on the reader of the connection, which must not wait. It returns false if the request needs
// an executor.
func (svc *Service) endNow(c *remoting.Conn, req *codec.Command) bool {
	var h codec.EndTransactionHeader
	if !parseEnd(req, &h) || !svc.lead.TakesSends() || !svc.meta.Users.Guard.Unlimited(req) {
		return false
	}
	outcome := message.SysFlag(h.CommitOrRollback)
	mayWait := svc.store.ColdAt(h.CommitLogOffset) || svc.Memory.Records.Contended() || svc.produce.Full()
	if outcome != message.FlagCommit && outcome != message.FlagRollback || mayWait {
		return false
	}

	e := endOf(&h)
	responds, err := svc.produce.Gather(c, req, e, func(dst []byte) ([]byte, error) { return svc.Transact.TryEnd(e, dst) })
	if errors.Is(err, transaction.ErrBusy) || errors.Is(err, transaction.ErrNotMaster) {
		return false
	}
	if !responds {
		c.Reply(req, endAnswer(err).Answer(req))
	}
	return true
}

// parseEnd reads the needed fields of the header of an outcome, in a fifth of the time of [codec.DecodeExt]. If it
// returns false, the caller uses DecodeExt to get the error.
func parseEnd(req *codec.Command, h *codec.EndTransactionHeader) bool {
	// seen has one bit for each of the five required fields.
	const all = 1<<5 - 1
	seen := 0
	for i := range req.Ext {
		var err error
		value := req.Ext[i].Value
		switch string(req.Ext[i].Key) {
		case "producerGroup":
			h.ProducerGroup = string(value)
			seen |= 1
		case "tranStateTableOffset":
			h.TranStateTableOffset, err = strconv.ParseInt(string(value), 10, 64)
			seen |= 2
		case "commitLogOffset":
			h.CommitLogOffset, err = strconv.ParseInt(string(value), 10, 64)
			seen |= 4
		case "commitOrRollback":
			var n int64
			n, err = strconv.ParseInt(string(value), 10, 32)
			h.CommitOrRollback = int32(n)
			seen |= 8
		case "msgId":
			seen |= 16
		case "fromTransactionCheck":
			h.FromTransactionCheck = strings.EqualFold(string(value), "true")
		}
		if err != nil {
			return false
		}
	}
	return seen == all
}

func endOf(h *codec.EndTransactionHeader) *transaction.End {
	return &transaction.End{
		Group:   h.ProducerGroup,
		Half:    h.TranStateTableOffset,
		Pos:     h.CommitLogOffset,
		Commit:  message.SysFlag(h.CommitOrRollback) == message.FlagCommit,
		Checked: h.FromTransactionCheck,
	}
}

// endAnswer returns the answer for the end of a transaction that needed no append.
func endAnswer(err error) *reject.Error {
	switch {
	case err == nil:
		return reject.New(protocol.ResponseSuccess, "")
	case errors.Is(err, transaction.ErrNotMaster):
		return reject.New(protocol.ResponseSlaveNotAvailable, "Transaction must be processed in master broker")
	case errors.Is(err, transaction.ErrLate):
		return reject.New(protocol.ResponseIllegalOperation, err.Error())
	case errors.Is(err, transaction.ErrBusy):
		return reject.New(protocol.ResponseSystemBusy, err.Error())
	}
	code, text, _ := reject.StoreCode(err)
	return reject.New(code, text)
}

// mayResume limits a request with a topic to messages of that topic. It checks before the request is relayed,
// because the leader takes a relayed request as a node's.
func (svc *Service) mayResume(f rpc.Processor) rpc.Processor {
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		id, err := message.ParseID(req.GetString("msgId"))
		if err == nil && req.GetString("topic") != "" {
			if no := svc.meta.Allows(c, req, id.Pos, acl.Update); no != nil {
				return reject.Of(no).Answer(req)
			}
		}
		return f(c, req)
	}
}

// resumeCheck answers 323: a transaction that was given up is checked again.
func (svc *Service) resumeCheck(_ *rpc.Exchange, h *codec.ResumeCheckHalfMessageHeader) error {
	id, err := message.ParseID(h.MsgID)
	if err != nil {
		return reject.Errorf(protocol.ResponseSystemError, "the message id %s: %s", h.MsgID, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), svc.AppendWait())
	defer cancel()
	return svc.Transact.Resume(ctx, id.Pos)
}

// transactionState answers GET_TRANSACTION_STATE, for those who may view the half message.
func (svc *Service) transactionState(x *rpc.Exchange, h *codec.ViewMessageHeader) error {
	if no := svc.meta.Allows(x.Conn, x.Req, h.Offset, acl.Sub|acl.Get); no != nil {
		return no
	}
	ctx, cancel := context.WithTimeout(context.Background(), svc.AppendWait())
	defer cancel()
	open, err := svc.Transact.IsOpen(ctx, h.Offset)
	if err != nil {
		return err
	}
	return x.Body(holdup.Transaction{Open: open})
}

// resumeCheckRight requires a right to the topic of the request, or without one to the cluster.
var resumeCheckRight = acl.From(func(needs []acl.Need, req *codec.Command) ([]acl.Need, error) {
	if req.GetString("topic") == "" {
		return acl.Cluster(acl.Update).Needs(needs, req)
	}
	return acl.Topic("topic", acl.Update).Needs(needs, req)
})
