package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	streamamqp "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/logs"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"rmq/internal/base/run"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

// factorQueueType is "stream" for streams. Without it queues are quorum queues.
const factorQueueType = "queue_type"

func streamed(c results.Cell) bool { return c.Extra[factorQueueType] == "stream" }

// Settings implements [peer.Tunable]. Streams confirm from the page cache, so they are no choice for synchronous flush.
func (system) Settings(c results.Cell) []map[string]string {
	if c.Flush == "sync" || c.Extra["target"] != "" || c.Fault() != "" { // the client of streams finds no leader
		return nil
	}
	return []map[string]string{{factorQueueType: "stream"}}
}

// streamPort returns the port for streams of a node that has this one for AMQP.
func streamPort(amqpPort, nodes int) int { return amqpPort + 2*nodes }

// environment returns the connections to the stream ports of the servers whose AMQP ports are at addr.
func environment(addr string) (*stream.Environment, error) {
	nodes := strings.Split(addr, ",")
	first, err := netip.ParseAddrPort(nodes[0])
	if err != nil {
		return nil, err
	}
	silence()
	// The library's socket buffers of 8 KiB would stall on loopback. Without a size the kernel's grow.
	return stream.NewEnvironment(stream.NewEnvironmentOptions().SetReadBuffer(0).SetWriteBuffer(0).
		SetHost(first.Addr().String()).SetPort(streamPort(int(first.Port()), len(nodes))))
}

// silence keeps the library from logging every closed connection as an error. Real errors reach the messages and the audit.
var silence = sync.OnceFunc(func() { logs.SetLogger(silent{}) })

type silent struct{}

func (silent) Info(string, ...any)  {}
func (silent) Error(string, ...any) {}
func (silent) Debug(string, ...any) {}
func (silent) Warn(string, ...any)  {}

// streams implements [peer.Client]: each queue of a topic is a stream.
type streams struct {
	cell      results.Cell
	env       *stream.Environment
	producers int // made so far
}

func connectStreams(addr string, c results.Cell) (*streams, error) {
	env, err := environment(addr)
	return &streams{cell: c, env: env}, err
}

func (s *streams) each(ctx context.Context, topics []string, f func(name string) error) error {
	for _, topic := range topics {
		for q := range int32(s.cell.Queues) {
			if err := errors.Join(f(peer.QueueName(topic, q)), context.Cause(ctx)); err != nil {
				return fmt.Errorf("%s: %w", peer.QueueName(topic, q), err)
			}
		}
	}
	return nil
}

func (s *streams) MakeTopics(ctx context.Context, topics []string) error {
	options := stream.NewStreamOptions()
	if harness.Steady(s.cell) {
		each := peer.RetainEach(s.cell)
		options.SetMaxLengthBytes(stream.ByteCapacity{}.B(each)).SetMaxSegmentSizeBytes(stream.ByteCapacity{}.B(harness.RetainedSegment(each)))
	}
	return s.each(ctx, topics, func(name string) error { return s.env.DeclareStream(name, options) })
}

func (s *streams) RemoveTopics(ctx context.Context, topics []string) error {
	return s.each(ctx, topics, s.env.DeleteStream)
}

// Producer implements [peer.Client]. A publisher has a connection to one stream, so each producer keeps to one queue.
func (s *streams) Producer(context.Context) (peer.Producer, error) {
	s.producers++
	return &streamProducer{
		env: s.env, queue: int32((s.producers - 1) % s.cell.Queues),
		byTopic: map[string]*stream.Producer{}, group: run.New(context.Background(), "rabbitmq/confirms"),
	}, nil
}

// streamProducer implements [peer.Producer]. The library batches the messages that wait.
type streamProducer struct {
	env     *stream.Environment
	queue   int32
	byTopic map[string]*stream.Producer
	group   *run.Group
}

// published leads from a confirm back to its message.
type published struct {
	*streamamqp.AMQP10
	of *peer.Message
}

func (p *streamProducer) Send(m *peer.Message) {
	to, err := p.publisher(m.Topic)
	if err == nil {
		err = to.Send(published{streamamqp.NewMessage(m.Body), m})
	}
	if err != nil {
		m.Done(err)
	}
}

// mostBatched is the most messages of a frame that the library allows.
const mostBatched = 10_000

func (p *streamProducer) publisher(topic string) (*stream.Producer, error) {
	if to := p.byTopic[topic]; to != nil {
		return to, nil
	}
	to, err := p.env.NewProducer(peer.QueueName(topic, p.queue), stream.NewProducerOptions().SetBatchSize(mostBatched).SetConfirmationTimeOut(time.Minute))
	if err != nil {
		return nil, err
	}
	p.byTopic[topic] = to
	confirms := to.NotifyPublishConfirmation()
	p.group.Go(topic, func(context.Context) error {
		for some := range confirms {
			for _, c := range some {
				var err error
				if !c.IsConfirmed() {
					err = fmt.Errorf("not confirmed: %w", c.GetError())
				}
				c.GetMessage().(published).of.Done(err)
			}
		}
		return nil
	})
	return to, nil
}

func (p *streamProducer) Close() error {
	for _, to := range p.byTopic {
		_ = to.Close() // it has closed itself if its server has gone
	}
	return p.group.Wait()
}

// follow passes the messages of a stream to take until ctx ends, and none after it has returned.
func follow(ctx context.Context, env *stream.Environment, name string, take func(offset int64, body []byte)) error {
	var mu sync.Mutex
	handle := func(c stream.ConsumerContext, m *streamamqp.Message) {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() == nil {
			take(c.Consumer.GetOffset(), m.GetData())
		}
	}
	consumer, err := env.NewConsumer(name, handle, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()))
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	<-ctx.Done()
	mu.Lock()
	mu.Unlock() //nolint:staticcheck // it waits for the call of take that is under way
	return consumer.Close()
}

// Follow implements [peer.Following] for the consumers of this client.
func (s *streams) Follow(ctx context.Context, _, addr, _ string, queues map[string][]int32, take func(body []byte)) error {
	env, err := environment(addr)
	if err != nil {
		return err
	}
	err = peer.FollowQueues(ctx, queues, take, func(ctx context.Context, name string, take func(body []byte)) error {
		return follow(ctx, env, name, func(_ int64, body []byte) { take(body) })
	})
	return errors.Join(err, env.Close())
}

func (s *streams) Read(ctx context.Context, topic string, take func(queue int32, offset int64, body []byte)) error {
	return peer.ReadQueues(ctx, topic, s.cell.Queues, take, s.readStream)
}

// lastChunk is the time without a message after which the last chunk of a stream counts as read.
const lastChunk = 200 * time.Millisecond

// readStream reads a stream to its end. The server tells where its last chunk begins, but not how long that is.
func (s *streams) readStream(ctx context.Context, name string, take func(offset int64, body []byte)) error {
	stats, err := s.env.StreamStats(name)
	if err != nil {
		return err
	}
	last, err := stats.CommittedChunkId()
	if err != nil {
		return nil // the stream is empty
	}
	reading, done := context.WithCancel(ctx)
	defer done()
	quiet := time.AfterFunc(noMore, done) // the auditor reports what is missing then
	if last == 0 {
		quiet.Reset(time.Second) // an empty stream has this figure too
	}
	defer quiet.Stop()
	err = follow(reading, s.env, name, func(offset int64, body []byte) {
		take(offset, body)
		if offset >= last {
			quiet.Reset(lastChunk)
		} else if offset%1024 == 0 {
			quiet.Reset(noMore)
		}
	})
	return errors.Join(err, context.Cause(ctx))
}

func (s *streams) Close() error { return s.env.Close() }
