package goclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/remoting/protocol"
)

// Test runs all tests. Each has a topic and groups of its own. The delay levels of the brokers are one second each.
func (c *Cluster) Test() {
	c.AwaitRoute("TBW102")
	for _, x := range []struct {
		name string
		test func(c *Cluster)
	}{
		{"send and consume", (*Cluster).sendAndConsume}, {"rebalance", (*Cluster).rebalance}, {"ordered", (*Cluster).ordered},
		{"dead letters", (*Cluster).deadLetters}, {"broadcast and filters", (*Cluster).broadcastAndFilters}, {"pull", (*Cluster).pull},
		{"tools", (*Cluster).tools}, {"members", (*Cluster).members},
	} {
		c.T.Run(x.name, func(t *testing.T) {
			c := *c
			c.T = t
			x.test(&c)
		})
	}
}

// Proves that every way of sending ends in the log, and that a consumer gets what was sent, whole.
func (c *Cluster) sendAndConsume() {
	const topic = "New" // the first message makes it
	t, p := c.T, c.Producer()
	binary := c.Producer(func(o *client.Options) { o.Serialize = protocol.Binary })
	var want []string
	send := func(p *client.Producer, m client.Message) *client.SendResult {
		t.Helper()
		m.Topic = topic
		res, err := p.Send(t.Context(), &m)
		require.NoError(t, err)
		want = append(want, string(m.Body))
		return res
	}
	first := send(p, client.Message{Body: []byte("first"), Keys: []string{"k"}, Tags: "tag", Properties: map[string]string{"colour": "blau ü \" \\"}})
	send(p, client.Message{Body: bytes.Repeat([]byte("compressible "), 1000)})
	send(binary, client.Message{Body: []byte("binary header"), Properties: map[string]string{"colour": "grün"}})
	var batch []*client.Message
	for i := range 20 {
		batch = append(batch, &client.Message{Topic: topic, Body: fmt.Appendf(nil, "batch%02d", i)})
		want = append(want, fmt.Sprintf("batch%02d", i))
	}
	_, err := p.SendBatch(t.Context(), batch)
	require.NoError(t, err)
	require.NoError(t, p.SendOneway(t.Context(), &client.Message{Topic: topic, Body: []byte("oneway")}))
	want = append(want, "oneway")
	var wg sync.WaitGroup
	for i := range 200 {
		wg.Add(1)
		require.NoError(t, p.SendAsync(t.Context(), &client.Message{Topic: topic, Body: fmt.Appendf(nil, "async%03d", i)}, func(_ *client.SendResult, err error) {
			defer wg.Done()
			if err != nil {
				t.Error(err)
			}
		}))
		want = append(want, fmt.Sprintf("async%03d", i))
	}
	wg.Wait()
	began := time.Now()
	send(p, client.Message{Body: []byte("later"), DelayLevel: 3})
	in := &Inbox{}
	c.Consumer(topic, in.Handle)
	c.Awaits(in, want, false)
	for _, m := range in.Messages() {
		switch string(m.Body) {
		case "first":
			require.Equal(t, first.ID, m.ID())
			require.Equal(t, first.OffsetID, m.OffsetID())
			require.Equal(t, "blau ü \" \\", m.Property("colour"))
		case "binary header":
			require.Equal(t, "grün", m.Property("colour"))
		case "later":
			require.GreaterOrEqual(t, m.StoreTime.Sub(began), 900*time.Millisecond)
		}
	}
}

