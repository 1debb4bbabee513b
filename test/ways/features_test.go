package ways

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/message"
	"rmq/remoting/protocol"
)

var features = map[string]func(c *cell){
	"plain":       plain,
	"batch":       batch,
	"FIFO":        fifo,
	"timed":       timed,
	"transaction": transaction,
	"priority":    priority,
	"lite":        lite,
	"filter":      filter,
	"retry":       retry,
	"reset":       reset,
	"re-create":   recreate,
}

// plain: a message arrives with its tag, keys and properties, and the group has no lag afterwards.
func plain(c *cell) {
	c.create("")
	c.expect(c.consumer(), c.sendEach(note{body: "0", tag: "paid", keys: []string{"k1", "订单"}, colour: "blue"}))
	c.eventually("the group has no lag", func() bool {
		stats, err := c.admin.ConsumeStats(c.ctx, c.stored(c.group), c.stored(c.topic))
		require.NoError(c.t, err)
		for _, o := range stats.OffsetTable {
			if o.ConsumerOffset < o.BrokerOffset {
				return false
			}
		}
		return true
	})
}

// batch: each message of a request keeps what is its own.
func batch(c *cell) {
	c.create("")
	var sent []note
	for name, p := range c.producers() {
		notes := []note{{body: name + "0", tag: "a", keys: []string{"k0"}}, {body: name + "1", colour: "red"}, {body: name + "2", keys: []string{"k2"}}}
		p.send(notes...)
		sent = append(sent, notes...)
	}
	c.expect(c.consumer(), sent)
}

// fifo: a message group arrives in order, and no message passes one that has failed.
func fifo(c *cell) {
	c.ordered = true
	c.create("FIFO")
	receive := c.consumer()
	for name, p := range c.producers() {
		var sent []note
		for i := range 4 {
			sent = append(sent, note{body: fmt.Sprint(name, i), group: "order-" + name})
			p.send(sent[i])
		}

		// A consumer that pulls retries an ordered message by itself.
		if c.way != pull {
			first := c.next(receive, 1)[0]
			require.Equal(c.t, sent[0].body, first.body)
			require.Empty(c.t, receive(32), "a message has passed an open one")
			first.fail()
			again := c.next(receive, 32)
			require.Len(c.t, again, 1, "later messages have come with one that failed")
			require.Equal(c.t, sent[0].body, again[0].body)
			again[0].ack()
			sent = sent[1:]
		}
		for i, d := range c.expect(receive, sent) {
			require.Equal(c.t, sent[i].body, d.body)
		}
	}
}

// timed: a message arrives with its time, and not before.
func timed(c *cell) {
	c.create("DELAY")
	receive := c.consumer()
	due := time.Now().Add(500 * time.Millisecond)
	sent := c.sendEach(note{body: "0", at: due})
	punctual := func(n int32) []delivery {
		got := receive(n)
		require.True(c.t, len(got) == 0 || time.Now().UnixMilli() >= due.UnixMilli(), "a message has come early")
		return got
	}
	c.expect(punctual, sent)
}

// transaction: a message arrives after its commit, once however often that is repeated, and never after a rollback.
func transaction(c *cell) {
	c.create("TRANSACTION")
	receive := c.consumer()
	for name, p := range c.producers() {
		kept := note{body: name + "kept"}
		drop := p.begin(note{body: name + "dropped"})
		keep := p.begin(kept)
		require.Empty(c.t, receive(32), "a message has come before its commit")
		drop(false)
		keep(true)
		keep(true)
		c.expect(receive, []note{kept})
	}
}

