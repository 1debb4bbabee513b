package broker

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"rmq/auth"
	"rmq/broker/transaction"
	"rmq/engine"
	"rmq/message"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// prepareTransaction puts the message of a transaction into the topic of half messages, where it waits for its outcome.
func (b *Broker) prepareTransaction(d *draft) *refusal {
	// A consumer's retry of a committed message still has the property, but is an ordinary message.
	retry := d.ReconsumeTimes > 0 && d.seen.when.Level > 0
	if !d.seen.transaction || retry {
		if !d.SysFlag.ConsumesOffset() {
			return refuse(protocol.ResponseMessageIllegal, "the message is illegal: "+
				"sysFlag says that it is part of a transaction, and the property TRAN_MSG=true is missing")
		}
		return nil
	}

	c := b.conf()
	switch {
	case c.RejectTransactions:
		return refuse(protocol.ResponseNoPermission, fmt.Sprintf(
			"the broker[%s] sending transaction message is forbidden (rejectTransactionMessage)", c.BrokerIP1))
	case d.batch:
		return refuse(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a batch takes no part in a transaction: send the messages one by one")
	case d.seen.when.Level > 0 || d.seen.when.Timed:
		return refuse(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a transactional message cannot have a delay: send it without a delay level and a time of delivery")
	case len(d.Properties.Get(transaction.PropGroup)) == 0:
		return refuse(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a transactional message names its producer group in the property "+transaction.PropGroup)
	}

	d.half = d.Topic
	d.replace(
		transaction.PropID, string(d.Properties.Get(message.PropUniqKey)),
		message.PropRealTopic, d.Topic,
		message.PropRealQueue, strconv.Itoa(int(d.QueueID)),
	)
	// Leave room for the properties that the checks of the transaction add.
	const limit = message.MaxPropertiesBytes - transaction.PropertyRoom
	if n := len(d.Properties); n > limit {
		return refuse(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"the message is illegal: its properties have %d bytes, the limit of a transactional one is %d", n, limit))
	}

	d.SysFlag &^= message.FlagRollback // clears both bits of the transaction state
	d.Topic = topicTransHalf
	d.QueueID = 0
	d.V2 = false
	return nil
}

// endTransaction takes the outcome of a transaction (37). An unknown one gets no answer.
func (b *Broker) endTransaction(c *remoting.Conn, req *protocol.Command) *protocol.Command {
	var h protocol.EndTransactionHeader
	if err := protocol.DecodeExt(req, &h); err != nil {
		return refuse(protocol.ResponseSystemError, err.Error()).answer(req)
	}
	outcome := message.SysFlag(h.CommitOrRollback)
	if outcome != message.FlagCommit && outcome != message.FlagRollback {
		b.log.Debug("the outcome of a transaction is not known yet",
			"group", h.ProducerGroup, "msgId", h.MsgID, "remark", req.Remark)
		return nil
	}
	if no := b.allows(c, req, h.CommitLogOffset, auth.Pub); no != nil {
		return answerOf(no).answer(req)
	}
	if !b.leads.Load() {
		return b.endElsewhere(req)
	}

	ctx, cancel := context.WithTimeout(context.Background(), b.appendWait())
	defer cancel()
	cs := c.State().(*connState)
	op, err := cs.endOp(req, &h, func(e *transaction.End, dst []byte) ([]byte, error) {
		return b.transact.End(ctx, e, dst)
	})
	if op == nil {
		return endAnswer(err).answer(req)
	}
	cs.submit([]*sendOp{op}, []*engine.Append{&op.Append})
	return nil
}

// endNow is endTransaction on the reader of the connection, which must not wait. It returns false if the request needs
// an executor.
func (b *Broker) endNow(c *remoting.Conn, req *protocol.Command) bool {
	var h protocol.EndTransactionHeader
	if !parseEnd(req, &h) || !b.leads.Load() || !b.Users.guard.Unlimited(req) {
		return false
	}
	outcome := message.SysFlag(h.CommitOrRollback)
	if outcome != message.FlagCommit && outcome != message.FlagRollback {
		return false
	}

	cs := c.State().(*connState)
	op, err := cs.endOp(req, &h, b.transact.TryEnd)
	switch {
	case errors.Is(err, transaction.ErrBusy):
		return false
	case op == nil:
		c.Reply(req, endAnswer(err).answer(req))
	default:
		cs.ops = append(cs.ops, op)
		cs.vec = append(cs.vec, &op.Append)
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
func (cs *connState) endOp(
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
func endAnswer(err error) *refusal {
	switch {
	case err == nil:
		return refuse(protocol.ResponseSuccess, "")
	case errors.Is(err, transaction.ErrNotMaster):
		return refuse(protocol.ResponseSlaveNotAvailable, "Transaction must be processed in master broker")
	case errors.Is(err, transaction.ErrLate):
		return refuse(protocol.ResponseIllegalOperation, err.Error())
	case errors.Is(err, transaction.ErrBusy):
		return refuse(protocol.ResponseSystemBusy, err.Error())
	}
	code, text, _ := storeCode(err)
	return refuse(code, text)
}

// endElsewhere passes the outcome on to the leader, because producers may refresh their routes only every 30 seconds.
func (b *Broker) endElsewhere(req *protocol.Command) *protocol.Command {
	st := b.roles.newest()
	leaderKnown := st.Role == replication.Follower && st.Client != ""
	if leaderKnown && req.GetString(extRelayed) == "" {
		ctx, cancel := context.WithTimeout(context.Background(), b.appendWait())
		defer cancel()
		again := req.Clone()
		again.Add(extRelayed, "true")
		if req.IsOneway() {
			if err := b.registrar.client.Oneway(ctx, st.Client, again); err != nil {
				b.log.Debug("the outcome of a transaction did not reach the leader, who will ask for it", "err", err)
			}
			return nil
		}
		resp, err := b.registrar.client.Call(ctx, st.Client, again)
		if err == nil {
			return protocol.NewResponse(req, protocol.ResponseCode(resp.Code), string(resp.Remark))
		}
	}
	return endAnswer(transaction.ErrNotMaster).answer(req)
}

// mayResume limits a request with a topic to messages of that topic. Like bySuper, it checks before the request is
// relayed.
func (p *processors) mayResume(f processor) processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		id, err := message.ParseID(req.GetString("msgId"))
		if err == nil && req.GetString("topic") != "" {
			if no := p.allows(c, req, id.Pos, auth.Update); no != nil {
				return answerOf(no).answer(req)
			}
		}
		return f(c, req)
	}
}

// resumeCheck answers 323: a transaction that was given up is checked again.
func (p *processors) resumeCheck(_ *exchange, h *protocol.ResumeCheckHalfMessageHeader) error {
	id, err := message.ParseID(h.MsgID)
	if err != nil {
		return answerf(protocol.ResponseSystemError, "the message id %s: %s", h.MsgID, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), p.appendWait())
	defer cancel()
	return p.transact.Resume(ctx, id.Pos)
}

// transactionHost adapts a broker to [transaction.Broker].
type transactionHost struct{ *Broker }

func (b *Broker) newTransactions() *transaction.Service {
	return transaction.New(transaction.Options{
		Store:  soundStore{b.store, b},
		Broker: transactionHost{b},
		Clock:  b.clock,
		Logger: b.log,
	})
}

// soundStore reads past damaged records.
type soundStore struct {
	Store
	b *Broker
}

func (s soundStore) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	return s.b.read(r, q)
}

func (h transactionHost) Settings() transaction.Settings {
	c := h.conf()
	return transaction.Settings{
		Timeout:  c.TransactionTimeout,
		Interval: c.TransactionCheckInterval,
		CheckMax: c.TransactionCheckMax,
	}
}

// Progress implements transaction.Broker. The progress is kept as the offsets of a consumer group.
func (h transactionHost) Progress(topic string) (int64, bool) {
	return h.Offsets.Query([]byte(transaction.Group), []byte(topic), 0)
}

func (h transactionHost) SetProgress(topic string, offset int64) {
	if at, ok := h.Progress(topic); ok && at == offset {
		return // a commit would count as a change of the table
	}
	if h.store.Status().Role == replication.Leader {
		h.Offsets.Commit([]byte(transaction.Group), []byte(topic), 0, offset)
	}
}

func (h transactionHost) MakeTopic(ctx context.Context, topic string) error {
	_, err := h.Topics.CreateInternal(ctx, topic, 1, protocol.PermRead|protocol.PermWrite, false, 0)
	return err
}

func (h transactionHost) Encode(dst []byte, m *message.Message) ([]byte, error) {
	m.StoreHost = h.storeHost
	if !m.BornHost.IsValid() {
		m.BornHost = h.storeHost
	}
	m.CRCSlot = true
	return message.AppendRecord(dst, m)
}

func (h transactionHost) Deliver(dst []byte, m *message.Message) ([]byte, string, error) {
	d := draft{
		Message: *m,
		seen:    scanProps(m.Properties),
	}
	d.QueueID = h.homeOf(d.Topic, d.QueueID)
	d.seen.transaction = false // else the transforms would make it a half message again
	d.V2 = len(m.Topic) > message.MaxTopicBytesV1
	for _, f := range h.transforms {
		if no := f(&d); no != nil {
			return dst, "", errors.New(no.remark)
		}
	}
	rec, err := h.Encode(dst, &d.Message)
	return rec, d.Topic, err
}

func (h transactionHost) Delivered(topic string, r engine.Result) {
	stats := h.Stats.Topic([]byte(topic))
	h.Stats.Sent(stats, int64(r.Count), int64(r.Size), 0)
}

// Deleted implements transaction.Deleter.
func (h transactionHost) Deleted(half *message.Record) bool {
	return h.deletions.covers(half)
}

func (h transactionHost) Stored(err error) bool {
	return stored(err)
}

// askTries is the number of producers of a group that one check tries.
const askTries = 3

func (h transactionHost) Ask(c *transaction.Check) error {
	req := protocol.NewRequest(protocol.RequestCheckTransactionState)
	req.MarkOneway()
	protocol.EncodeExt(req, protocol.CheckTransactionStateHeader{
		Topic:                topicTransHalf,
		TranStateTableOffset: c.Half,
		CommitLogOffset:      c.Pos,
		MsgID:                c.UniqueKey,
		TransactionID:        c.UniqueKey,
		OffsetMsgID:          message.ID{Host: h.storeHost, Pos: c.Pos}.String(),
		BrokerName:           h.conf().BrokerName,
	})
	req.Body = c.Record

	var m message.Record
	if err := message.ParseRecord(c.Record, &m); err != nil {
		return err
	}
	// Any user may join the group as a producer, and the request contains the message. So only members that may send to
	// its topic get the request.
	may := func(ch *clientChannel) bool {
		return h.grants(ch, m.Topic, auth.Pub)
	}
	err := errors.New("no producer of the group is online")
	for range askTries {
		ch := h.Producers.pick(c.Group, may)
		if ch == nil {
			return err
		}
		if err = ch.Conn.Oneway(req); err == nil {
			return nil
		}
	}
	return err
}
