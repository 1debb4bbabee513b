package txn

import (
	"context"
	"errors"
	"slices"

	"rmq/engine"
	"rmq/internal/broker/addon/txn/transaction"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Host adapts a broker to [transaction.Broker].
type Host struct{ *Service }

func (svc *Service) newTransactions() *transaction.Service {
	return transaction.New(transaction.Options{
		Store:  msgstore.Fenced{Store: svc.store},
		Broker: Host{svc},
		Online: func(half *message.Record) bool {
			return slices.ContainsFunc(svc.clients.Producers.Members(string(half.Properties.Get(transaction.PropGroup))),
				svc.mayBeAsked(half.Properties.Get(message.PropRealTopic)))
		},
		Clock:  svc.StoreClock.Now,
		Logger: svc.Log,
	})
}

// Settings implements transaction.Broker.
func (h Host) Settings() transaction.Settings {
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
func (h Host) Progress(topic string) (int64, bool) {
	return h.clients.Offsets.Query([]byte(transaction.Group), []byte(topic), 0)
}

// SetProgress implements transaction.Broker.
func (h Host) SetProgress(topic string, offset int64) {
	if at, ok := h.Progress(topic); ok && at == offset {
		return // a commit would count as a change of the table
	}
	if h.lead.LogRole().IsLeader() {
		h.clients.Offsets.Commit([]byte(transaction.Group), []byte(topic), 0, offset)
	}
}

// MakeTopic implements transaction.Broker.
func (h Host) MakeTopic(ctx context.Context, topic string) error {
	_, err := h.meta.Topics.CreateInternal(ctx, topic, 1, protocol.PermRead|protocol.PermWrite, false, 0)
	return err
}

// Encode implements transaction.Broker.
func (h Host) Encode(dst []byte, m *message.Message) ([]byte, error) {
	m.StoreHost = h.StoreHost
	if !m.BornHost.IsValid() {
		m.BornHost = h.StoreHost
	}
	m.CRCSlot = true
	return message.AppendRecord(dst, m)
}

// Deliver implements transaction.Broker.
func (h Host) Deliver(dst []byte, m *message.Message) ([]byte, string, error) {
	d := msgstore.Draft{
		Message: *m,
		Seen:    msgstore.ScanProps(m.Properties),
	}
	d.QueueID = h.meta.HomeOf(d.Topic, d.QueueID)
	d.Seen.Transaction = false // else the transforms would make it a half message again
	d.V2 = len(m.Topic) > message.MaxTopicBytesV1
	if no := h.produce.Transform(&d); no != nil {
		return dst, "", errors.New(no.Remark)
	}
	rec, err := h.Encode(dst, &d.Message)
	return rec, d.Topic, err
}

// Delivered implements transaction.Broker.
func (h Host) Delivered(topic string, r engine.Result) {
	stats := h.Stats.Topic([]byte(topic))
	h.Stats.Sent(stats, int64(r.Count), int64(r.Size), 0)
}

// Deleted implements transaction.Deleter.
func (h Host) Deleted(half *message.Record) bool {
	return h.meta.Deletions.Covers(half)
}

// Stored implements transaction.Broker.
func (h Host) Stored(err error) bool {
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
func (h Host) Ask(c *transaction.Check) error {
	req := codec.NewRequest(codec.RequestCheckTransactionState)
	req.MarkOneway()
	codec.EncodeExt(req, codec.CheckTransactionStateHeader{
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
