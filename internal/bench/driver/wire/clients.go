package wire

import (
	"context"
	"fmt"
	"strings"
	"time"

	product "rmq/client"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/measure/factor"
	"rmq/message"
	"rmq/remoting/protocol"
)

// clients sends the messages of one worker as applications do: through package client, with a client of its own for
// each connection. It implements [harness.Sender].
type clients struct {
	s         *session
	producers []*product.Producer
	// By slot. They are apart, because a deep window does not fit into the processor's cache.
	sizes    []int32 // approximate bytes in the log
	done     []product.ReceiptCallback
	replayed []replayed // nil without a trace
	// contents are what is sent. AutoBatch copies a message in SendAsync, so its callers use the same few again: those of one
	// vector. Otherwise there is one for each slot.
	contents []product.Message
	encoded  int   // messages since the last Send
	batches  bool  // the producers have AutoBatch
	plain    bool  // the load has no tags, keys or lite topics
	route    int64 // the newest route on which the session has found a leader
	next     int   // number of the worker's next message
}

// replayed is the queue that a trace names for a message.
type replayed struct {
	queue   int
	options []product.SendOption
}

const (
	// A broker of ours answers within 2.8 s, even if the outcome is still open. After longer, no answer will come.
	clientTimeout = 10 * time.Second
	closeTimeout  = 10 * time.Second
)

// compressions has the levels of [harness.FactorCompression].
var compressions = map[string]protocol.Compression{"lz4": protocol.CompressionLZ4, "zstd": protocol.CompressionZstd}

// batches reports whether the clients batch the messages that wait for an answer.
func (s *session) batches() bool {
	return s.driver.Clients && s.cell.Cell.AutoBatch()
}

// newClients connects as many clients as the worker has connections.
func (s *session) newClients(ctx context.Context, ops []*harness.Op, how shape) (*clients, error) {
	n := &clients{
		s:       s,
		sizes:   make([]int32, len(ops)),
		batches: how.autoBatch,
		route:   s.lead.route.Load(),
	}
	compression := compressions[s.cell.Cell.Extra[harness.FactorCompression]]
	for range how.lanes {
		c, err := s.newClient()
		if err != nil {
			return nil, err
		}
		s.clients = append(s.clients, c)
		if len(s.clients) == 1 {
			if err := s.routed(ctx, c); err != nil {
				return nil, err
			}
		}

		p, err := c.NewProducer(product.ProducerOptions{
			Group:         string(producerGroup),
			AutoBatch:     n.batches,
			MaxInFlight:   len(ops),
			Timeout:       clientTimeout,
			CompressBytes: -1,

			Compression:     compression,
			CompressBatches: compression != 0,
			// A retried message may be stored twice, and the read-back would report that.
			Retries: -1,
		})
		if err != nil {
			return nil, err
		}
		n.producers = append(n.producers, p)
	}

	complete := harness.Completer(ops, n.count)
	for _, op := range ops {
		n.done = append(n.done, func(_ product.Receipt, err error) {
			if err != nil && s.follows() {
				s.lead.lose(s.lead.route.Load())
			}
			complete(op, err)
		})
		if s.cell.Cell.Extra[factor.Replay] != "" {
			byTrace := product.BySelector(func(all []product.MessageQueue, _ *product.Message) (product.MessageQueue, error) {
				// The queues are sorted by master, and the masters take turns.
				return all[(int(op.Seq())*s.cell.Cell.Queues+n.replayed[op.Slot].queue)%len(all)], nil
			})
			n.replayed = append(n.replayed, replayed{options: []product.SendOption{byTrace}})
		}
	}
	return n, nil
}

// newClient returns a client with connections of its own.
func (s *session) newClient() (*product.Client, error) {
	return product.New(product.Options{
		NameServers: s.nameServers(),
		TLS:         s.driver.TLS,
		Credentials: s.driver.Credentials,
		Serialize:   s.serialize,
	})
}