// priority: each broker gives out its highest priority first. Consumers that pull find each priority in the queue of its number.
func priority(c *cell) {
	c.create(protocol.TypePriority)
	sent := c.sendEach(note{body: "0", priority: 1}, note{body: "1", priority: 3}, note{body: "2", priority: 2})
	c.eventually("all messages can be read", func() bool {
		stats, err := c.admin.TopicStats(c.ctx, c.stored(c.topic))
		require.NoError(c.t, err)
		n := 0
		for _, o := range stats.OffsetTable {
			n += int(o.MaxOffset)
		}
		return n == len(sent)
	})

	last := map[string]int32{}
	for _, d := range c.expect(c.consumer(), sent) {
		require.Equal(c.t, d.priority, d.queue)
		if before, ok := last[d.broker]; ok && c.way != pull {
			require.LessOrEqual(c.t, d.priority, before)
		}
		last[d.broker] = d.priority
	}
}

// lite: a consumer gets its own lite topic and no other.
func lite(c *cell) {
	c.lite = "mine"
	c.create(protocol.TypeLite)
	receive := c.consumer()
	sent := c.sendEach(note{body: "0", lite: "mine"}, note{body: "1", lite: "other"}, note{body: "2", lite: "mine"})
	c.expect(receive, only(sent, func(n note) bool { return n.lite == "mine" }))
}

// filter: a consumer gets the messages that match its tags, or its SQL92 expression.
func filter(c *cell) {
	c.create("")
	sent := c.sendEach(note{body: "0", tag: "a", colour: "red"}, note{body: "1", tag: "b", colour: "blue"}, note{body: "2", tag: "c", colour: "red"})
	c.tags = "a || b"
	c.expect(c.consumer(), only(sent, func(n note) bool { return n.tag != "c" }))
	c.group += "-sql"
	c.tags = ""
	c.sql = "colour = 'red'"
	c.expect(c.consumer(), only(sent, func(n note) bool { return n.colour == "red" }))
}

// retry: a message that fails comes again under its topic, and is a dead letter after its last delivery.
func retry(c *cell) {
	c.create("")
	receive := c.consumer()
	sent := c.sendEach(note{body: "0", tag: "a", keys: []string{"k"}})
	attempts := map[string][]int32{}
	for n := 0; n < 2*len(sent); {
		for _, d := range c.next(receive, 32) {
			require.Equal(c.t, c.topic, d.topic)
			attempts[d.body] = append(attempts[d.body], d.attempt)
			d.fail()
			n++
		}
	}
	require.Equal(c.t, map[string][]int32{"r0": {1, 2}, "g0": {1, 2}}, attempts)

	c.topic = message.DLQPrefix + c.group
	c.group += "-dead"
	c.eventually("the dead letters have a route", func() bool {
		stats, err := c.admin.TopicStats(c.ctx, c.stored(c.topic))
		n := 0
		if err == nil {
			for _, o := range stats.OffsetTable {
				n += int(o.MaxOffset)
			}
		}
		return n == len(sent)
	})
	c.expect(c.consumer(), sent)
	require.Empty(c.t, receive(32))
}

// reset: a group that is moved back gets its messages again, and one that is moved to the end skips them.
func reset(c *cell) {
	c.create("")
	receive := c.consumer()
	sent := c.sendEach(note{body: "0"}, note{body: "1"})
	c.expect(receive, sent)
	moveTo := func(t time.Time) {
		_, err := c.admin.ResetOffsets(c.ctx, c.stored(c.topic), c.stored(c.group), t, true)
		require.NoError(c.t, err)
	}

	moveTo(time.UnixMilli(1))
	c.expect(receive, sent)
	moveTo(time.UnixMilli(1))
	moveTo(time.Time{})
	c.expect(receive, c.sendEach(note{body: "2"}))
}

// recreate: a topic that is deleted and created again has none of the old messages, and skips none of the new.
func recreate(c *cell) {
	c.create("")
	c.expect(c.consumer(), c.sendEach(note{body: "read"}))
	c.sendEach(note{body: "unread"})
	require.NoError(c.t, c.admin.DeleteTopic(c.ctx, "DefaultCluster", c.stored(c.topic)))

	c.create("")
	sent := c.sendEach(note{body: "0"}, note{body: "1"})
	c.expect(c.consumer(), sent)
	c.group += "-new"
	c.expect(c.consumer(), sent)
}
