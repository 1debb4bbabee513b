package receive

import (
	"cmp"

	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/reject"
	"rmq/remoting/protocol"
)

// liteMoveBatch is the number of lite topics whose new positions share a write.
const liteMoveBatch = 20_000

// MoveAll moves a group in every lite topic of its parent, including those that no member subscribes to now.
func (s *liteTopics) MoveAll(
	b lite.Binding,
	target func(id lite.ID, from clients.Position) (to clients.Position, moves bool),
) error {
	x, err := s.wholeIndex(b.Topic)
	if err != nil {
		return err
	}

	defer s.forgetLag(b.Group)
	moved := 0
	x.Each(func(id lite.ID, last int64) {
		from := s.PositionOf(b, id)
		to, moves := target(id, from)
		// All positions after the last message mean the same.
		sameNext := min(from.Next, last+1) == min(to.Next, last+1)
		same := sameNext && len(from.Open)+len(to.Open) == 0
		if err != nil || !moves || same {
			return
		}

		q := s.svc.Pops.Table.Enter(liteKey(b, id))
		q.Place(to)
		q.Turn.Unlock()
		q.Rest()
		s.offer(q)
		moved++
		if moved%liteMoveBatch == 0 {
			err = s.svc.Pops.save()
		}
	})
	return err
}

// wholeIndex returns the index of a parent once it has every acknowledged message.
func (s *liteTopics) wholeIndex(topic string) (*lite.Index, error) {
	x := s.Index(topic)
	if x == nil {
		return nil, reject.Invalidf("the consumer group is bound to the topic %s, which has no lite topics: "+
			"see mqadmin updateTopic -a +message.type=LITE", topic)
	}
	if s.catchUp(x) != nil {
		return nil, reject.Errorf(protocol.ResponseSystemBusy,
			"the index of the lite topics of %s is behind: ask again", topic)
	}
	return x, nil
}

// PositionOf returns the progress of a group in one lite topic.
func (s *liteTopics) PositionOf(b lite.Binding, id lite.ID) clients.Position {
	k := liteKey(b, id)
	if q := s.svc.Pops.Table.Find(k); q != nil {
		return q.Position()
	}
	next, _ := s.svc.Pops.Table.Position(k)
	return clients.Position{Next: next}
}

// FirstUnconsumed returns the oldest offset of the parent that a group has not consumed in any lite topic.
func (s *liteTopics) FirstUnconsumed(b lite.Binding) (int64, error) {
	x, err := s.wholeIndex(b.Topic)
	if err != nil {
		return 0, err
	}
	first := x.Next()
	x.Each(func(id lite.ID, last int64) {
		low, _ := s.svc.Pops.Table.Position(liteKey(b, id))
		if low > last || low >= first {
			return
		}
		found, failure := x.Read(id, low, 1)
		err = cmp.Or(err, failure)
		if len(found) > 0 {
			first = min(first, found[0].Offset)
		}
	})
	return first, err
}
