package client

import (
	"context"
	"strings"

	"rmq/message"
)

// ReceiptCallback is [SendCallback] for [Producer.Submit].
type ReceiptCallback func(r Receipt, err error)

// Submit is [Producer.SendAsync] with a cheaper outcome: a [Receipt] allocates nothing until one of its ids is used.
func (p *Producer) Submit(ctx context.Context, m *Message, done ReceiptCallback, opts ...SendOption) error {
	if done == nil {
		done = func(Receipt, error) {}
	}
	_, err := p.gather(ctx, m, p.planOf(m, opts), part{receipt: done})
	return err
}

// Receipt is the place of a stored message. It stays valid after its callback, and is safe for concurrent use.
// The zero value comes with an error for which the broker has reported no place; its methods return zero values.
type Receipt struct {
	of    *outcome
	index int
}

// outcome is the result of a request, which the receipts of its messages share.
type outcome struct {
	SendResult // OffsetID has the ids of all messages, of one length and joined with commas, unless there are batches
	batches    []innerBatch
	keys       message.BatchKeys
	key        [maxKeyBytes]byte // the memory of keys.First
}

// Stored reports whether the broker has reported a place.
func (r Receipt) Stored() bool { return r.of != nil }

// Queue returns the queue of the message, and its offset there.
func (r Receipt) Queue() (q MessageQueue, offset int64) {
	if r.of == nil {
		return MessageQueue{}, 0
	}
	return r.of.Queue, r.of.QueueOffset + int64(r.index)
}

// ID returns the unique key that the client gave the message.
func (r Receipt) ID() string {
	if r.of == nil {
		return ""
	}
	var room [maxKeyBytes]byte
	return string(r.of.keys.AppendKey(room[:0], r.index))
}

// OffsetID returns the id that the broker gave the message.
func (r Receipt) OffsetID() string {
	if r.of == nil {
		return ""
	}
	i := r.index
	for _, b := range r.of.batches {
		if i < b.count {
			b.id.Pos += int64(i)
			return b.id.String()
		}
		i -= b.count
	}
	return idAt(r.of.OffsetID, i)
}

// Result returns all that [Producer.SendAsync] would have passed to its callback.
func (r Receipt) Result() *SendResult {
	if r.of == nil {
		return nil
	}
	res := r.of.SendResult
	res.ID, res.OffsetID = r.ID(), r.OffsetID()
	_, res.QueueOffset = r.Queue()
	return &res
}

// idAt returns element i of a list of ids.
func idAt(ids string, i int) string {
	size := strings.IndexByte(ids, ',')
	if size < 0 {
		size = len(ids)
	}
	at := min(i*(size+1), len(ids))
	return ids[at:min(at+size, len(ids))]
}

// Status returns how safely the message is stored. It means nothing unless [Receipt.Stored] is true.
func (r Receipt) Status() SendStatus {
	if r.of == nil {
		return SendOK
	}
	return r.of.Status
}
