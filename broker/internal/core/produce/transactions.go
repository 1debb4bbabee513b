package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rmq/broker/internal/addon/txn/transaction"
	"rmq/broker/internal/core/clients"
	"rmq/broker/internal/core/names"
	"rmq/broker/internal/core/node"
	"rmq/broker/internal/core/reject"
	"rmq/broker/internal/core/rpc"
	"rmq/engine"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/holdup"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// prepareTransaction puts the message of a transaction into the topic of half messages, where it waits for its outcome.
func (svc *Service) prepareTransaction(d *node.Draft) *reject.Error {
	// A consumer's retry of a committed message still has the property, but is an ordinary message.
	retry := d.ReconsumeTimes > 0 && d.Seen.When.Level > 0
	if !d.Seen.Transaction || retry {
		if !d.SysFlag.ConsumesOffset() {
			return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+
				"sysFlag says that it is part of a transaction, and the property TRAN_MSG=true is missing")
		}
		return nil
	}

	c := svc.Conf()
	switch {
	case c.RejectTransactions:
		return reject.New(protocol.ResponseNoPermission, fmt.Sprintf(
			"the broker[%s] sending transaction message is forbidden (rejectTransactionMessage)", c.BrokerIP1))
	case d.Batch:
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a batch takes no part in a transaction: send the messages one by one")
	case d.Seen.When.Level > 0 || d.Seen.When.Timed:
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a transactional message cannot have a delay: send it without a delay level and a time of delivery")
	case len(d.Properties.Get(transaction.PropGroup)) == 0:
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a transactional message names its producer group in the property "+transaction.PropGroup)
	}

	d.Half = d.Topic
	d.Replace(
		transaction.PropID, string(d.Properties.Get(message.PropUniqKey)),
		message.PropRealTopic, d.Topic,
		message.PropRealQueue, strconv.Itoa(int(d.QueueID)),
	)
	// Leave room for the properties that the checks of the transaction add.
	const limit = message.MaxPropertiesBytes - transaction.PropertyRoom
	if n := len(d.Properties); n > limit {
		return reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"the message is illegal: its properties have %d bytes, the limit of a transactional one is %d", n, limit))
	}

	d.SysFlag &^= message.FlagRollback // clears both bits of the transaction state
	d.Topic = names.TopicTransHalf
	d.QueueID = 0
	d.V2 = false
	return nil
}

// endRight ignores the topic of half messages, which Java 5.x repeats from a check. endTransaction checks the message's own.
var endRight = acl.From(func(needs []acl.Need, req *protocol.Command) ([]acl.Need, error) {
	if topic, _ := req.Get("topic"); string(topic) == names.TopicTransHalf {
		return needs, nil
	}
	return namedTopicRight.Needs(needs, req)
})

var namedTopicRight = acl.TopicIfNamed("topic", acl.Pub)

// endTransaction takes the outcome of a transaction (37). An unknown one gets no answer.
func (svc *Service) endTransaction(c *remoting.Conn, req *protocol.Command) *protocol.Command {
	var h protocol.EndTransactionHeader
	if err := protocol.DecodeExt(req, &h); err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error()).Answer(req)
	}
	outcome := message.SysFlag(h.CommitOrRollback)
	notAsked := req.GetString(protocol.ExtNotAsked) != ""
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
		return protocol.NewResponse(req, protocol.ResponseSuccess, "")
	}

	// An outcome is one-way, so a producer cannot repeat it. During a hand-over it waits for the next leader.
	forward := rpc.Forward{From: c, Req: req, Timeout: svc.AppendWait()}
	return svc.mux.AwaitLeader(forward, func() *protocol.Command { return svc.endHere(c, req, &h) })
}

// endHere stores an outcome. It returns nil if the append will respond.
func (svc *Service) endHere(c *remoting.Conn, req *protocol.Command, h *protocol.EndTransactionHeader) *protocol.Command {
	if !svc.TakesSends() {
		return endAnswer(transaction.ErrNotMaster).Answer(req)
	}
	ctx, cancel := context.WithTimeout(context.Background(), svc.AppendWait())
	defer cancel()
	cs := svc.Conns.Of(rpc.StateOf(c))
	op, err := cs.endOp(req, h, func(e *transaction.End, dst []byte) ([]byte, error) {
		return svc.Transact.End(ctx, e, dst)
	})
	if op == nil {
		return endAnswer(err).Answer(req)
	}
	cs.submitAlone(op)
	return nil
}

