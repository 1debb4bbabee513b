package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// defaultTraceTopic is the topic in which tools look for traces.
const defaultTraceTopic = "RMQ_SYS_TRACE_TOPIC"

// Bounds and format of traces.
const (
	traceGroup     = "_INNER_TRACE_PRODUCER"
	tracePeriod    = 500 * time.Millisecond
	traceAtOnce    = 100  // records in one message
	traceWaiting   = 2048 // records that may wait; further ones are dropped, because messages matter more
	traceFieldEnd  = "\x01"
	traceRecordEnd = "\x02"
)

// tracer records sends and deliveries in the trace topic, in the format of Java clients
// (org.apache.rocketmq.client.trace.AsyncTraceDispatcher, TraceDataEncoder). `mqadmin queryMsgTraceById` reads it.
// Safe for concurrent use. It runs in the client's goroutine "traces".
type tracer struct {
	c        *Client
	producer *Producer

	sending gate // one flush at a time
	mu      sync.Mutex
	waiting []traceRecord
	dropped int // records that found no room since the last flush
}

// traceRecord is one line about one message.
type traceRecord struct {
	text string
	keys []string // for look-up: the id and the keys of the message
}

// traces returns the client's tracer, and starts it on first use.
func (c *Client) traces() (*tracer, error) {
	c.tracing.Lock()
	defer c.tracing.Unlock()
	if c.trace != nil {
		return c.trace, nil
	}
	p, err := c.NewProducer(ProducerOptions{Group: traceGroup, NewTopicQueues: 1})
	if err != nil {
		return nil, err
	}
	t := &tracer{sending: newGate(), c: c, producer: p}
	c.group.Go("traces", t.run)
	c.trace = t
	return t, nil
}

// run flushes every tracePeriod until ctx ends.
func (t *tracer) run(ctx context.Context) error {
	for sleep(ctx, tracePeriod) {
		t.flush(ctx)
	}
	return nil
}

// add queues a record with the given fields. An empty field becomes "null", as in Java: Java's reader drops empty
// fields at the end of a record, and then fails on the rest.
func (t *tracer) add(id string, keys []string, fields ...string) {
	clean := strings.NewReplacer(traceFieldEnd, " ", traceRecordEnd, " ")
	for i := range fields {
		fields[i] = cmp.Or(clean.Replace(fields[i]), "null")
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) >= traceWaiting {
		t.dropped++
		return
	}
	t.waiting = append(t.waiting, traceRecord{
		text: strings.Join(fields, traceFieldEnd) + traceRecordEnd,
		keys: append([]string{id}, keys...),
	})
}

// flush sends the waiting records. It drops those that cannot be sent.
func (t *tracer) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, t.c.opt.Timeout)
	defer cancel()
	if t.sending.enter(ctx) != nil {
		return
	}
	defer t.sending.leave()

	t.mu.Lock()
	records := t.waiting
	dropped := t.dropped
	t.waiting = nil
	t.dropped = 0
	t.mu.Unlock()

	for some := range slices.Chunk(records, traceAtOnce) {
		m := Message{Topic: t.c.opt.TraceTopic}
		for _, r := range some {
			m.Body = append(m.Body, r.text...)
			for _, k := range r.keys {
				if k != "" && !slices.Contains(m.Keys, k) {
					m.Keys = append(m.Keys, k)
				}
			}
		}
		res, err := t.producer.Send(ctx, &m)
		if res == nil && !errors.Is(err, context.Canceled) {
			dropped += len(some)
			t.c.opt.Logger.Warn("traces could not be sent",
				"topic", m.Topic, "records", len(some), "err", err)
		}
	}
	if dropped > 0 {
		t.c.opt.Logger.Warn("traces were dropped", "records", dropped)
	}
}

// close sends the waiting records and closes the producer.
func (t *tracer) close(ctx context.Context) error {
	t.flush(ctx)
	return t.producer.Close(ctx)
}

// Java's numbers of the kinds of messages (org.apache.rocketmq.common.message.MessageType).
const (
	traceNormal  = "0"
	traceDelayed = "3"
	traceOrdered = "4"
)

// sent traces the end of a send.
func (t *tracer) sent(group string, s *sending, res *SendResult) {
	if res == nil || s.untraced {
		return // without an answer there is no offset id; Java writes no record either
	}
	kind := traceNormal
	switch {
	case s.msg.DelayLevel > 0 || !s.msg.DeliverAt.IsZero():
		kind = traceDelayed
	case s.msg.ShardingKey != "":
		kind = traceOrdered
	}
	addr := t.c.routes.master(res.Queue.BrokerName)
	t.add(res.ID, s.msg.Keys,
		"Pub",
		millisText(s.began),
		res.Region,
		group,
		s.msg.Topic,
		res.ID,
		s.msg.Tags,
		strings.Join(s.msg.Keys, " "),
		addr,
		strconv.Itoa(len(s.msg.Body)),
		strconv.FormatInt(time.Since(s.began).Milliseconds(), 10),
		kind,
		res.OffsetID,
		strconv.FormatBool(res.Status == SendOK),
	)
}

// consuming traces that a handler gets msgs. The caller calls after with the handler's result.
func (t *tracer) consuming(group string, msgs []*MessageExt) (after func(err error)) {
	began := time.Now()
	request := t.c.keys.next(began)
	traced := slices.DeleteFunc(slices.Clone(msgs), func(m *MessageExt) bool {
		return m.Property("TRACE_ON") == "false"
	})
	for _, m := range traced {
		t.add(m.ID(), m.Keys(),
			"SubBefore",
			millisText(began),
			m.Property("MSG_REGION"),
			group,
			request,
			m.ID(),
			strconv.Itoa(m.ReconsumeTimes),
			strings.Join(m.Keys(), " "),
		)
	}

	return func(err error) {
		code := "0" // org.apache.rocketmq.client.consumer.listener.ConsumeReturnType: SUCCESS
		switch {
		case errors.As(err, new(*PanicError)):
			code = "2" // EXCEPTION
		case err != nil:
			code = "4" // FAILED
		}

		// The handler is timed for the whole batch, so each message gets an equal share.
		millisEach := time.Since(began).Milliseconds() / int64(len(msgs))
		cost := strconv.FormatInt(millisEach, 10)
		for _, m := range traced {
			t.add(m.ID(), m.Keys(),
				"SubAfter",
				request,
				m.ID(),
				cost,
				strconv.FormatBool(err == nil),
				strings.Join(m.Keys(), " "),
				code,
				millisText(time.Now()),
				group,
			)
		}
	}
}

// millisText returns t in Unix milliseconds, as a decimal number.
func millisText(t time.Time) string {
	return strconv.FormatInt(t.UnixMilli(), 10)
}
