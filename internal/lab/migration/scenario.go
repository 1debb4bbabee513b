package migration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// patience is how long a test waits for something. Apache's brokers are slow on a busy machine.
const patience = 3 * time.Minute

// Keys make the files of a store small, and the log roll after the first messages.
var Keys = map[string]string{
	"mappedFileSizeCommitLog":    "65536",
	"mappedFileSizeConsumeQueue": "400",
	"maxHashSlotNum":             "50",
	"maxIndexNum":                "1000",
	"maxMessageSize":             "32768",
	"recallMessageEnable":        "true",
	"transactionTimeOut":         "3600000",
}

// Expected is the part of the scenario that differs between runs.
type Expected struct {
	Five       bool     // the broker has timed messages and pop, as RocketMQ 5 has
	Unfinished []string // the messages of the topic Jobs that are not acknowledged
	Orders     []Stored
}

// Stored is a message as its consumers get it.
type Stored struct {
	Key      string
	Offset   int64
	Pos      int64
	StoredAt int64 // ms
}

// session is a client of the master of broker-a.
type session struct {
	t    *testing.T
	c    *client.Client
	addr string
}

// connect waits until the broker at addr is registered as the master.
func connect(t *testing.T, namesrv, addr string) *session {
	t.Helper()
	c, err := client.New(client.Options{NameServers: namesrv, Timeout: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close(context.Background())) })
	labtest.Eventually(t, patience, addr+" is the master", func() bool {
		masters, _ := c.Admin().Masters(t.Context(), "DefaultCluster")
		return slices.Contains(masters, addr)
	})
	return &session{t: t, c: c, addr: addr}
}

func queueOf(topic string) client.MessageQueue {
	return client.MessageQueue{Topic: topic, BrokerName: "broker-a"}
}

// create makes topics with one queue.
func (s *session) create(topics ...string) {
	for _, topic := range topics {
		labtest.Eventually(s.t, patience, "the topic "+topic, func() bool {
			err := s.c.Admin().CreateTopic(s.t.Context(), s.addr, protocol.NewTopicConfig(topic, 1), "")
			if err == nil {
				_, err = s.c.Admin().Route(s.t.Context(), topic)
			}
			return err == nil
		})
	}
}

// producer returns a producer that answers checks of transactions with an outcome.
func (s *session) producer(answer client.Outcome) *client.Producer {
	check := func(context.Context, *client.MessageExt) client.Outcome { return answer }
	p, err := s.c.NewProducer(client.ProducerOptions{
		Group:            "Writers",
		Timeout:          time.Minute,
		CheckTransaction: client.CheckFunc(check),
	})
	require.NoError(s.t, err)
	return p
}

func (s *session) send(p *client.Producer, m *client.Message) *client.SendResult {
	s.t.Helper()
	r, err := p.Send(s.t.Context(), m, client.ToQueue(queueOf(m.Topic)))
	require.NoError(s.t, err)
	return r
}

func (s *session) sendAll(p *client.Producer, topic string, bodies ...string) {
	s.t.Helper()
	for _, body := range bodies {
		s.send(p, &client.Message{Topic: topic, Tags: "T", Body: []byte(body)})
	}
}

// messages returns all that a topic has.
func (s *session) messages(topic string) (all []*client.MessageExt) {
	s.t.Helper()
	for offset := int64(0); ; {
		r, err := s.c.Pull(s.t.Context(), queueOf(topic), offset, 32, client.Expression{}, 0)
		require.NoError(s.t, err)
		all = append(all, r.Messages...)
		if r.Next <= offset {
			return all
		}
		offset = r.Next
	}
}

// await returns the bodies of a topic as soon as it has n messages.
func (s *session) await(topic string, n int) (bodies []string) {
	s.t.Helper()
	labtest.Eventually(s.t, patience, fmt.Sprint(n, " messages in ", topic), func() bool {
		bodies = nil
		for _, m := range s.messages(topic) {
			bodies = append(bodies, string(m.Body))
		}
		return len(bodies) >= n
	})
	return bodies
}

func (s *session) call(code codec.RequestCode, header any) *codec.Command {
	s.t.Helper()
	resp, err := codec.Invoke(s.t.Context(), s.c.Admin(), s.addr, code, header, nil)
	require.NoError(s.t, err)
	return resp
}

// popped is a message that a consumer of the group Workers has.
type popped struct {
	*client.MessageExt
	from    string // the topic, or Apache's retry topic
	receipt string
}

// popNow pops up to n messages. The topic Steps is read in order.
func (s *session) popNow(topic string, n int, invisible time.Duration) (all []popped) {
	s.t.Helper()
	resp := s.call(codec.RequestPopMessage, &codec.PopMessageHeader{
		ConsumerGroup: "Workers", Topic: topic, QueueID: -1, MaxMsgNums: int32(n), InvisibleTime: invisible.Milliseconds(),
		BornTime: time.Now().UnixMilli(), Order: topic == "Steps", ExpressionType: "TAG", Expression: "*",
	})
	var h codec.PopMessageResponse
	if resp.Err() != nil || codec.DecodeExt(resp, &h) != nil {
		return nil
	}
	msgs, err := client.DecodeMessages(resp.Body, "broker-a")
	require.NoError(s.t, err)
	for _, m := range msgs {
		p := popped{MessageExt: m, from: "%RETRY%Workers_" + topic, receipt: m.Property("POP_CK")}
		if p.receipt == "" {
			p.from = m.Topic
			p.receipt = fmt.Sprintf("%d %d %d %d 0 broker-a 0 %d", msgs[0].QueueOffset, h.PopTime, h.InvisibleTime, h.ReviveQid, m.QueueOffset)
		}
		all = append(all, p)
	}
	return all
}