// endNow is endTransaction on the reader of the connection, which must not wait. It returns false if the request needs
// an executor.
func (svc *Service) endNow(c *remoting.Conn, req *protocol.Command) bool {
	var h protocol.EndTransactionHeader
	if !parseEnd(req, &h) || !svc.TakesSends() || !svc.meta.Users.Guard.Unlimited(req) {
		return false
	}
	outcome := message.SysFlag(h.CommitOrRollback)
	if outcome != message.FlagCommit && outcome != message.FlagRollback || svc.ColdAt(h.CommitLogOffset) {
		return false
	}

	cs := svc.Conns.Of(rpc.StateOf(c))
	op, err := cs.endOp(req, &h, svc.Transact.TryEnd)
	switch {
	case errors.Is(err, transaction.ErrBusy), errors.Is(err, transaction.ErrNotMaster):
		return false
	case op == nil:
		c.Reply(req, endAnswer(err).Answer(req))
	default:
		cs.gather(op)
	}
	return true
}

// parseEnd reads the needed fields of the header of an outcome, in a fifth of the time of [protocol.DecodeExt]. If it
// returns false, the caller uses DecodeExt to get the error.
func parseEnd(req *protocol.Command, h *protocol.EndTransactionHeader) bool {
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

// endOp returns the operation that stores the outcome of a transaction, nil if there is nothing to store. end encodes
// its record.
func (cs *sendConn) endOp(
	req *protocol.Command,
	h *protocol.EndTransactionHeader,
	end func(e *transaction.End, dst []byte) ([]byte, error),
) (*sendOp, error) {
	op := cs.newOp(req)
	op.end = &transaction.End{
		Group:   h.ProducerGroup,
		Half:    h.TranStateTableOffset,
		Pos:     h.CommitLogOffset,
		Commit:  message.SysFlag(h.CommitOrRollback) == message.FlagCommit,
		Checked: h.FromTransactionCheck,
	}

	var err error
	op.rec, err = end(op.end, op.rec[:0])
	if err != nil || len(op.rec) == 0 {
		op.release()
		return nil, err
	}
	op.Record = op.rec
	return op, nil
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
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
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
func (svc *Service) resumeCheck(_ *rpc.Exchange, h *protocol.ResumeCheckHalfMessageHeader) error {
	id, err := message.ParseID(h.MsgID)
	if err != nil {
		return reject.Errorf(protocol.ResponseSystemError, "the message id %s: %s", h.MsgID, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), svc.AppendWait())
	defer cancel()
	return svc.Transact.Resume(ctx, id.Pos)
}

// transactionState answers GET_TRANSACTION_STATE, for those who may view the half message.
func (svc *Service) transactionState(x *rpc.Exchange, h *protocol.ViewMessageHeader) error {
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

// TransactionHost adapts a broker to [Transaction.Broker].
type TransactionHost struct{ *Service }

func (svc *Service) newTransactions() *transaction.Service {
	return transaction.New(transaction.Options{
		Store:  svc.Sound(),
		Broker: TransactionHost{svc},
		Online: func(half *message.Record) bool {
			return slices.ContainsFunc(svc.clients.Producers.Members(string(half.Properties.Get(transaction.PropGroup))),
				svc.mayBeAsked(half.Properties.Get(message.PropRealTopic)))
		},
		Clock:  svc.StoreClock.Now,
		Logger: svc.Log,
	})
}

// Settings implements transaction.Broker.
func (h TransactionHost) Settings() transaction.Settings {
	c := h.Conf()
	return transaction.Settings{
		Timeout:  c.TransactionTimeout,
		Interval: c.TransactionCheckInterval,
		CheckMax: c.TransactionCheckMax,

		UnaskedMax:   c.FileReservedTime,
		CountUnasked: c.CountUnaskedChecks,
	}
}

// Progress implements transaction.Broker. The progress is kept as the offsets of a consumer group.
func (h TransactionHost) Progress(topic string) (int64, bool) {
	return h.clients.Offsets.Query([]byte(transaction.Group), []byte(topic), 0)
}

// SetProgress implements transaction.Broker.
func (h TransactionHost) SetProgress(topic string, offset int64) {
	if at, ok := h.Progress(topic); ok && at == offset {
		return // a commit would count as a change of the table
	}
	if h.Store.Status().Role == replication.Leader {
		h.clients.Offsets.Commit([]byte(transaction.Group), []byte(topic), 0, offset)
	}
}

// MakeTopic implements transaction.Broker.
func (h TransactionHost) MakeTopic(ctx context.Context, topic string) error {
	_, err := h.meta.Topics.CreateInternal(ctx, topic, 1, protocol.PermRead|protocol.PermWrite, false, 0)
	return err
}

// Encode implements transaction.Broker.
func (h TransactionHost) Encode(dst []byte, m *message.Message) ([]byte, error) {
	m.StoreHost = h.StoreHost
	if !m.BornHost.IsValid() {
		m.BornHost = h.StoreHost
	}
	m.CRCSlot = true
	return message.AppendRecord(dst, m)
}

// Deliver implements transaction.Broker.
func (h TransactionHost) Deliver(dst []byte, m *message.Message) ([]byte, string, error) {
	d := node.Draft{
		Message: *m,
		Seen:    node.ScanProps(m.Properties),
	}
	d.QueueID = h.meta.HomeOf(d.Topic, d.QueueID)
	d.Seen.Transaction = false // else the transforms would make it a half message again
	d.V2 = len(m.Topic) > message.MaxTopicBytesV1
	for _, f := range h.Transforms {
		if no := f(&d); no != nil {
			return dst, "", errors.New(no.Remark)
		}
	}
	rec, err := h.Encode(dst, &d.Message)
	return rec, d.Topic, err
}

// Delivered implements transaction.Broker.
func (h TransactionHost) Delivered(topic string, r engine.Result) {
	stats := h.Stats.Topic([]byte(topic))
	h.Stats.Sent(stats, int64(r.Count), int64(r.Size), 0)
}

// Deleted implements transaction.Deleter.
func (h TransactionHost) Deleted(half *message.Record) bool {
	return h.meta.Deletions.Covers(half)
}

// Stored implements transaction.Broker.
func (h TransactionHost) Stored(err error) bool {
	return reject.InLog(err)
}

// mayBeAsked returns a test for producers. Any user may join a group as a producer, and a check contains the message. So only
// members that may send to its topic get one.
func (svc *Service) mayBeAsked(topic []byte) func(*clients.ClientChannel) bool {
	return func(ch *clients.ClientChannel) bool { return svc.clients.Grants(ch, topic, acl.Pub) }
}

// askTries is the number of producers of a group that one check tries.
const askTries = 3

// Ask implements transaction.Broker.
func (h TransactionHost) Ask(c *transaction.Check) error {
	req := protocol.NewRequest(protocol.RequestCheckTransactionState)
	req.MarkOneway()
	protocol.EncodeExt(req, protocol.CheckTransactionStateHeader{
		Topic:                names.TopicTransHalf,
		TranStateTableOffset: c.Half,
		CommitLogOffset:      c.Pos,
		MsgID:                c.UniqueKey,
		TransactionID:        c.UniqueKey,
		OffsetMsgID:          message.ID{Host: h.StoreHost, Pos: c.Pos}.String(),
		BrokerName:           h.Conf().BrokerName,
	})
	req.Body = c.Record

	var m message.Record
	if err := message.ParseRecord(c.Record, &m); err != nil {
		return err
	}
	err := errors.New("no producer of the producer group is online")
	for range askTries {
		ch := h.clients.Producers.PickIf(c.Group, h.mayBeAsked(m.Topic))
		if ch == nil {
			return err
		}
		if err = ch.Conn.Oneway(req); err == nil {
			return nil
		}
	}
	return err
}

// resumeCheckRight requires a right to the topic of the request, or without one to the cluster.
var resumeCheckRight = acl.From(func(needs []acl.Need, req *protocol.Command) ([]acl.Need, error) {
	if req.GetString("topic") == "" {
		return acl.Cluster(acl.Update).Needs(needs, req)
	}
	return acl.Topic("topic", acl.Update).Needs(needs, req)
})