// Proves that a group shares the work while members come and go, with nothing lost and every offset committed.
func (c *Cluster) rebalance() {
	const topic, group = "Shared", "sharing"
	t, queues := c.T, 4*len(c.Brokers)
	c.Topic(topic, 4)
	p, in := c.Producer(), &Inbox{}
	var members []*client.PushConsumer
	fair := func() bool {
		all := 0
		for _, m := range members {
			mine := 0
			for _, q := range m.Assigned() {
				if q.Topic == topic {
					mine++
				}
			}
			if mine < queues/len(members) {
				return false
			}
			all += mine
		}
		return all == queues
	}
	var want []string
	for i := range 3 {
		members = append(members, c.Consumer(topic, in.Handle, func(o *client.PushConsumerOptions) { o.Group = group }))
		want = append(want, Produce(t, p, topic, 100*i, 100*(i+1))...)
		c.Eventually("fair shares", fair)
	}
	require.NoError(t, members[1].Close(t.Context()))
	members = slices.Delete(members, 1, 2)
	want = append(want, Produce(t, p, topic, 300, 400)...)
	c.Eventually("fair shares", fair)
	c.Awaits(in, want, true)
	a := c.Client().Admin()
	c.Eventually("offsets", func() bool {
		s, err := a.ConsumeStats(t.Context(), group, topic)
		behind := int64(0)
		for _, o := range s.OffsetTable {
			behind += o.BrokerOffset - o.ConsumerOffset
		}
		return err == nil && len(s.OffsetTable) == queues && behind == 0
	})
}

// Proves that an ordered group keeps the order of every queue across members that come and go, one at a time.
func (c *Cluster) ordered() {
	const topic = "Ordered"
	type queue struct {
		next int64
		busy bool
	}
	t := c.T
	c.Topic(topic, 4)
	p := c.Producer()
	var mu sync.Mutex
	queues := map[client.MessageQueue]*queue{}
	done := 0
	handler := func(_ context.Context, msgs []*client.MessageExt) error {
		mu.Lock()
		q := queues[msgs[0].Queue]
		if q == nil {
			q = &queue{}
			queues[msgs[0].Queue] = q
		}
		if q.busy {
			t.Errorf("%v has two handlers", msgs[0].Queue)
		}
		q.busy = true
		mu.Unlock()
		mu.Lock()
		defer mu.Unlock()
		q.busy = false
		for _, m := range msgs {
			if m.QueueOffset > q.next {
				t.Errorf("%v jumped from %d to %d", m.Queue, q.next, m.QueueOffset)
			}
			if m.QueueOffset == q.next {
				q.next++
				done++
			}
		}
		return nil
	}
	change := func(o *client.PushConsumerOptions) { o.Group, o.Ordered = "ordered", true }
	first := c.Consumer(topic, handler, change)
	Produce(t, p, topic, 0, 100)
	c.Consumer(topic, handler, change)
	Produce(t, p, topic, 100, 200)
	require.NoError(t, first.Close(t.Context()))
	Produce(t, p, topic, 200, 300)
	c.Eventually("messages", func() bool { mu.Lock(); defer mu.Unlock(); return done == 300 })
}

// Proves the way of a message that no member can consume: again after its delay, under its own topic and counted, then the dead
// letters; for concurrent and for ordered groups. A handler that panics has not consumed.
func (c *Cluster) deadLetters() {
	const topic = "Bad"
	t, p := c.T, c.Producer()
	c.Topic(topic, 1)
	sent := map[string]*client.SendResult{}
	for _, body := range []string{"bad", "good"} {
		var err error
		sent[body], err = p.Send(t.Context(), &client.Message{Topic: topic, Body: []byte(body)}, client.ToQueue(client.MessageQueue{Topic: topic, BrokerName: "broker-a"}))
		require.NoError(t, err)
	}
	for _, ordered := range []bool{false, true} {
		group := fmt.Sprintf("failing-%v", ordered)
		var times []int
		in := &Inbox{Fail: func(m *client.MessageExt) error {
			if string(m.Body) != "bad" {
				return nil
			}
			if times = append(times, m.ReconsumeTimes); len(times) == 2 {
				panic("at the disco")
			}
			return &client.RetryError{After: 10 * time.Millisecond, Err: errors.New("cannot")}
		}}
		c.Consumer(topic, in.Handle, func(o *client.PushConsumerOptions) { o.Group, o.Ordered, o.MaxReconsumeTimes = group, ordered, 2 })
		c.Awaits(in, []string{"bad", "bad", "bad", "good"}, false)
		require.Equal(t, []int{0, 1, 2}, times)
		for _, m := range in.Messages() {
			require.Equal(t, topic, m.Topic)
		}
		a := c.Client().Admin()
		c.Eventually("dead letter", func() bool { // at any broker
			queues, err := a.Queues(t.Context(), "%DLQ%"+group)
			return err == nil && slices.ContainsFunc(queues, func(q client.MessageQueue) bool {
				m, err := a.MessageAt(t.Context(), q, 0)
				return err == nil && string(m.Body) == "bad" && m.Property("RETRY_TOPIC") == topic && slices.Contains([]string{sent["bad"].ID, sent["bad"].OffsetID}, m.Property("ORIGIN_MESSAGE_ID"))
			})
		})
	}
}

