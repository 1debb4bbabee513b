package sweep

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"rmq/client"
	"rmq/internal/lab/grpcclient"
	"rmq/internal/measure/results"
	v2 "rmq/internal/wire/v2"
)

var invisibleSweep = scenarioSweep("invisible",
	"Measure the memory of received, unacknowledged messages",
	"Measure the memory of unacknowledged messages. "+
		"Receive --messages over gRPC without acknowledging them, kill the broker, and acknowledge all with their old "+
		"receipts. Prints the broker's memory after each step, and fails if a message is redelivered.",
	scenario{"invisible", client.ProducerOptions{AutoBatch: true}, invisible},
)

func invisible(b *broker, n int) table {
	t := newTable(grouped(n)+" invisible messages", "", "live heap", "more, per message", "resident without page cache")
	w := grpcclient.Wish{Group: "Workers", Topic: normalTopic, Most: 32, Invisible: time.Hour}
	b.makeTopic(w.Topic, queues, "")
	c, err := grpcclient.New("rmqbench", brokerName, b.grpcAddr)
	if err != nil {
		b.fail(err)
		return t
	}
	defer c.Vanish()
	c.Timeout = stepTimeout
	connect := func() { b.ok(c.Announce(b.ctx, w.Settings())) }
	unacknowledged := func() (n int64) {
		stats, err := b.client.Admin().ConsumeStatsAt(b.ctx, b.node.Addr, w.Group, w.Topic)
		if !b.ok(err) {
			return 0
		}
		for _, q := range stats.OffsetTable {
			n += q.BrokerOffset - q.ConsumerOffset
		}
		return n
	}

	b.send(n, func(int) *client.Message { return &client.Message{Topic: w.Topic, Body: []byte("x")} })
	startWithout := b.restart(connect)
	base := b.footprint()
	show := func(when string, f footprint) {
		t.add(when, results.FormatBytes(f.live), each(f.live-base.live, n), results.FormatBytes(f.resident))
	}
	show("none invisible", base)

	batches := b.receiveAll(c, w, n)
	show("all invisible", b.footprint())
	startWith := b.restart(connect)
	show("after kill -9", b.footprint())
	again, err := c.Receive(b.ctx, w)
	b.ok(err)
	b.expect("messages that show again after the restart", int64(len(again)), 0)
	show("after the next receive", b.footprint())

	b.expect("unacknowledged messages", unacknowledged(), n)
	b.parallel(len(batches), func(i int) error { return c.Ack(b.ctx, w, batches[i]...) })
	b.expect("unacknowledged messages after all acks", unacknowledged(), 0)
	show("all acknowledged", b.footprint())
	t.Note = fmt.Sprintf("The restart took %s, and %s with none invisible.\n",
		results.FormatDuration(startWith), results.FormatDuration(startWithout))
	return t
}

// receiveAll receives exactly n messages, and keeps only their receipts.
func (b *broker) receiveAll(c *grpcclient.Client, w grpcclient.Wish, n int) (batches [][]*v2.Message) {
	var mu sync.Mutex
	var got atomic.Int64
	b.parallel(64, func(int) error {
		for {
			all, err := c.Receive(b.ctx, w)
			if len(all) == 0 {
				return err
			}
			for i, m := range all {
				receipt := &v2.SystemProperties{ReceiptHandle: m.SystemProperties.ReceiptHandle}
				all[i] = &v2.Message{SystemProperties: receipt}
			}
			got.Add(int64(len(all)))
			mu.Lock()
			batches = append(batches, all)
			mu.Unlock()
		}
	})
	b.expect("messages received", got.Load(), n)
	return batches
}
