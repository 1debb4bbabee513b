package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"rmq/client"
	"rmq/internal/wire/withheld"
)

func readCommands() []command {
	return []command{
		{"printMsg", "Print the messages of a topic", printMsg},
		{"printMsgByQueue", "Print the messages of one queue, or count their tags", printMsgByQueue},
		{"consumeMessage", "Print or follow messages without committing offsets", consumeMessage},
	}
}

// span selects the messages of a queue by their store time. Both ends are flags, and may be empty.
type span struct{ begin, end *string }

// newSpan declares --begin-timestamp and --end-timestamp. The letter of the first differs between commands.
func newSpan(f *flags, beginLetter string) span {
	return span{
		begin: f.text("begin-timestamp", beginLetter, "",
			"earliest store `time`: now, milliseconds since 1970, or like 2026-01-31#23:59:59:000"),
		end: f.text("end-timestamp", "e", "", "latest store `time`, in the same formats"),
	}
}

// offsets returns the span as the queue offsets [from, to).
func (s span) offsets(ctx context.Context, t *tool, q client.MessageQueue) (from, to int64, err error) {
	// at returns the offset for the time in text, or the result of none if the flag is empty.
	type offsetFunc func(context.Context, client.MessageQueue) (int64, error)
	at := func(flag, text string, none offsetFunc) (int64, error) {
		if text == "" {
			return none(ctx, q)
		}
		when, err := parseTime(flag, text)
		if err != nil {
			return 0, err
		}
		// The end time is inclusive, but the offset to is not.
		if flag == "end-timestamp" {
			when = when.Add(time.Millisecond)
		}
		return t.client().OffsetAt(ctx, q, when)
	}

	if from, err = at("begin-timestamp", *s.begin, t.client().MinOffset); err != nil {
		return 0, 0, err
	}
	to, err = at("end-timestamp", *s.end, t.client().MaxOffset)
	return from, to, err
}

// pullBatch is the most messages that one pull requests. A broker may return fewer.
const pullBatch = 4096

// read calls each for the messages at the offsets [from, to) of a queue, until each returns an error. It returns the
// offset at which it stopped and the status of the last pull.
func read(
	ctx context.Context,
	t *tool,
	q client.MessageQueue,
	from, to int64,
	e client.Expression,
	each func(*client.MessageExt) error,
) (int64, client.PullStatus, error) {
	status := client.PullNoNew
	for from < to {
		batch := int(min(to-from, pullBatch))
		res, err := t.client().Pull(ctx, q, from, batch, e, 0)
		if err != nil {
			return from, status, err
		}
		status = res.Status
		t.leaveOut(withheld.Before(to, q.Topic, res.Withheld))

		for _, m := range res.Messages {
			// With a filter, a pull skips messages and can return some beyond the range.
			if m.QueueOffset >= to {
				return to, status, nil
			}
			if err := each(m); err != nil {
				return m.QueueOffset + 1, status, err
			}
		}

		// Without progress the loop would never end.
		if res.Next <= from {
			break
		}
		from = res.Next
	}
	return from, client.PullNoNew, nil
}

// print writes one message immediately, as a line of text or, with --json, as an object on one line.
func (t *tool) print(m *client.MessageExt, body bool, c charset) error {
	s := newStoredMessage(m, body, c)
	if t.json {
		line, err := marshal(s)
		if err == nil {
			_, err = fmt.Fprintf(t.out, "%s\n", line)
		}
		return err
	}

	text := ""
	if body {
		text = " BODY: " + bodyFor(t.out, string(s.readAs))
	}
	_, err := fmt.Fprintf(t.out, "MSGID: %s %s%s\n", escaped(m.ID(), ""), escaped(s.javaText(), ""), text)
	return err
}

// say prints a line between messages. With --json it prints nothing.
func (t *tool) say(format string, args ...any) {
	if !t.json {
		fmt.Fprintln(t.out, textf(format, args...))
	}
}