// pop pops until it has n messages.
func (s *session) pop(topic string, n int, invisible time.Duration) (all []popped) {
	s.t.Helper()
	labtest.Eventually(s.t, patience, fmt.Sprint(n, " messages of ", topic), func() bool {
		all = append(all, s.popNow(topic, n-len(all), invisible)...)
		return len(all) == n
	})
	return all
}

func (s *session) ack(m popped) {
	s.t.Helper()
	h := &codec.AckMessageHeader{ConsumerGroup: "Workers", Topic: m.from, ExtraInfo: m.receipt, Offset: m.QueueOffset}
	require.NoError(s.t, s.call(codec.RequestAckMessage, h).Err())
}

// Write plays the scenario at the master of broker-a, which has [Keys]. Nothing that it leaves is due within an hour.
func Write(t *testing.T, namesrv, addr string, five bool) *Expected {
	t.Helper()
	s := connect(t, namesrv, addr)
	e := &Expected{Five: five}
	s.create("Early", "Orders", "Gone", "Again", "Delayed", "Timed", "Payments", "Jobs", "Steps")
	for _, name := range []string{"Readers", "Workers"} {
		group := protocol.NewSubscriptionGroupConfig(name)
		group.RetryMaxTimes = 7
		require.NoError(t, s.c.Admin().CreateGroup(t.Context(), addr, group))
	}
	p := s.producer(client.Unknown)

	// The first segment has all of Early and a part of Orders, and nothing else.
	s.sendAll(p, "Early", "a", "b", "c")
	order := func(i int) *client.Message {
		key := fmt.Sprint("order-", i)
		return &client.Message{Topic: "Orders", Tags: "T", Keys: []string{key}, Body: []byte(key + strings.Repeat(".", 2000))}
	}
	for i := range 40 {
		s.send(p, order(i))
	}
	_, err := p.SendBatch(t.Context(), []*client.Message{order(40), order(41), order(42)})
	require.NoError(t, err)
	s.await("Orders", 43)
	for _, m := range s.messages("Orders") {
		e.Orders = append(e.Orders, storedOf(m))
	}
	require.NoError(t, s.c.CommitOffset(t.Context(), "Readers", queueOf("Orders"), 38))

	for _, topic := range []string{"Gone", "Again"} {
		s.sendAll(p, topic, "deleted", "deleted", "deleted")
		s.await(topic, 3)
		require.NoError(t, s.c.Admin().DeleteTopicAt(t.Context(), addr, topic))
	}
	s.create("Again")
	s.sendAll(p, "Again", "new")

	s.send(p, &client.Message{Topic: "Delayed", Body: []byte("delivered"), DelayLevel: 1})
	s.send(p, &client.Message{Topic: "Delayed", Body: []byte("pending"), DelayLevel: 18})
	outcomes := map[string]client.Outcome{"committed": client.Commit, "rolled back": client.Rollback, "open": client.Unknown}
	for body, outcome := range outcomes {
		m := &client.Message{Topic: "Payments", Body: []byte(body)}
		_, err := p.SendTransaction(t.Context(), m, func(context.Context, *client.SendResult) client.Outcome { return outcome })
		require.NoError(t, err)
	}

	if five {
		s.writeTimed(p)
		e.Unfinished = s.writePops(p)
		s.await("Timed", 1)
	}
	s.await("Delayed", 1)
	s.await("Payments", 1)
	require.NoError(t, p.Close(t.Context()))
	return e
}

func storedOf(m *client.MessageExt) Stored {
	return Stored{Key: m.Keys()[0], Offset: m.QueueOffset, Pos: m.CommitLogOffset, StoredAt: m.StoreTime.UnixMilli()}
}

func (s *session) writeTimed(p *client.Producer) {
	timed := func(body string, wait time.Duration) *client.SendResult {
		return s.send(p, &client.Message{Topic: "Timed", Body: []byte(body), DeliverAt: time.Now().Add(wait)})
	}
	timed("delivered", time.Second)
	recalled := timed("recalled", time.Hour)
	timed("pending", 2*time.Hour)
	require.NoError(s.t, p.Recall(s.t.Context(), "Timed", recalled.RecallHandle))
}

// writePops leaves a message in each state that a pop knows, and returns those that are not acknowledged.
func (s *session) writePops(p *client.Producer) []string {
	s.sendAll(p, "Jobs", "acknowledged", "in flight", "given back")
	first := s.pop("Jobs", 3, time.Hour)
	s.ack(first[0])
	require.NoError(s.t, s.call(codec.RequestChangeMessageInvisibleTime, &codec.ChangeInvisibleTimeHeader{
		ConsumerGroup: "Workers", Topic: "Jobs", ExtraInfo: first[2].receipt, Offset: first[2].QueueOffset,
		InvisibleTime: (2 * time.Hour).Milliseconds(),
	}).Err())

	// Of three retries one is acknowledged, one is in flight, and one waits.
	retries := []string{"retry 1", "retry 2", "retry 3"}
	s.sendAll(p, "Jobs", retries...)
	s.await("Jobs", 6)
	s.pop("Jobs", 3, time.Second)
	again := s.pop("Jobs", 2, time.Hour)
	s.ack(again[0])
	retries = slices.DeleteFunc(retries, func(body string) bool { return body == string(again[0].Body) })
	s.sendAll(p, "Jobs", "new")

	s.sendAll(p, "Steps", "1", "2", "3", "4")
	s.await("Steps", 4)
	s.ack(s.pop("Steps", 2, time.Hour)[0])
	return append(retries, "in flight", "given back", "new")
}
