package client

import (
	"cmp"
	"context"
	"errors"
	"runtime/debug"
	"strconv"
	"time"

	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// workConcurrently gives batches to the handler.
func (p *PushConsumer) workConcurrently(ctx context.Context) error {
	var previous *assignedQueue
	for {
		t, ok := p.tasks.next(previous)
		if !ok {
			return nil
		}
		previous = t.aq
		if !t.aq.pq.isDropped() {
			p.consume(ctx, t)
		}
	}
}

// consume calls the handler with one batch, then commits the messages or sends them back
// (ConsumeMessageConcurrentlyService).
func (p *PushConsumer) consume(ctx context.Context, t task) {
	began := time.Now()
	t.aq.pq.start(t.msgs, began)
	err := p.handle(ctx, t.msgs)
	p.stats.consumed(t.msgs[0].Topic, len(t.msgs), time.Since(began), err, time.Now())
	if t.aq.pq.isDropped() {
		return // another member has the queue, and these messages
	}

	consumed := t.msgs
	level := 0
	var failed []*MessageExt
	if err != nil {
		from := 0
		if r, ok := errors.AsType[*RetryError](err); ok {
			from = min(max(r.From, 0), len(t.msgs))
			level = r.DelayLevel
		}
		consumed = t.msgs[:from:from]
		failed = t.msgs[from:]
		p.c.opt.Logger.Info("handler failed",
			"group", p.opt.Group, "queue", t.aq.pq.queue, "offset", t.msgs[0].QueueOffset, "err", err)
	}

	// A message that the broker has taken back counts as consumed. The others stay in the process queue, which keeps
	// the commit offset before them, and go to the handler again.
	again := p.settle(ctx, t.aq, failed, level, &consumed)
	p.finish(t.aq, consumed)
	if len(again) > 0 {
		pause := p.retryPause(again[0], level)
		p.work.Go("again", func(context.Context) error {
			if sleep(p.pulls.Context(), pause) {
				p.tasks.add(task{t.aq, again})
			}
			return nil
		})
	}
}

// localRetryDelay is the pause before the next local try with messages that could not be sent back.
const localRetryDelay = 5 * time.Second

// broadcastLevels is the number of delay levels through which the retries of a broadcasting consumer rise, up to a minute.
const broadcastLevels = 5

// retryPause returns the time until m goes to the handler again.
func (p *PushConsumer) retryPause(m *MessageExt, level int) time.Duration {
	if p.opt.Model != Broadcasting {
		return localRetryDelay
	}
	levels, _ := message.ParseDelayLevels(message.DefaultDelayLevels) // the constant is valid
	return levels[min(cmp.Or(level, min(m.ReconsumeTimes, broadcastLevels)), len(levels))-1]
}

// settle sends failed messages back and adds them to consumed. It returns those that stay here for another try: the
// broker has not taken them, or the group is broadcasting and has no retry topic.
func (p *PushConsumer) settle(
	ctx context.Context,
	aq *assignedQueue,
	failed []*MessageExt,
	level int,
	consumed *[]*MessageExt,
) (again []*MessageExt) {
	local := p.opt.Model == Broadcasting
	for _, m := range failed {
		switch limit := p.opt.MaxReconsumeTimes; {
		case ctx.Err() != nil:
			continue // Close has interrupted the handler, so the next start gets the message again
		case local && (level < 0 || limit >= 0 && m.ReconsumeTimes >= limit):
			p.c.opt.Logger.Warn("message dropped: broadcasting consumer groups have no dead letters",
				"group", p.opt.Group, "queue", m.Queue, "offset", m.QueueOffset, "id", m.ID())
		case local, !p.giveBack(ctx, m, level):
			if local {
				m = aq.pq.park(m)
			}
			m.ReconsumeTimes++
			again = append(again, m)
			continue
		}
		*consumed = append(*consumed, m)
	}
	return again
}

// finish marks msgs as consumed and advances the offset to commit.
func (p *PushConsumer) finish(aq *assignedQueue, msgs []*MessageExt) {
	aq.pq.done(msgs, func(commit int64) {
		p.store.update(aq.pq.queue, commit, true)
	})
}

// handle calls the handler; a panic becomes a [*PanicError].
func (p *PushConsumer) handle(ctx context.Context, msgs []*MessageExt) (err error) {
	if p.trace != nil {
		after := p.trace.consuming(p.opt.Group, msgs)
		defer func() { after(err) }()
	}
	defer func() {
		if v := recover(); v != nil {
			err = &PanicError{v, debug.Stack()}
			p.c.opt.Logger.Error("handler panicked",
				"group", p.opt.Group, "queue", msgs[0].Queue, "offset", msgs[0].QueueOffset, "err", err)
		}
	}()
	return p.opt.Handler(ctx, msgs)
}

// maxReconsume returns the number of retries at a concurrent consumer.
func (p *PushConsumer) maxReconsume() int {
	if p.opt.MaxReconsumeTimes < 0 {
		return 16
	}
	return p.opt.MaxReconsumeTimes
}

// giveBack has m delivered again after a delay. The broker copies it to the group's retry topic, or to the dead
// letter queue after too many attempts. If the broker cannot do that, giveBack sends a copy to the retry topic itself.
func (p *PushConsumer) giveBack(ctx context.Context, m *MessageExt, level int) bool {
	h := &codec.SendBackHeader{
		Offset:            m.CommitLogOffset,
		Group:             p.opt.Group,
		DelayLevel:        int32(level),
		OriginMsgID:       m.OffsetID(),
		OriginTopic:       m.Topic,
		MaxReconsumeTimes: new(int32(p.maxReconsume())),
	}
	err := errSilent
	if !p.c.isSilent(m.Queue.BrokerName) { // or the wait would occupy one handler after the other
		_, err = p.c.callMaster(ctx, m.Queue.BrokerName, codec.RequestConsumerSendMsgBack, h, nil)
	}
	if err == nil {
		return true
	}

	p.c.opt.Logger.Warn("broker does not take a message back",
		"group", p.opt.Group, "queue", m.Queue, "offset", m.QueueOffset, "err", err)
	if err := p.resend(ctx, m, 3+m.ReconsumeTimes, p.maxReconsume()); err != nil {
		p.c.opt.Logger.Warn("message not sent back",
			"group", p.opt.Group, "queue", m.Queue, "offset", m.QueueOffset, "err", err)
		return false
	}
	return true
}

// resend sends a copy of m to the retry topic of the group, at any broker (sendMessageBackAsNormalMessage).
func (p *PushConsumer) resend(ctx context.Context, m *MessageExt, level, maxTimes int) error {
	topic := message.RetryPrefix + p.opt.Group
	r, err := p.c.publishRoute(ctx, topic, 1)
	if err != nil {
		return err
	}

	origin := cmp.Or(m.Property(propOriginID), m.ID())
	// The copy keeps all properties except those that are set below, and the checksum of the old record.
	skip := map[string]bool{
		message.PropDelay: true,
		propRetryTopic:    true,
		propOriginID:      true,
		propReconsume:     true,
		propMaxReconsume:  true,
		message.PropCRC:   true,
	}
	var props []byte
	m.Properties.Each(func(name, value []byte) bool {
		if !skip[string(name)] {
			props = message.AppendProperty(props, string(name), string(value))
		}
		return true
	})
	retryProps := [...][2]string{
		{propRetryTopic, m.Topic},
		{propOriginID, origin},
		{propReconsume, strconv.Itoa(m.ReconsumeTimes + 1)},
		{propMaxReconsume, strconv.Itoa(maxTimes)},
		{message.PropDelay, strconv.Itoa(level)},
	}
	for _, kv := range retryProps {
		props = message.AppendProperty(props, kv[0], kv[1])
	}

	// Any broker will do: one that is down must not hold the message back.
	responds := func(broker string) bool { return !p.c.isSilent(broker) }
	var last error
	for range 3 {
		q := r.inTurn("", responds)
		if !responds(q.BrokerName) {
			return errSilent
		}
		h := &codec.SendHeader{
			ProducerGroup:         []byte(innerGroup),
			Topic:                 []byte(topic),
			DefaultTopic:          []byte(defaultTopic),
			DefaultTopicQueueNums: 1,
			QueueID:               q.QueueID,
			BornMillis:            time.Now().UnixMilli(),
			Flag:                  m.Flag,
			Properties:            props,
			ReconsumeTimes:        int32(m.ReconsumeTimes + 1),
			MaxReconsumeTimes:     int32(maxTimes),
			HasMaxReconsume:       true,
		}
		last = p.resendTo(ctx, q, m, h)
		if last == nil {
			return nil
		}
	}
	return last
}

// innerGroup is the producer group under which Java clients send for themselves.
const innerGroup = "CLIENT_INNER_PRODUCER"

// resendTo sends the body of m to q under the header h. It returns nil if at least the master has stored it.
func (p *PushConsumer) resendTo(
	ctx context.Context,
	q MessageQueue,
	m *MessageExt,
	h *codec.SendHeader,
) error {
	addr, err := p.c.masterOf(ctx, q.BrokerName)
	if err != nil {
		return err
	}
	body := m.Body
	if m.SysFlag.Has(message.FlagCompressed) {
		// m.Body is decompressed. Send the stored bytes with their flags instead; 0x700 masks the algorithm.
		var r message.Record
		if err := message.ParseRecord(m.raw, &r); err != nil {
			return err
		}
		body = r.Body
		h.SysFlag = int32(m.SysFlag & (message.FlagCompressed | 0x700))
	}

	resp, err := p.c.invoke(ctx, addr, p.c.sendRequest(h, body))
	if err != nil {
		return err
	}
	if _, stored := statusOf(protocol.ResponseCode(resp.Code)); !stored {
		return resp.Err()
	}
	return nil
}
