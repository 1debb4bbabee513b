package receive

import (
	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Reopen gives a message, or the original of a dead letter, to a group of lite topics once more. Such a group reads no
// retry topic, because the message must reach the subscribers of its lite topic. d is the draft of the retry.
func (s *liteTopics) Reopen(g *protocol.SubscriptionGroupConfig, d *msgstore.Draft) error {
	b := lite.Binding{Group: g.GroupName, Topic: codec.LiteParent(g)}
	term := s.svc.lead.Term()
	if !s.svc.lead.Writes() {
		return lead.ErrNotWriting
	}
	x, err := s.wholeIndex(b.Topic)
	if err != nil {
		return err
	}

	name := d.Properties.Get(message.PropLiteTopic)
	id := lite.IDOf(name)
	offset, found := s.originOf(b.Topic, d)
	var from []lite.Message
	if found {
		if from, err = x.Read(id, offset, 1); err != nil {
			return err
		}
	}
	if len(from) == 0 || from[0].Offset != offset {
		return reject.Errorf(protocol.ResponseNoMessage,
			"the lite topic %q of %s no longer has the message, because of expiry or retention: "+
				"send it anew with mqadmin sendMessage --lite-topic", name, b.Topic)
	}

	q := s.svc.Pops.Table.Enter(liteKey(b, id))
	q.Reopen(offset)
	q.Turn.Unlock()
	s.offer(q)
	return reject.UnlessStored(s.svc.progress.PersistProgress(term))
}

// originOf returns the offset in the parent at which the message of d was first stored, if the log still has it.
func (s *liteTopics) originOf(parent string, d *msgstore.Draft) (offset int64, found bool) {
	id, err := message.ParseID(string(d.Properties.Get(names.PropOriginMessageID)))
	if err != nil {
		return 0, false
	}
	m, err := s.svc.meta.Head(id.Pos)
	if err != nil {
		return 0, false
	}
	return m.QueueOffset, string(m.Topic) == parent
}
