package proxy

import (
	"cmp"
	"context"
	"encoding/base64"
	"runtime"
	"slices"
	"sync"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// ackKey is common to the acknowledgements that can share a request.
type ackKey struct{ group, topic string }

// ackBatch is a set of acknowledgements that share a request. The call that began the batch sends it.
type ackBatch struct {
	receipts []*receipt     // under the lock of the gatherer, until the batch is sealed
	sealed   bool           // it takes no more receipts; under the same lock
	done     chan struct{}  // closed when the request has ended
	accepted *codec.Command // the response if the broker has accepted all receipts; valid after done
}

// gatherer merges the concurrent acknowledgements of one client for the broker in this process. The official clients
// make a call for each message. A request to the broker and a write to its log for each would cost more than the call.
//
// A key has one request under way. Acknowledgements that arrive meanwhile share the next, so none waits for a timer.
// The zero value is ready. Safe for concurrent use.
type gatherer struct {
	mu     sync.Mutex
	newest map[ackKey]*ackBatch
}

// sendFunc sends a request to the broker and waits for the response.
type sendFunc func(req *codec.Command) (*codec.Command, error)

// ack acknowledges a message for which [receipt.isPlain] is true. It returns the broker's response, which other calls
// may share.
func (g *gatherer) ack(ctx context.Context, key ackKey, r *receipt, send sendFunc) (*codec.Command, error) {
	b, previous, first := g.join(key, r)
	if first {
		g.seal(ctx, b, previous)
		if len(b.receipts) == 1 {
			defer g.end(key, b)
			return send(r.ack(key.group, key.topic, false))
		}
		g.sendBatch(key, b, send)
	}

	select {
	case <-b.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if b.accepted != nil {
		return b.accepted, nil
	}
	// A batch has only one outcome, so each message needs a request of its own. Repeating an acknowledgement is safe.
	return send(r.ack(key.group, key.topic, false))
}

// join adds a receipt to the open batch of a key. If there is none it begins one, and also returns the batch that is
// under way, if any.
func (g *gatherer) join(key ackKey, r *receipt) (b, previous *ackBatch, first bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	b = g.newest[key]
	if b == nil || b.sealed {
		previous = b
		first = true
		b = &ackBatch{done: make(chan struct{})}
		if g.newest == nil {
			g.newest = map[ackKey]*ackBatch{}
		}
		g.newest[key] = b
	}
	b.receipts = append(b.receipts, r)
	return b, previous, first
}

// seal waits for the previous batch, if there is one, and then closes b to further receipts.
func (g *gatherer) seal(ctx context.Context, b, previous *ackBatch) {
	if previous != nil {
		select {
		case <-previous.done:
		case <-ctx.Done():
		}
	}
	// Calls that were read from the connection together with this one are runnable, and can still join.
	runtime.Gosched()

	g.mu.Lock()
	defer g.mu.Unlock()
	b.sealed = true
}

// sendBatch sends a sealed batch, and ends it.
func (g *gatherer) sendBatch(key ackKey, b *ackBatch, send sendFunc) {
	defer g.end(key, b)
	resp, err := send(batchAck(key.group, key.topic, b.receipts))
	if err == nil && resp.Code == int32(protocol.ResponseSuccess) {
		b.accepted = resp
	}
}

// end releases the calls that wait for a batch.
func (g *gatherer) end(key ackKey, b *ackBatch) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.newest[key] == b {
		delete(g.newest, key)
	}
	close(b.done)
}

// batchAck builds one request for receipts of the same broker, for all of which [receipt.isPlain] is true. It sorts
// them.
func batchAck(group, topic string, all []*receipt) *codec.Command {
	slices.SortFunc(all, func(a, b *receipt) int {
		return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.popped, b.popped), cmp.Compare(a.offset, b.offset))
	})

	body := codec.BatchAckBody{BrokerName: all[0].broker}
	for len(all) > 0 {
		// Bit n, counted from the lowest bit of the first byte, selects the message at the first offset + n.
		first := all[0]
		var bits [8]byte
		var last uint64
		for ; len(all) > 0; all = all[1:] {
			r := all[0]
			n := uint64(r.offset - first.offset)
			if r.queue != first.queue || r.popped != first.popped || n >= uint64(8*len(bits)) {
				break
			}
			bits[n/8] |= 1 << (n % 8)
			last = n
		}
		body.Acks = append(body.Acks, codec.BatchAck{
			ConsumerGroup: group,
			Topic:         topic,
			StartOffset:   first.offset,
			QueueID:       first.queue,
			PopTime:       first.popped,
			BitSet:        base64.StdEncoding.EncodeToString(bits[:last/8+1]),
		})
	}

	req := codec.NewRequest(codec.RequestBatchAckMessage)
	req.Body = codec.EncodeBody(body)
	return req
}
