package client

import (
	"slices"

	"rmq/message"
)

// divide replaces b with batches that have its messages, in the same order within each. pieceOf returns the index of the batch for
// a message: a used one, or the next.
func (b *batch) divide(pieceOf func(i int, item []byte) int) (pieces []*batch) {
	last := 0 // piece with an asynchronous message
	items := *b.items
	for i, to := range b.parts {
		item := items[:message.RecordSize(items)]
		items = items[len(item):]
		k := pieceOf(i, item)
		if k == len(pieces) {
			piece := newBatch(b.lane, b.header, len(item))
			piece.outlet = b.outlet
			piece.plan = b.plan
			piece.suspect = b.suspect
			piece.throttled = b.throttled
			piece.full = true
			piece.call.deadline = b.call.deadline
			pieces = append(pieces, piece)
		}
		piece := pieces[k]
		piece.grow(len(item))
		*piece.items = append(*piece.items, item...)
		piece.parts = append(piece.parts, to)
		if to.async() {
			last = max(last, k)
		}
	}
	pieces[last].accepted = b.accepted
	b.lane.p.live.Add(len(pieces) - 1)
	b.discard()
	return pieces
}

// chop replaces b with batches of at most limit bytes, or of one message.
func (b *batch) chop(limit int) []*batch {
	piece := 0
	size := 0
	return b.divide(func(i int, item []byte) int {
		if size += len(item) + b.added; size > limit && i > 0 {
			piece++
			size = len(item) + b.added
		}
		return piece
	})
}

// reselect replaces b, whose queue is gone, with a batch for each queue that the selectors of its messages choose in r. These stay
// in the lane of b, ahead of its later messages. It returns nil if no message moves.
func (b *batch) reselect(r *topicRoute) []*batch {
	gone := b.send.last
	if r == nil || !r.writable() || r.takes(gone) {
		return nil
	}

	var queues []MessageQueue
	pieceOf := make([]int, len(b.parts))
	items := *b.items
	for i, to := range b.parts {
		q, err := to.selector.among(r, b.message(items))
		if q.Topic = gone.Topic; err != nil || !r.takes(q) {
			q = gone
		}
		if !slices.Contains(queues, q) {
			queues = append(queues, q)
		}
		pieceOf[i] = slices.Index(queues, q)
		items = items[message.RecordSize(items):]
	}
	if len(queues) == 1 && queues[0] == gone {
		return nil
	}

	pieces := b.divide(func(i int, _ []byte) int { return pieceOf[i] })
	for i, piece := range pieces {
		ToQueue(queues[i])(&piece.plan)
	}
	return pieces
}

// message restores the first of items for a selector.
func (b *batch) message(items []byte) *Message {
	m := MessageExt{SysFlag: message.SysFlag(b.header.sysFlag)}
	m.Flag, m.Body, m.Properties = message.FirstBatchItem(items)
	if m.SysFlag.Has(message.FlagCompressed) {
		m.unpack()
	}
	return &Message{
		Topic:       b.lane.key.Topic,
		Body:        m.Body,
		Tags:        m.Tags(),
		Keys:        m.Keys(),
		Flag:        m.Flag,
		ShardingKey: m.Property(propShardingKey),
		LiteTopic:   m.Property(message.PropLiteTopic),
		NoWait:      b.header.noWait,
		Properties:  m.UserProperties(),
	}
}