// nameServers returns the cluster's name servers in the format of package client.
func (s *session) nameServers() string {
	if s.cluster.own != nil {
		return s.cluster.own.NameServer
	}
	return strings.ReplaceAll(s.target, "+", ";")
}

// routed waits until the name server has all queues. Before that, a client would borrow the queues of another topic.
func (s *session) routed(ctx context.Context, c *product.Client) error {
	want := s.cell.Cell.Queues * len(s.cluster.brokers)
	for _, topic := range s.cell.Topics {
		for {
			queues, err := c.Admin().Queues(ctx, topic)
			if err == nil && len(queues) >= want {
				break
			}
			if perr := cluster.Pause(ctx, 10*time.Millisecond); perr != nil {
				return fmt.Errorf("the name server knows %d of %d queues of %s: %w",
					len(queues), want, topic, perr)
			}
		}
	}
	return nil
}

// Encode implements [harness.Sender]. The client chooses the queue, except in a replay.
func (n *clients) Encode(op *harness.Op, m *message.Message) (int, error) {
	c := n.content(op, n.encoded)
	n.encoded++
	c.Topic = m.Topic
	c.Flag = m.Flag
	c.Body = append(c.Body[:0], m.Body...)
	if !n.plain {
		_, keys, tags := m.Properties.Scan()
		c.Tags = string(tags)
		c.Keys = strings.Fields(string(keys))
		c.LiteTopic = string(m.Properties.Get(message.PropLiteTopic))
		n.plain = len(keys)+len(tags) == 0 && c.LiteTopic == "" // all messages of a load have the same properties
	}
	size := recordBytes(m)
	n.sizes[op.Slot] = int32(size)
	if n.replayed != nil {
		n.replayed[op.Slot].queue = int(m.QueueID)
	}
	return int(size), nil
}

// content returns the message of op, which has this place in its vector.
func (n *clients) content(op *harness.Op, place int) *product.Message {
	if !n.batches {
		place = op.Slot
	}
	if more := place + 1 - len(n.contents); more > 0 { // the garbage collector would scan those that are never used
		n.contents = append(n.contents, make([]product.Message, more)...)
	}
	return &n.contents[place]
}

// Send implements [harness.Sender].
func (n *clients) Send(ops []*harness.Op) {
	if n.s.lead.lost(n.route) {
		// The clients find the next leader by themselves. The session looks for it because it reads counters there.
		if _, route, err := n.s.leader(n.s.ctx); err == nil {
			n.route = route
		}
	}

	n.encoded = 0
	for i, op := range ops {
		lane := n.next
		if n.s.cell.BySlot {
			lane = op.Lane
		}
		n.next++
		var options []product.SendOption
		if n.replayed != nil {
			options = n.replayed[op.Slot].options
		}
		producer := n.producers[uint32(lane)%uint32(len(n.producers))]
		done := n.done[op.Slot]
		if err := producer.Submit(n.s.ctx, n.content(op, i), done, options...); err != nil {
			done(product.Receipt{}, err)
		}
	}
}

// count adds completed messages to the counters of the session.
func (n *clients) count(done []*harness.Op) {
	var acked, bytes, all int64
	for _, op := range done {
		size := int64(n.sizes[op.Slot])
		if all += size; op.Err == nil {
			acked++
			bytes += size
		}
	}
	n.s.acked.Add(acked)
	n.s.bytes.Add(bytes)
	n.s.guard.Done(all)
}

// closeClients ends all clients at once. A second call does nothing.
func (s *session) closeClients() error {
	for _, n := range s.encoders {
		n.close()
	}
	s.encoders = nil
	all := s.clients
	s.clients = nil
	return closeClients(all)
}

func closeClients(all []*product.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return repeat.Each(ctx, "wire/clients", len(all), len(all), func(ctx context.Context, i int) error {
		return all[i].Close(ctx)
	})
}
