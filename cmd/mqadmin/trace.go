package main

import (
	"context"
	"strconv"
	"time"

	"rmq/internal/front/overview"
)

// sendTrace is one attempt of a producer to send a message.
type sendTrace struct {
	Type   string `json:"type" col:"#Type"`
	Group  string `json:"producerGroup" col:"#ProducerGroup"`
	Host   string `json:"clientHost" col:"#ClientHost"`
	Time   string `json:"sendTime" col:"#SendTime"`
	Cost   string `json:"-" col:"#CostTimes"`
	Status string `json:"status" col:"#Status"`
	Millis int64  `json:"costMillis"`
	Topic  string `json:"topic"`
	Keys   string `json:"keys,omitempty"`
	Tags   string `json:"tags,omitempty"`
}

// consumeTrace is one attempt of a consumer to consume a message.
type consumeTrace struct {
	Type   string `json:"type" col:"#Type"`
	Group  string `json:"consumerGroup" col:"#ConsumerGroup"`
	Host   string `json:"clientHost" col:"#ClientHost"`
	Time   string `json:"consumerTime" col:"#ConsumerTime"`
	Cost   string `json:"-" col:"#CostTimes"`
	Status string `json:"status" col:"#Status"` // success, failed, or unknown while it lasts
	Millis int64  `json:"costMillis"`
	Retry  int64  `json:"retryTimes"`
}

// messageTrace has all trace records of a message.
type messageTrace struct {
	Sends    []sendTrace    `json:"sends"`
	Consumes []consumeTrace `json:"consumes"`
}

func (m *messageTrace) text(p *page) {
	p.columns(m.Sends)
	if len(m.Consumes) > 0 {
		p.line("")
		p.columns(m.Consumes)
	}
}

func queryMsgTraceByID(f *flags) action {
	id := f.need("msg-id", "i", "message `id` from the producer")
	topic := f.text("trace-topic", "t", overview.TraceTopic, "`name` of the trace topic")
	search := newKeySearch(f, "c") // for traces
	return func(ctx context.Context, t *tool) (any, error) {
		msgs, err := search.find(ctx, t, *topic, *id)
		if err != nil {
			return nil, err
		}
		out := &messageTrace{
			Sends:    []sendTrace{},
			Consumes: []consumeTrace{},
		}
		for _, t := range overview.Traces(msgs, *id) {
			// The search also finds the traces of messages that have this id as a key.
			if t.ID == *id {
				out.add(t)
			}
		}
		return out, nil
	}
}

// add appends a row for each send and each attempt to consume in t.
func (m *messageTrace) add(t *overview.Trace) {
	for _, s := range t.Sends {
		m.Sends = append(m.Sends, sendTrace{
			Type:   "Pub",
			Group:  s.Group,
			Host:   s.Host,
			Time:   stampSeconds(s.At.UnixMilli()),
			Cost:   costText(s.Took),
			Status: outcome(s.OK),
			Millis: s.Took.Milliseconds(),
			Topic:  t.Topic,
			Tags:   s.Tags,
			Keys:   s.Keys,
		})
	}
	for _, a := range t.Attempts {
		c := consumeTrace{
			Type:   "Sub",
			Group:  a.Group,
			Host:   a.Host,
			Time:   stampSeconds(a.At.UnixMilli()),
			Status: "unknown",
			Retry:  a.Retry,
		}
		if a.Done {
			c.Cost = costText(a.Took)
			c.Status = outcome(a.OK)
			c.Millis = a.Took.Milliseconds()
		}
		m.Consumes = append(m.Consumes, c)
	}
}

func costText(d time.Duration) string {
	return strconv.FormatInt(d.Milliseconds(), 10) + "ms"
}

func outcome(ok bool) string {
	if ok {
		return "success"
	}
	return "failed"
}