// Proves that broadcasting gives everything to every member, and that tags and SQL choose.
func (c *Cluster) broadcastAndFilters() {
	const topic = "Chosen"
	c.Topic(topic, 2)
	want := Produce(c.T, c.Producer(), topic, 0, 20)
	one, two, tagged, selected := &Inbox{}, &Inbox{}, &Inbox{}, &Inbox{}
	broadcast := func(o *client.PushConsumerOptions) { o.Group, o.Model = "everybody", client.Broadcasting }
	c.Consumer(topic, one.Handle, broadcast)
	c.Consumer(topic, two.Handle, broadcast)
	c.subscribe(c.Client(), topic, client.Tags("t1"), tagged.Handle, func(o *client.PushConsumerOptions) { o.Group = "tagged" })
	c.subscribe(c.Client(), topic, client.SQL("TAGS IN ('t1', 'none') AND KEYS IS NULL"), selected.Handle, func(o *client.PushConsumerOptions) { o.Group = "selected" })
	c.Awaits(one, want, false)
	c.Awaits(two, want, false)
	var odd []string
	for i := 1; i < 20; i += 2 {
		odd = append(odd, want[i])
	}
	c.Awaits(tagged, odd, false)
	c.Awaits(selected, odd, false)
}

// Proves the pull consumer and offsets by time.
func (c *Cluster) pull() {
	const topic = "Pulled"
	t, q := c.T, client.MessageQueue{Topic: topic, BrokerName: "broker-a"}
	c.Topic(topic, 1)
	want := Produce(t, c.Producer(), topic, 0, 100, client.ToQueue(q))
	cl := c.Client()
	pull, err := cl.NewPullConsumer(client.PullConsumerOptions{Group: "pullers", From: client.FromFirst})
	require.NoError(t, err)
	require.NoError(t, pull.Assign(t.Context(), q))
	ctx, cancel := context.WithTimeout(t.Context(), c.Patience)
	defer cancel()
	read := func(n int) (out []string) {
		for len(out) < n {
			msgs, err := pull.Poll(ctx)
			require.NoError(t, err)
			for _, m := range msgs {
				out = append(out, string(m.Body))
			}
		}
		return out
	}
	require.Equal(t, want, read(100))
	require.NoError(t, pull.Seek(q, 90))
	require.Equal(t, want[90:], read(10))
	m, err := cl.Admin().MessageAt(t.Context(), q, 40)
	require.NoError(t, err)
	at, err := cl.OffsetAt(t.Context(), q, m.StoreTime)
	require.NoError(t, err)
	if c.Apache49 { // it finds any of the messages of that millisecond
		found, err := cl.Admin().MessageAt(t.Context(), q, at)
		require.NoError(t, err)
		require.Equal(t, m.StoreTime, found.StoreTime)
	} else {
		require.LessOrEqual(t, at, int64(40))
	}
	require.NoError(t, pull.Seek(q, at))
	require.Equal(t, want[at:], read(100-int(at)))
	require.NoError(t, pull.Commit(t.Context()))
	o, err := pull.Committed(t.Context(), q)
	require.NoError(t, err)
	require.EqualValues(t, 100, o)
	first, err := cl.EarliestStoreTime(t.Context(), q)
	require.NoError(t, err)
	require.WithinDuration(t, m.StoreTime, first, time.Minute)
	begin, err := cl.MinOffset(t.Context(), q)
	require.NoError(t, err)
	require.Zero(t, begin)
}
