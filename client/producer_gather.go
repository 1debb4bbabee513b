package client

import (
	"context"
	"encoding/binary"
	"hash/adler32"
	"strings"
	"time"

	"rmq/internal/base/compress"
	"rmq/message"
	"rmq/remoting/protocol"
)

// SendCallback gets the outcome of an asynchronous send, as [Producer.Send] would return it. It may call any method of the
// client, SendAsync and Close too.
type SendCallback func(res *SendResult, err error)

// SendAsync copies m, sends it and returns. A goroutine of the producer calls done once with the outcome. It runs callbacks in
// the order in which sends end, so a slow one delays those after it.
//
// Messages for a chosen queue are stored in the order of their calls. The queue has one request under way, and the messages that
// wait for it share the next one, also without AutoBatch; one with a delay takes a request of its own. The first call for a
// topic waits for its route.
//
// SendAsync waits for room: while ProducerOptions.MaxInFlight sends are under way, while those of the client take 32 MiB, and
// while a slow link or a quota could not carry one more in time.
//
// After an error nothing was sent and done is not called: m is illegal, or ctx has ended. The time limit of the send is
// ProducerOptions.Timeout, without the waits for room and for a quota. ctx has no effect on it once SendAsync has returned.
func (p *Producer) SendAsync(ctx context.Context, m *Message, done SendCallback, opts ...SendOption) error {
	if done == nil {
		done = func(*SendResult, error) {}
	}
	_, err := p.gather(ctx, m, p.planOf(m, opts), part{callback: done})
	return err
}

// batchable reports whether m may share a request with others. Brokers reject delayed and retried messages in a batch.
func (m *Message) batchable() bool {
	return m.DelayLevel == 0 && m.DeliverAt.IsZero() && !strings.HasPrefix(m.Topic, message.RetryPrefix)
}

// mayShare reports whether Send puts m into a lane. It does not if m would have to wait for memory or a route first.
func (p *Producer) mayShare(m *Message) bool {
	if !p.opt.AutoBatch || !m.batchable() || p.c.room.bytes.Load() >= maxSendBytes {
		return false
	}
	return (p.cachedView(m.Topic) != nil || checkTopic(m.Topic) == nil) && p.viewOf(m.Topic).settled()
}

// sendTogether implements [Producer.Send] for a message that may share a request with others.
func (p *Producer) sendTogether(ctx context.Context, m *Message, opts []SendOption) (*SendResult, error) {
	w := &watcher{ended: make(chan struct{})}
	l, err := p.gather(ctx, m, p.planOf(m, opts), part{watcher: w})
	if err != nil {
		return nil, err
	}
	select {
	case <-w.ended:
		return w.res, w.err
	case <-ctx.Done():
	}
	if l.leave(w) {
		return nil, notItsTurn(m.Topic, ctx.Err())
	}
	return nil, &UnknownOutcomeError{"send", "topic " + m.Topic, ctx.Err()}
}

// gather copies m into a batch of its lane, which it returns. The outcome goes to the callback, or else to the watcher.
func (p *Producer) gather(ctx context.Context, m *Message, plan sendPlan, to part) (*lane, error) {
	if m.bare() && len(m.Body) > 0 && len(m.Body) <= p.opt.MaxMessageBytes {
		return p.gatherChecked(ctx, m, nil, plan, to)
	}
	if err := m.checkContent(p.opt.MaxMessageBytes); err != nil {
		return nil, err
	}
	var room [256]byte
	props, err := m.appendOwn(room[:0], p.c.keys.added)
	if err != nil {
		return nil, err
	}
	return p.gatherChecked(ctx, m, props, plan, to)
}

// gatherChecked is gather for a message with legal content and these properties of its own.
func (p *Producer) gatherChecked(ctx context.Context, m *Message, props []byte, plan sendPlan, to part) (l *lane, err error) {
	v := p.cachedView(m.Topic)
	if v == nil {
		if err := checkTopic(m.Topic); err != nil {
			return nil, err
		}
		v = p.viewOf(m.Topic)
	}
	body, sysFlag, err := p.pack(m.Body)
	if err != nil {
		return nil, err
	}

	var waited time.Duration
	if plan.selector == nil {
		l = v.anyLane()
	} else if l, waited, err = p.chosenLane(ctx, v, m, plan.selector); err != nil {
		if ctx.Err() != nil || p.opt.AutoBatch && m.batchable() {
			return nil, err
		}
		return nil, p.failLater(ctx, v, to, err)
	}
	if to.async() {
		if l, err = p.enter(ctx, l); err != nil {
			return nil, err
		}
	}
	if p.trace != nil {
		to.traced(m)
	}

	to.selector = plan.selector
	h := batchHeader{sysFlag: sysFlag, noWait: m.NoWait, attempts: plan.attempts, alone: !l.batches || !m.batchable()}
	h.alone = h.alone || waited > p.opt.Timeout/4 // its deadline would be that of all
	if err = l.add(h, m.Flag, body, props, to, waited); err != nil && to.async() {
		p.leave(1)
	}
	return l, err
}

// failLater gives the error of a send that has no queue to its callback.
func (p *Producer) failLater(ctx context.Context, v *view, to part, cause error) error {
	if _, err := p.enter(ctx, v.anyLane()); err != nil {
		return err
	}
	if err := p.begin(); err != nil {
		p.leave(1)
		return err
	}
	defer p.live.Done()
	p.callLater(failure{to, cause}, 1)
	return nil
}

// maxWrapBytes bounds a body for wrap.
const maxWrapBytes = 32 << 10

// wrap appends body in the format of a compression, as cheaply as possible. A batch has one flag for all its bodies.
func wrap(dst, body []byte, c protocol.Compression) ([]byte, error) {
	if c != protocol.CompressionZlib {
		return compress.Pack(dst, body, c)
	}
	// One final stored block (RFC 1950 and 1951). A zlib writer would take longer than all the rest of the send.
	dst = append(dst, 0x78, 0x01, 0x01)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(len(body)))
	dst = binary.LittleEndian.AppendUint16(dst, ^uint16(len(body)))
	dst = append(dst, body...)
	return binary.BigEndian.AppendUint32(dst, adler32.Checksum(body)), nil
}
