package sweep

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/client"
	"rmq/internal/measure/results"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

var liteSweep = scenarioSweep("lite",
	"Measure memory, restart time and CPU for many lite topics",
	"Create a lite topic for each of --messages, then give each a consumer offset and a subscriber. "+
		"Prints the memory per lite topic and the restart time after each step, the broker's CPU per message for "+
		"10,000 active lite topics, and the time to delete all. For their throughput, see rmqbench sweep topics.",
	scenario{"lite", client.ProducerOptions{AutoBatch: true}, liteTopics},
)

const (
	liteParent = "Chats"
	liteGroup  = "Agents"
	liteQuota  = 2000 // lite topics of one consumer
)

func liteName(i int) string { return "session-" + strconv.Itoa(i) }

// sessions is a broker with a parent of lite topics, and consumers of it that speak remoting.
type sessions struct {
	*broker
	wire      *remoting.Client
	consumers int
}

func liteTopics(b *broker, n int) table {
	t := newTable(grouped(n)+" lite topics", "", "live heap, each", "resident, each", "resident", "restart after kill -9")
	active := min(n, 10_000)
	b.makeTopic(liteParent, 1, "+message.type=LITE")
	wire, err := remoting.NewClient(b.ctx, remoting.ClientOptions{DialTimeout: stepTimeout})
	if err != nil {
		b.fail(err)
		return t
	}
	defer func() { _ = wire.Close() }() // every call has returned
	s := &sessions{broker: b, wire: wire, consumers: (n + liteQuota - 1) / liteQuota}

	s.subscribe(active)
	few := s.cpuPerMessage(active)
	b.restart(func() { s.awaitIndex(active) })
	base := b.footprint()
	show := func(what string) {
		took := b.restart(func() { s.awaitIndex(n) })
		f := b.footprint()
		t.add(what, each(f.live-base.live, n), each(f.resident-base.resident, n),
			results.FormatBytes(f.resident), results.FormatDuration(took))
	}

	s.sendTo(n-active, func(i int) int { return active + i })
	s.awaitIndex(n)
	show("alone")

	s.subscribe(n)
	s.consume(n - active)
	many := s.cpuPerMessage(active)
	show("with an offset and a subscriber each")
	s.subscribe(0)
	show("with an offset each")

	began := time.Now()
	b.ok(b.client.Admin().DeleteTopic(b.ctx, "DefaultCluster", liteParent))
	s.awaitIndex(0)
	t.Note = fmt.Sprintf("Memory is the growth since the first %s lite topics, divided by all.\n"+
		"Broker CPU to store, deliver and acknowledge a message of those first ones, with %d consumers: %s alone, %s among all.\n"+
		"Deleting the parent topic took %s.\n",
		grouped(active), s.consumers, results.FormatUS(few), results.FormatUS(many), results.FormatDuration(time.Since(began)))
	return t
}

// sendTo sends n messages, each to the lite topic that of chooses.
func (s *sessions) sendTo(n int, of func(i int) int) {
	body := make([]byte, 100)
	s.send(n, func(i int) *client.Message {
		return &client.Message{Topic: liteParent, LiteTopic: liteName(of(i)), Body: body}
	})
}

// awaitIndex waits until the broker has n lite topics, and its index all messages.
func (s *sessions) awaitIndex(n int) {
	s.await(fmt.Sprintf("an index of %d lite topics", n), func() bool {
		info, err := s.client.Admin().RuntimeInfo(s.ctx, s.node.Addr)
		return err == nil && info["liteTopics"] == strconv.Itoa(n) && info["liteIndexBehind"] == "0"
	})
}

// cpuPerMessage sends to the first lite topics while their consumers wait, and returns the broker's microseconds.
func (s *sessions) cpuPerMessage(active int) float64 {
	n := 10 * active
	s.consume(0)
	return s.cpuUS(func() {
		var sender sync.WaitGroup
		sender.Go(func() { s.sendTo(n, func(i int) int { return i % active }) })
		s.consume(n)
		sender.Wait()
	}) / float64(n)
}

// call returns a successful response, or one that reports the end of a poll.
func (s *sessions) call(code codec.RequestCode, header any, body []byte) (*codec.Command, error) {
	req := codec.NewRequest(code)
	if header != nil {
		codec.EncodeExt(req, header)
	}
	req.Body = body
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	resp, err := s.wire.Call(ctx, s.node.Addr, req)
	if err == nil && resp.Code != int32(protocol.ResponsePollingTimeout) {
		err = resp.Err()
	}
	return resp, err
}

// subscribe gives each consumer its share of the first n lite topics.
func (s *sessions) subscribe(n int) {
	for c := range s.consumers {
		change := codec.LiteSubscription{
			Action:   codec.LiteCompleteAdd,
			ClientID: fmt.Sprint("c", c),
			Group:    liteGroup,
			Topic:    liteParent,
		}
		for i := c; i < n; i += s.consumers {
			change.LiteTopicSet = append(change.LiteTopicSet, liteName(i))
		}
		body := codec.LiteSubscriptionBody{SubscriptionSet: []codec.LiteSubscription{change}}
		_, err := s.call(codec.RequestLiteSubscriptionCtl, nil, codec.EncodeBody(body))
		s.ok(err)
	}
}

// consume lets the consumers pop and acknowledge until they have n messages together, and each has found no more.
func (s *sessions) consume(n int) {
	var got atomic.Int64
	var all sync.WaitGroup
	for c := range s.consumers {
		pop := codec.PopLiteHeader{
			ClientID:      fmt.Sprint("c", c),
			ConsumerGroup: liteGroup,
			Topic:         liteParent,
			MaxMsgNum:     32,
			InvisibleTime: time.Hour.Milliseconds(),
			// Many consumers that poll often would add to the CPU per message.
			PollTime: min(1000, 100*int64(s.consumers)),
		}
		all.Go(func() {
			seen, since := int64(-1), time.Now()
			for {
				resp, err := s.call(codec.RequestPopLiteMessage, pop, nil)
				if !s.ok(err) {
					return
				}
				have := got.Add(s.acknowledge(resp))
				switch {
				case len(resp.Body) == 0 && have >= int64(n):
					return
				case have != seen:
					seen, since = have, time.Now()
				case time.Since(since) > stepTimeout:
					s.fail(errors.New("the consumers of lite topics have stalled"))
				}
			}
		})
	}
	all.Wait()
	s.expect("messages consumed", got.Load(), n)
}

// acknowledge acknowledges each message of a response, and returns their number.
func (s *sessions) acknowledge(resp *codec.Command) (n int64) {
	var m message.Record
	for rest := resp.Body; len(rest) > 0 && s.ok(message.ParseRecord(rest, &m)); rest = rest[m.Size:] {
		_, err := s.call(codec.RequestAckMessage, codec.AckMessageHeader{
			ConsumerGroup: liteGroup,
			Topic:         liteParent,
			Offset:        m.QueueOffset,
			InParent:      true,
			LiteTopic:     string(m.Properties.Get(message.PropLiteTopic)),
			ExtraInfo:     "0 " + resp.GetString("popTime") + " 0 999 0 " + brokerName + " 0 0",
		}, nil)
		s.ok(err)
		n++
	}
	return n
}