func queueText(q client.MessageQueue) string {
	return fmt.Sprintf("MessageQueue [topic=%s, brokerName=%s, queueId=%d]", q.Topic, q.BrokerName, q.QueueID)
}

func printMsg(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	name := f.text("charset-name", "c", "UTF-8", "`charset` of the bodies, such as GBK")
	expression := f.text("sub-expression", "s", "*", "only these `tags`, such as 'TagA || TagB'")
	when := newSpan(f, "b")
	body := f.truth("print-body", "d", true, "print the message bodies")
	f.ignored("lmq-parent-topic", "l", "a topic's brokers are found by its name")

	return func(ctx context.Context, t *tool) (any, error) {
		bodies, err := newCharset("charset-name", *name)
		if err != nil {
			return nil, err
		}
		queues, err := t.admin.Queues(ctx, *topic)
		if err != nil {
			return nil, err
		}
		slices.SortFunc(queues, client.MessageQueue.Compare)

		// There is no result to show: messages are printed as they arrive.
		return nil, eachQueue(ctx, queues, func(q client.MessageQueue) error {
			from, to, err := when.offsets(ctx, t, q)
			if err != nil {
				return err
			}
			t.say("minOffset=%d, maxOffset=%d, %s", from, to, queueText(q))
			printOne := func(m *client.MessageExt) error {
				return t.print(m, *body, bodies)
			}
			_, _, err = read(ctx, t, q, from, to, client.Tags(*expression), printOne)
			if err != nil {
				return err
			}
			t.say("--------------------------------------------------------")
			return nil
		})
	}
}

func printMsgByQueue(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	broker := f.need("broker-name", "a", "`name` of the broker")
	queue := f.needQueue("queue-id", "i")
	name := f.text("charset-name", "c", "UTF-8", "`charset` of the bodies, such as GBK")
	expression := f.text("sub-expression", "s", "*", "only these `tags`, such as 'TagA || TagB'")
	when := newSpan(f, "b")
	show := f.truth("print-msg", "p", false, "print the messages")
	body := f.truth("print-body", "d", false, "print the message bodies")
	calculate := f.truth("calculate", "f", false, "count messages by tag")

	return func(ctx context.Context, t *tool) (any, error) {
		bodies, err := newCharset("charset-name", *name)
		if err != nil {
			return nil, err
		}
		q := client.MessageQueue{
			Topic:      *topic,
			BrokerName: *broker,
			QueueID:    *queue,
		}
		from, to, err := when.offsets(ctx, t, q)
		if err != nil {
			return nil, err
		}

		counts := map[string]int{}
		visit := func(m *client.MessageExt) error {
			if tag := m.Tags(); tag != "" {
				counts[tag]++
			}
			if !*show {
				return nil
			}
			return t.print(m, *body, bodies)
		}
		_, _, err = read(ctx, t, q, from, to, client.Tags(*expression), visit)
		if err != nil || !*calculate {
			return nil, err
		}

		r := &report{data: map[string]any{"tags": counts}}
		// Ties go by name, so that the output does not depend on the order of the map.
		mostFirst := func(a, b string) int {
			return cmp.Or(
				cmp.Compare(counts[b], counts[a]),
				cmp.Compare(a, b),
			)
		}
		for _, tag := range slices.SortedFunc(maps.Keys(counts), mostFirst) {
			r.and("Tag: %-30s Count: %d", tag, counts[tag])
		}
		return r, nil
	}
}

// eachQueue calls f for each queue. If a broker does not answer, it skips that broker's remaining queues and continues
// with the others.
func eachQueue(ctx context.Context, queues []client.MessageQueue, f func(client.MessageQueue) error) error {
	var errs []error
	down := map[string]bool{}
	for _, q := range queues {
		if down[q.BrokerName] || ctx.Err() != nil {
			continue
		}
		if err := f(q); err != nil {
			errs = append(errs, err)
			_, answered := client.CodeOf(err)
			down[q.BrokerName] = !answered
		}
	}
	return errors.Join(errs...)
}
