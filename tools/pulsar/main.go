// Command client loads Apache Pulsar for rmqbench: see package rmq/internal/bench/driver/exec for what it is told. It is a module
// of its own, so that the Go client of Pulsar and all that comes with it stay out of ours.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
	"github.com/apache/pulsar-client-go/pulsar/log"

	"rmq/internal/bench/driver/exec"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/measure/results"
)

func main() {
	if err := exec.Serve(context.Background(), os.Stdin, os.Stdout, connect); err != nil {
		fmt.Fprintln(os.Stderr, "pulsar client:", err)
		os.Exit(1)
	}
}

func connect(_ context.Context, o exec.Open) (peer.Client, results.Target, error) {
	c := &client{open: o, url: o.Address}
	if !strings.Contains(c.url, "://") {
		c.url = "pulsar://" + c.url
	}
	var err error
	if c.linger, err = time.ParseDuration(o.Linger); err == nil {
		c.conn, err = c.dial()
	}
	return c, results.Target{}, err
}

// client implements [peer.Client].
type client struct {
	open   exec.Open
	url    string
	conn   pulsar.Client
	linger time.Duration
}

func (c *client) dial() (pulsar.Client, error) {
	return pulsar.NewClient(pulsar.ClientOptions{URL: c.url, OperationTimeout: 30 * time.Second, Logger: log.DefaultNopLogger()})
}

func topicName(topic string, queue int32) string {
	return "persistent://public/default/" + topic + "-" + strconv.Itoa(int(queue))
}

// MakeTopics implements [peer.Client]: each queue is a topic, which the server makes when a producer asks for it.
func (c *client) MakeTopics(_ context.Context, topics []string) error {
	for _, t := range topics {
		for q := range int32(c.open.Queues) {
			p, err := c.conn.CreateProducer(pulsar.ProducerOptions{Topic: topicName(t, q)})
			if err != nil {
				return err
			}
			p.Close()
		}
	}
	return nil
}

// RemoveTopics implements [peer.Client]: the server removes unused topics.
func (c *client) RemoveTopics(context.Context, []string) error { return nil }

func (c *client) Producer(context.Context) (peer.Producer, error) {
	conn, err := c.dial()
	return &producer{linger: c.linger, codec: codecs[c.open.Compression], conn: conn, byTopic: map[string]pulsar.Producer{}}, err
}

// codecs have the client's default levels.
var codecs = map[string]pulsar.CompressionType{"lz4": pulsar.LZ4, "zstd": pulsar.ZSTD}

// producer implements [peer.Producer].
type producer struct {
	codec   pulsar.CompressionType
	linger  time.Duration
	conn    pulsar.Client
	byTopic map[string]pulsar.Producer
}

func (p *producer) Send(m *peer.Message) {
	name := topicName(m.Topic, m.Queue)
	to := p.byTopic[name]
	if to == nil {
		var err error
		to, err = p.conn.CreateProducer(pulsar.ProducerOptions{
			Topic: name, DisableBatching: p.linger == 0, BatchingMaxPublishDelay: p.linger, MaxPendingMessages: 1 << 14, CompressionType: p.codec,
		})
		if err != nil {
			m.Done(err)
			return
		}
		p.byTopic[name] = to
	}
	to.SendAsync(context.Background(), &pulsar.ProducerMessage{Payload: m.Body}, func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) { m.Done(err) })
}

func (p *producer) Close() error {
	for _, to := range p.byTopic {
		to.Close()
	}
	p.conn.Close()
	return nil
}

func (c *client) Read(ctx context.Context, topic string, take func(queue int32, offset int64, body []byte)) error {
	for q := range int32(c.open.Queues) {
		r, err := c.conn.CreateReader(pulsar.ReaderOptions{Topic: topicName(topic, q), StartMessageID: pulsar.EarliestMessageID(), ReceiverQueueSize: 4096})
		if err != nil {
			return err
		}
		for offset := int64(0); r.HasNext(); offset++ {
			m, err := r.Next(ctx)
			if err != nil {
				r.Close()
				return err
			}
			take(q, offset, m.Payload())
		}
		r.Close()
	}
	return nil
}

// Follow implements [peer.Following] with a subscription for each group. It acknowledges every message.
func (c *client) Follow(ctx context.Context, _, _, group string, queues map[string][]int32, take func(body []byte)) error {
	var topics []string
	for topic, numbers := range queues {
		for _, q := range numbers {
			topics = append(topics, topicName(topic, q))
		}
	}
	consumer, err := c.conn.Subscribe(pulsar.ConsumerOptions{Topics: topics, SubscriptionName: group, SubscriptionInitialPosition: pulsar.SubscriptionPositionEarliest})
	if err != nil {
		return err
	}
	defer consumer.Close()
	for {
		m, err := consumer.Receive(ctx)
		if err != nil {
			return err
		}
		take(m.Payload())
		if err := consumer.Ack(m); err != nil {
			return err
		}
	}
}

func (c *client) Close() error {
	if c.conn != nil {
		c.conn.Close()
	}
	return nil
}
