package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"rmq/client"
)

func sendCommands() []command {
	return []command{
		{"sendMessage", "Send a message, or the lines of a file or pipe", sendMessage},
		{"sendMsgStatus", "Measure the send latency of one broker", sendMsgStatus},
		{"checkMsgSendRT", "Measure the send latency of each queue of a topic", checkMsgSendRT},
	}
}

// sentRow is the place at which a message was stored.
type sentRow struct {
	Broker   string `json:"brokerName" col:"#Broker Name"`
	Queue    int32  `json:"queueId" col:"#QID"`
	Status   string `json:"sendStatus" col:"#Send Result"`
	ID       string `json:"msgId" col:"#MsgId"`
	OffsetID string `json:"offsetMsgId"`
	Offset   int64  `json:"queueOffset"`
}

func newSentRow(r *client.SendResult) sentRow {
	return sentRow{
		Broker:   r.Queue.BrokerName,
		Queue:    r.Queue.QueueID,
		Status:   r.Status.String(),
		ID:       r.ID,
		OffsetID: r.OffsetID,
		Offset:   r.QueueOffset,
	}
}

func sendMessage(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	body := f.text("body", "p", "", "message body, as UTF-8 `text`")
	lines := f.text("lines", "", "", "instead of -p: send each line of this `file` as a message, in order; - is standard input")
	keys := f.text("key", "k", "", "message `keys`, separated by spaces")
	tag := f.text("tags", "c", "", "message `tag`")
	broker := f.text("broker", "b", "", "`name` of the broker to send to")
	queue := f.Int32P("qid", "i", -1, "with -b: `id` of the queue to send to")
	trace := f.truth("msg-trace-enable", "m", false, "write a trace, see queryMsgTraceById")
	lite := f.text("lite-topic", "", "", "`name` of the lite topic, in a topic of the type LITE")
	delay := f.Duration("delay", 0, "`time` by which to delay delivery, such as 90s or 1h30m")
	return func(ctx context.Context, t *tool) (any, error) {
		if (*body == "") == (*lines == "") {
			return nil, usage("give either -p (--body) or --lines: see mqadmin sendMessage --help")
		}
		if *delay < 0 {
			return nil, usage("--delay=%s: use a time from now on, like 90s", *delay)
		}
		if *queue >= 0 && *broker == "" {
			return nil, usage("give -b (--broker) with -i: queues of different brokers have the same numbers")
		}

		p, err := t.client().NewProducer(client.ProducerOptions{
			Group:       toolGroup(),
			Trace:       *trace,
			MaxInFlight: linesInFlight,
		})
		if err != nil {
			return nil, err
		}
		var opts []client.SendOption
		if *broker != "" {
			selector := toBroker(*broker, *queue)
			opts = append(opts, client.BySelector(selector))
		}
		m := &client.Message{
			Topic:     *topic,
			Body:      []byte(*body),
			Tags:      *tag,
			Keys:      strings.Fields(*keys),
			LiteTopic: *lite,
		}
		if *delay > 0 {
			m.DeliverAt = time.Now().Add(*delay)
		}

		if *lines != "" {
			return sendLines(ctx, t, p, *lines, m, toBroker(*broker, *queue))
		}

		// With a result the message is stored, even if there is an error too. The status shows how safely.
		res, err := p.Send(ctx, m, opts...)
		if res == nil {
			return nil, err
		}
		return []sentRow{newSentRow(res)}, cmp.Or(lessSafe(res.Status), err)
	}
}

// lessSafe returns the error for a message that is stored, but not as the broker's mode promises.
func lessSafe(status client.SendStatus) error {
	if status == client.SendOK {
		return nil
	}
	return fmt.Errorf("%s: the message is stored, but less safely than the broker is set to: see mqadmin health", status)
}

// toBroker selects queue id of a broker, or its first queue if id is negative. Without a name any broker will do.
func toBroker(name string, id int32) client.QueueSelector {
	return func(queues []client.MessageQueue, m *client.Message) (client.MessageQueue, error) {
		for _, q := range queues {
			wanted := id < 0 || q.QueueID == id
			if (q.BrokerName == name || name == "") && wanted {
				return q, nil
			}
		}
		return client.MessageQueue{}, fmt.Errorf("queue %d of broker %s: %w: the topic %s can be written at %v",
			id, name, client.ErrNotFound, m.Topic, queues)
	}
}

