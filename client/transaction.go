package client

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
)

// Outcome is the end of a transaction.
type Outcome int

const (
	// Unknown leaves the transaction open. The broker checks it later with a producer of the group, see
	// ProducerOptions.CheckTransaction.
	Unknown Outcome = iota
	// Commit delivers the message.
	Commit
	// Rollback drops it.
	Rollback
)

// String returns Java's name for o.
func (o Outcome) String() string {
	switch o {
	case Unknown:
		return "UNKNOW"
	case Commit:
		return "COMMIT_MESSAGE"
	case Rollback:
		return "ROLLBACK_MESSAGE"
	}
	return fmt.Sprintf("Outcome(%d)", int(o))
}

// sysFlag returns the outcome as it is encoded on the wire.
func (o Outcome) sysFlag() message.SysFlag {
	switch o {
	case Commit:
		return message.FlagCommit
	case Rollback:
		return message.FlagRollback
	}
	return 0
}

// TransactionChecker returns the outcome of a transaction when the broker checks it because it never received one.
type TransactionChecker interface {
	CheckTransaction(ctx context.Context, m *MessageExt) Outcome
}

// CheckFunc is a function as a [TransactionChecker].
type CheckFunc func(ctx context.Context, m *MessageExt) Outcome

// CheckTransaction implements [TransactionChecker].
func (f CheckFunc) CheckTransaction(ctx context.Context, m *MessageExt) Outcome {
	return f(ctx, m)
}

// TransactionResult is the result of a message in a transaction.
type TransactionResult struct {
	SendResult // of the message that waits for the outcome
	Outcome    Outcome
	// Told is the error from sending the outcome to the broker. If it is not nil, the broker checks the transaction
	// with a producer of the group.
	Told error
}

const (
	propTransaction   = "TRAN_MSG"
	propProducerGroup = "PGROUP"
)

// SendTransaction stores m where no consumer sees it, then calls local, which does the application's own part. The
// broker delivers or drops m as local returns (TransactionMQProducer.sendMessageInTransaction). If local returns
// [Unknown], or this process dies, the broker checks the transaction with any producer of the group, which answers
// with ProducerOptions.CheckTransaction.
//
// If the broker could not store m as safely as it is configured to, local is not called and m is dropped.
// SendTransaction returns the errors of [Producer.Send]; local was not called then. m must not have a delay.
func (p *Producer) SendTransaction(
	ctx context.Context,
	m *Message,
	local func(ctx context.Context, r *SendResult) Outcome,
	opts ...SendOption,
) (*TransactionResult, error) {
	if m.DelayLevel > 0 || !m.DeliverAt.IsZero() {
		return nil, &LimitError{"transaction", "has a delayed message", "send it without DelayLevel and DeliverAt"}
	}
	s, err := p.prepare(m, opts)
	if err != nil {
		return nil, err
	}
	s.props = message.AppendProperty(s.props, propTransaction, "true")
	s.props = message.AppendProperty(s.props, propProducerGroup, p.opt.Group)
	s.sysFlag |= int32(message.FlagPrepared)

	// The broker can check the transaction only with producers that are registered at it.
	if err := p.meet(ctx, m.Topic); err != nil {
		return nil, err
	}
	res, err := p.run(ctx, s)
	if res == nil {
		return nil, err
	}

	t := &TransactionResult{SendResult: *res, Outcome: Rollback}
	if res.Status == SendOK {
		t.Outcome = local(ctx, res)
	}
	t.Told = p.endTransaction(ctx, t)
	return t, err
}

// endTransaction sends the outcome to the broker.
func (p *Producer) endTransaction(ctx context.Context, t *TransactionResult) error {
	if t.Outcome == Unknown {
		return nil
	}

	// The application has done its part, so send the outcome even if ctx has ended.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.opt.Timeout)
	defer cancel()
	id, err := message.ParseID(t.OffsetID)
	if err != nil {
		return fmt.Errorf("end transaction %s: %w", t.ID, err)
	}
	h := codec.EndTransactionHeader{
		Topic:                t.Queue.Topic,
		ProducerGroup:        p.opt.Group,
		TranStateTableOffset: t.QueueOffset,
		CommitLogOffset:      id.Pos,
		CommitOrRollback:     int32(t.Outcome.sysFlag()),
		MsgID:                t.ID,
		TransactionID:        t.ID,
		BrokerName:           t.Queue.BrokerName,
	}
	_, err = p.c.callMaster(ctx, t.Queue.BrokerName, codec.RequestEndTransaction, h, nil)
	if err != nil {
		return fmt.Errorf("end transaction %s: %w", t.ID, err)
	}
	return nil
}

// checkTimeout bounds the answer to a check.
const checkTimeout = time.Minute

// checkTransaction returns the handler for a broker's check of a transaction that arrived on conn.
func (c *Client) checkTransaction(conn *remoting.Conn) requestHandler {
	return func(_ *Client, ctx context.Context, req *codec.Command) *codec.Command {
		var h codec.CheckTransactionStateHeader
		err := codec.DecodeExt(req, &h)
		var m *MessageExt
		if err == nil {
			m, err = decodeMessage(req.Body, h.BrokerName)
		}
		if err != nil {
			c.opt.Logger.Warn("check of a transaction not understood", "broker", h.BrokerName, "err", err)
			return nil
		}

		group := m.Property(propProducerGroup)
		c.mu.Lock()
		p := c.producers[group]
		c.mu.Unlock()
		if p == nil || p.opt.CheckTransaction == nil {
			c.opt.Logger.Warn(
				"a broker asks for the outcome of a transaction, and ProducerOptions.CheckTransaction is not set",
				"group", group, "msgId", m.ID())
			return nil
		}

		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		outcome := p.opt.CheckTransaction.CheckTransaction(ctx, m)
		if outcome == Unknown {
			return nil // the broker will check again
		}

		// The outcome travels as a one-way request of its own, not as the response to the check.
		end := codec.EndTransactionHeader{
			Topic:                m.Topic,
			ProducerGroup:        group,
			TranStateTableOffset: h.TranStateTableOffset,
			CommitLogOffset:      h.CommitLogOffset,
			CommitOrRollback:     int32(outcome.sysFlag()),
			FromTransactionCheck: true,
			MsgID:                m.ID(),
			TransactionID:        h.TransactionID,
			BrokerName:           h.BrokerName,
		}
		answer := c.newRequest(codec.RequestEndTransaction, end, nil)
		answer.MarkOneway()
		if err := conn.Oneway(answer); err != nil {
			c.opt.Logger.Warn("the outcome of a transaction did not reach the broker, which will ask again",
				"group", group, "msgId", m.ID(), "err", err)
		}
		return nil
	}
}
