package sweep

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/measure/results"
)

var timersSweep = scenarioSweep("timers",
	"Measure the throughput and precision of timed messages",
	"Measure the throughput and precision of timed messages.\n\n"+
		"burst stores --messages that are due at the same time, and measures how long their delivery takes "+
		"and the latency of normal sends meanwhile. precision sends 10,000 timed messages a second, "+
		"and measures how late they reach their topic.",
	scenario{"burst", client.ProducerOptions{}, timerBurst},
	scenario{"precision", client.ProducerOptions{}, timerPrecision},
)

var transactionsSweep = scenarioSweep("transactions",
	"Compare broker CPU for transactional and normal sends",
	"Send --messages of 100 bytes normally and in committed transactions, in five alternating rounds, "+
		"and compare the broker's CPU per message.",
	scenario{"transactions", client.ProducerOptions{CheckTransaction: client.CheckFunc(commit[*client.MessageExt])}, transactions},
)

const (
	timedTopic  = "Timed"
	normalTopic = "Normal"
	queues      = 4
)

// sendTimed sends n messages that are due when at says. The body of each is its due time in milliseconds.
func (b *broker) sendTimed(n int, at func(i int) time.Time) {
	room := make(chan struct{}, 4096)
	done := func(_ *client.SendResult, err error) {
		b.ok(err)
		<-room
	}
	for i := 0; i < n && b.ok(nil); i++ {
		room <- struct{}{}
		due := at(i)
		m := &client.Message{Topic: timedTopic, Body: strconv.AppendInt(nil, due.UnixMilli(), 10), DeliverAt: due}
		if err := b.producer.SendAsync(b.ctx, m, done); err != nil {
			done(nil, err)
		}
	}
	// Taking all room waits for the messages in flight.
	for range cap(room) {
		room <- struct{}{}
	}
}

func queueOf(topic string, id int32) client.MessageQueue {
	return client.MessageQueue{Topic: topic, BrokerName: brokerName, QueueID: id}
}

// stored returns the number of messages in the queues of a topic.
func (b *broker) stored(topic string) (n int64) {
	for q := range int32(queues) {
		end, err := b.client.MaxOffset(b.ctx, queueOf(topic, q))
		b.ok(err)
		n += end
	}
	return n
}

// percentiles returns a title and p50, p99, p99.9 and the maximum of some durations.
func percentiles(title string, all []time.Duration) []string {
	slices.Sort(all)
	row := []string{title}
	for _, share := range []float64{0.5, 0.99, 0.999, 1} {
		if len(all) > 0 {
			row = append(row, results.FormatDuration(all[int(float64(len(all)-1)*share)]))
		}
	}
	return row
}

func timerBurst(b *broker, n int) (t table) {
	b.makeTopic(timedTopic, queues, "")
	b.makeTopic(normalTopic, queues, "")
	// latencies sends one normal message at a time, at least one, until enough reports true.
	latencies := func(enough func(sent int) bool) (took []time.Duration) {
		for len(took) == 0 || !enough(len(took)) && run.Sleep(b.ctx, time.Millisecond, nil) {
			began := time.Now()
			_, err := b.producer.Send(b.ctx, &client.Message{Topic: normalTopic, Body: []byte("x")})
			b.ok(err)
			took = append(took, time.Since(began))
		}
		return took
	}
	before := latencies(func(sent int) bool { return sent >= min(n, 2000) })

	const storedPerS = 15_000 // by a slow machine
	lead := time.Second + time.Duration(n)*time.Second/storedPerS
	due := time.Now().Add(lead)
	b.sendTimed(n, func(int) time.Time { return due })
	overdue := time.Since(due)
	run.Sleep(b.ctx, -overdue, nil)
	during := latencies(func(int) bool {
		return b.stored(timedTopic) >= int64(n) || time.Since(due) > lead+stepTimeout
	})

	title := fmt.Sprintf("%s messages that were due at once came within %s", grouped(n), results.FormatDuration(time.Since(due)))
	b.expect("messages delivered", b.stored(timedTopic), n)
	t = newTable(title, "latency of normal sends", "p50", "p99", "p99.9", "maximum")
	t.add(percentiles("before", before)...)
	t.add(percentiles("meanwhile", during)...)
	if overdue > 0 {
		t.Note = "This was no burst: the last message was stored " + results.FormatDuration(overdue) + " after its due time.\n"
	}
	return t
}

func timerPrecision(b *broker, n int) (t table) {
	const (
		perS  = 10_000
		ahead = 2 * time.Second
	)
	b.makeTopic(timedTopic, queues, "")
	began := time.Now()
	b.sendTimed(n, func(i int) time.Time {
		at := began.Add(time.Duration(i) * time.Second / perS)
		time.Sleep(time.Until(at))
		return at.Add(ahead)
	})
	rate := float64(n) / time.Since(began).Seconds()
	b.await("all timed messages", func() bool { return b.stored(timedTopic) >= int64(n) })

	var late []time.Duration
	for q := range int32(queues) {
		end, err := b.client.MaxOffset(b.ctx, queueOf(timedTopic, q))
		for offset := int64(0); b.ok(err) && offset < end; {
			r, err := b.client.Pull(b.ctx, queueOf(timedTopic, q), offset, 1000, client.Expression{}, time.Second)
			if !b.ok(err) {
				return t
			}
			for _, m := range r.Messages {
				due, err := strconv.ParseInt(string(m.Body), 10, 64)
				b.ok(err)
				late = append(late, time.Duration(m.StoreTime.UnixMilli()-due)*time.Millisecond)
			}
			offset = r.Next
		}
	}
	b.expect("messages delivered", int64(len(late)), n)
	if b.ok(nil) && slices.Min(late) < 0 {
		b.fail(fmt.Errorf("a message came %v early", -slices.Min(late)))
	}

	t = newTable(fmt.Sprintf("%s timed messages at %s", grouped(n), results.FormatRate(rate)),
		"in whole milliseconds", "p50", "p99", "p99.9", "maximum")
	t.add(percentiles("late by", late)...)
	return t
}

// commit decides a transaction, and the check of one.
func commit[T any](context.Context, T) client.Outcome { return client.Commit }

func transactions(b *broker, n int) (t table) {
	const rounds = 5 // the machine may change meanwhile
	b.makeTopic(normalTopic, queues, "")
	message := func(int) *client.Message {
		return &client.Message{Topic: normalTopic, Body: make([]byte, 100)}
	}

	var normal, committed float64
	for round := range rounds {
		normal += b.cpuUS(func() { b.send(n, message) })
		committed += b.cpuUS(func() {
			b.parallel(n, func(i int) error {
				r, err := b.producer.SendTransaction(b.ctx, message(i), commit[*client.SendResult])
				if err != nil {
					return err
				}
				return r.Told
			})
			// A commit has no response, so its work may not be done yet.
			b.await("all commits", func() bool { return b.stored(normalTopic) >= int64(2*n*(round+1)) })
		})
	}

	sent := float64(rounds * n)
	t = newTable("Broker CPU per message", "normal", "in a transaction", "ratio")
	t.add(results.FormatUS(normal/sent), results.FormatUS(committed/sent), fmt.Sprintf("%.2f", committed/normal))
	return t
}