// toItself sends to the topic that is named after a broker, and only to that broker. Another broker may have or create
// the same topic, but the caller is testing whether this one takes messages.
func toItself(name string) client.SendOption {
	selector := func(queues []client.MessageQueue, _ *client.Message) (client.MessageQueue, error) {
		for _, q := range queues {
			if q.BrokerName == name {
				return q, nil
			}
		}
		return client.MessageQueue{}, fmt.Errorf("broker %s: %w: "+
			"no name server knows it as one that takes messages, see mqadmin clusterList", name, client.ErrNotFound)
	}
	return client.BySelector(selector)
}

// timedSend is one message of sendMsgStatus.
type timedSend struct {
	RT float64 `json:"rtMillis"`
	sentRow
}

func sendMsgStatus(f *flags) action {
	broker := f.need("broker-name", "b", "`name` of the broker; messages go to the topic of the same name")
	size := f.number("message-size", "s", 128, "message size in `bytes`")
	count := f.number("count", "c", 50, "`number` of messages to send")
	return func(ctx context.Context, t *tool) (any, error) {
		if *size < 1 || *count < 1 {
			return nil, usage("--message-size=%d and --count=%d: use at least 1", *size, *count)
		}
		p, err := t.newProducer()
		if err != nil {
			return nil, err
		}

		// One untimed send opens the connection.
		warmUp := &client.Message{
			Topic: *broker,
			Body:  filler(16),
		}
		if res, err := p.Send(ctx, warmUp, toItself(*broker)); res == nil {
			return nil, err
		}

		sent := []timedSend{}
		r := &report{}
		for range *count {
			start := time.Now()
			m := &client.Message{
				Topic: *broker,
				Body:  filler(int(*size)),
			}
			res, err := p.Send(ctx, m, toItself(*broker))
			if res == nil {
				r.data = sent
				return r, err
			}
			row := timedSend{
				RT:      millis(time.Since(start)),
				sentRow: newSentRow(res),
			}
			sent = append(sent, row)
			t.leaveOut(lessSafe(res.Status))
			r.and("rt=%.2fms, SendResult=SendResult "+
				"[sendStatus=%s, msgId=%s, offsetMsgId=%s, messageQueue=%s, queueOffset=%d]",
				row.RT, row.Status, row.ID, row.OffsetID, queueText(res.Queue), row.Offset)
		}
		r.data = sent
		return r, nil
	}
}

// tripRow is one message of checkMsgSendRT.
type tripRow struct {
	Broker string  `json:"brokerName" col:"#Broker Name"`
	Queue  int32   `json:"queueId" col:"#QID"`
	OK     bool    `json:"sendResult" col:"#Send Result"`
	RT     float64 `json:"rtMillis" col:"#RT" fmt:"%.2f"`
}

// tripTable is the result of checkMsgSendRT.
type tripTable struct {
	Rows    []tripRow `json:"sends"`
	Average float64   `json:"averageMillis"` // of all but the first
}

func (x *tripTable) text(p *page) {
	p.columns(x.Rows)
	p.line("Avg RT: %.2f", x.Average)
}

func checkMsgSendRT(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	amount := f.number("amount", "a", 100, "`number` of messages to send")
	size := f.number("size", "s", 128, "message size in `bytes`")
	return func(ctx context.Context, t *tool) (any, error) {
		if *amount < 2 || *size < 1 {
			return nil, usage("--amount=%d and --size=%d: "+
				"use at least 2 messages, since the first does not count, and 1 byte", *amount, *size)
		}
		p, err := t.newProducer()
		if err != nil {
			return nil, err
		}
		queues, err := p.Queues(ctx, *topic)
		if err != nil {
			return nil, err
		}

		out := &tripTable{Rows: []tripRow{}}
		for i := range int(*amount) {
			q := queues[i%len(queues)]
			start := time.Now()
			m := &client.Message{
				Topic: *topic,
				Body:  filler(int(*size)),
			}
			res, err := p.Send(ctx, m, client.ToQueue(q))
			row := tripRow{
				Broker: q.BrokerName,
				Queue:  q.QueueID,
				OK:     res != nil,
				RT:     millis(time.Since(start)),
			}
			out.Rows = append(out.Rows, row)
			// The first send also looks up the route and connects.
			if i > 0 {
				out.Average += row.RT / float64(*amount-1)
			}
			if res == nil {
				return out, err
			}
			t.leaveOut(lessSafe(res.Status))
		}
		return out, nil
	}
}
