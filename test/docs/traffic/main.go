// Command traffic stands for a user's applications while a test runs the procedures of the manual.
//
//	traffic [-outage]
//
// It sends every kind of message to the topic Orders, and consumes them with a consumer group that pulls and one that
// pops. Its client has the default settings, and finds name servers by NAMESRV_ADDR. After SIGTERM it stops sending, waits
// for the rest, and exits with 1 if the audit finds a fault.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/lab/ledger"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

const (
	topic      = "Orders"
	pullGroup  = "pulling"
	popGroup   = "popping"
	sendPeriod = 200 * time.Millisecond // of each kind
	delay      = 5 * time.Second        // of all that waits
	drainTime  = 150 * time.Second      // covers two checks of a transaction
)

// The kinds of messages. A body has the kind and a number.
const (
	plain      = "plain"
	keyed      = "keyed"
	retried    = "retried" // its first delivery fails, or is not acknowledged
	delayed    = "delayed"
	timed      = "timed"
	committed  = "committed"
	checked    = "checked" // it is committed only when the broker checks it
	rolledBack = "rolled-back"
)

var kinds = []string{plain, keyed, retried, delayed, timed, committed, checked, rolledBack}

func main() {
	outage := flag.Bool("outage", false, "the manual says that sends fail during the procedure")
	flag.Parse()
	if err := runTraffic(context.Background(), newAudit(*outage)); err != nil {
		fmt.Fprintln(os.Stderr, "traffic:", err)
		os.Exit(1)
	}
}

func runTraffic(ctx context.Context, a *audit) error {
	c, err := client.New(client.Options{})
	if err != nil {
		return err
	}
	check := func(_ context.Context, m *client.MessageExt) client.Outcome {
		if kindOf(string(m.Body)) == rolledBack {
			return client.Rollback
		}
		return client.Commit
	}
	p, err := c.NewProducer(client.ProducerOptions{Group: "sending", CheckTransaction: client.CheckFunc(check)})
	if err != nil {
		return err
	}
	if err := startPulling(ctx, c, a); err != nil {
		return err
	}
	popping := run.New(ctx, "pop")
	popping.Go("all", func(ctx context.Context) error { return popAll(ctx, c.Admin(), a) })

	untilSignal, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	senders := run.New(ctx, "send")
	for _, kind := range kinds {
		senders.Go(kind, func(ctx context.Context) error {
			for run.Sleep(untilSignal, sendPeriod, nil) {
				id := a.begin(kind)
				a.sent(id, send(ctx, p, id))
			}
			return nil
		})
	}
	_ = senders.Wait() // the audit has the errors

	for end := time.Now().Add(drainTime); len(a.violations().Of(ledger.Skipped)) > 0 && time.Now().Before(end); {
		time.Sleep(sendPeriod)
	}
	popping.Cancel()
	_ = popping.Wait() // it returns no error
	return a.verdict()
}

func send(ctx context.Context, p *client.Producer, id string) (err error) {
	m := &client.Message{Topic: topic, Body: []byte(id)}
	outcomes := map[string]client.Outcome{committed: client.Commit, checked: client.Unknown, rolledBack: client.Rollback}
	var options []client.SendOption
	switch kind := kindOf(id); kind {
	case keyed:
		m.ShardingKey = id
		options = append(options, client.ByShardingKey())
	case delayed:
		m.DelayLevel = client.DelayLevel(delay)
	case timed:
		m.DeliverAt = time.Now().Add(delay)
	case committed, checked, rolledBack:
		_, err = p.SendTransaction(ctx, m, func(context.Context, *client.SendResult) client.Outcome { return outcomes[kind] })
		if hasOneCopy(err) {
			return errOneCopy
		}
		return err
	}
	if _, err = p.Send(ctx, m, options...); hasOneCopy(err) {
		return nil // it is stored, and must arrive
	}
	return err
}

// hasOneCopy reports whether err is the response of a synchronous master whose slave is away.
func hasOneCopy(err error) bool {
	code, _ := client.CodeOf(err)
	return code == protocol.ResponseSlaveNotAvailable || code == protocol.ResponseFlushSlaveTimeout
}

func startPulling(ctx context.Context, c *client.Client, a *audit) error {
	consumer, err := c.NewPushConsumer(client.PushConsumerOptions{
		Group: pullGroup,
		From:  client.FromFirst,
		Handler: func(_ context.Context, msgs []*client.MessageExt) error {
			acked := a.receive(pullGroup, string(msgs[0].Body))
			if acked == nil {
				return &client.RetryError{DelayLevel: client.DelayLevel(delay)}
			}
			acked()
			return nil
		},
	})
	if err != nil {
		return err
	}
	if err := consumer.Subscribe(topic, client.Tags("*")); err != nil {
		return err
	}
	return consumer.Start(ctx)
}

// popAll pops at all masters of the topic until ctx ends.
func popAll(ctx context.Context, admin *client.Admin, a *audit) error {
	for run.Sleep(ctx, sendPeriod, nil) {
		route, err := admin.Route(ctx, topic)
		if err != nil {
			continue
		}
		for _, b := range route.BrokerDatas {
			if addr := b.BrokerAddrs[protocol.MasterID]; addr != "" {
				pop(ctx, admin, a, b.BrokerName, addr)
			}
		}
	}
	return nil
}

// pop pops once. It ignores errors, after which the messages must come again.
func pop(ctx context.Context, admin *client.Admin, a *audit, broker, addr string) {
	resp, err := codec.Invoke(ctx, admin, addr, codec.RequestPopMessage, &codec.PopMessageHeader{
		ConsumerGroup: popGroup,
		Topic:         topic,
		QueueID:       -1,
		MaxMsgNums:    32,
		InvisibleTime: delay.Milliseconds(),
		InitMode:      0, // from the first message
	}, nil)
	var h codec.PopMessageResponse
	if err != nil || resp.Err() != nil || codec.DecodeExt(resp, &h) != nil {
		return
	}
	msgs, _ := client.DecodeMessages(resp.Body, broker)
	acks := run.New(ctx, "ack")
	for _, m := range msgs {
		acked := a.receive(popGroup, string(m.Body))
		if acked == nil {
			continue
		}
		acks.Go("one", func(ctx context.Context) error {
			resp, err := codec.Invoke(ctx, admin, addr, codec.RequestAckMessage, &codec.AckMessageHeader{
				ConsumerGroup: popGroup,
				Topic:         topic,
				QueueID:       m.Queue.QueueID,
				Offset:        m.QueueOffset,
				ExtraInfo: fmt.Sprintf("%d %d %d %d 0 %s %d %[1]d",
					m.QueueOffset, h.PopTime, h.InvisibleTime, h.ReviveQid, broker, m.Queue.QueueID),
			}, nil)
			if err == nil && resp.Err() == nil {
				acked()
			}
			return nil
		})
	}
	_ = acks.Wait() // they return no error
}
