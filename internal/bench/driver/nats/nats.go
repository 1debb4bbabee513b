// Package nats starts NATS with JetStream and loads it through nats.go.
package nats

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"rmq/internal/base/freeport"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/pending"
	"rmq/internal/measure/results"
)

const program = "nats-server"

// System is the one that this package loads.
var System peer.System = system{}

type system struct{}

func (system) Name() string { return "nats" }

func (system) JIT() bool { return false }

// Subdivided implements [peer.Subdivided]: a lite topic is a subject, and all share one stream.
func (system) Subdivided() {}

func (system) Missing(home string) string {
	return peer.MissingFile(home, program)
}

func (s system) Setting(c results.Cell) (peer.Setting, error) {
	nodes, err := peer.Nodes(s.Name(), c)
	return peer.Setting{Flush: c.Flush, Nodes: nodes, Retain: peer.Retain(c), Network: peer.Delay(c)}, err
}

// interval returns JetStream's sync_interval for a flush mode.
func interval(flush string) string {
	if flush == "sync" {
		return "always"
	}
	return "2m"
}

func (system) Describe(home string, c results.Cell) results.Target {
	t := results.Target{
		Name:    "NATS JetStream",
		Version: peer.ProgramVersion(filepath.Join(home, program)),
		Config: map[string]string{
			"sync_interval": interval(c.Flush),
			"storage":       "file",
			"replicas":      "1",
			"streams":       strconv.Itoa(c.Topics * c.Queues),
		},
	}
	if harness.Lite(c) {
		t.Config["streams"] = "1"
	}
	if c.Mode().Replicated() {
		t.Config["replicas"] = "3"
	}
	if c.Consumers > 0 {
		t.Config["consumer.ack_policy"] = "none"
		t.Config["consumer.num_replicas"] = "1"
		t.Config["consumer.mem_storage"] = "true"
	}
	if batched(c) {
		t.Config["allow_batched"] = "true"
	}
	return t
}

func (system) Start(ctx context.Context, s *peer.Server) error {
	port, err := freeport.Take(ctx, 2*s.Nodes)
	if err != nil {
		return err
	}

	// Node i has port 2i for clients and 2i+1 for the other nodes.
	at := func(i int) string {
		return "127.0.0.1:" + strconv.Itoa(port+i)
	}
	route := func(i int) string {
		return s.PeerHost(i) + ":" + strconv.Itoa(port+2*i+1)
	}
	var routes, clients []string
	for i := range s.Nodes {
		routes = append(routes, "nats://"+route(i))
		clients = append(clients, "nats://"+at(2*i))
	}

	for i := range s.Nodes {
		name := "n" + strconv.Itoa(i)
		lines := []string{
			"server_name: " + name,
			"listen: " + at(2*i),
			fmt.Sprintf("jetstream { store_dir: %q, max_file_store: 1T, max_memory_store: 1G, sync_interval: %q }",
				filepath.Join(s.Dir, name), interval(s.Flush)),
		}
		if s.Nodes > 1 {
			group := fmt.Sprintf("cluster { name: bench, listen: %q, advertise: %q, routes: [ %s ] }",
				at(2*i+1), route(i), strings.Join(routes, ", "))
			lines = append(lines, group)
		}
		conf, err := s.Write(name+".conf", lines...)
		if err != nil {
			return err
		}

		path := filepath.Join(s.Home, program)
		cmd := exec.CommandContext(context.WithoutCancel(ctx), path, "-c", conf)
		if _, err := s.Launch(name, cmd); err != nil {
			return err
		}
	}
	s.Addr = strings.Join(clients, ",")
	return s.AllPrinted(ctx, "Server is ready")
}

func (system) Connect(_ context.Context, _, addr string, c results.Cell) (peer.Client, error) {
	conn, err := nats.Connect(addr, nats.MaxReconnects(-1))
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	return &client{
		addr: addr,
		cell: c,
		conn: conn,
		js:   js,
	}, err
}

// client implements [peer.Client] and [peer.Leading].
type client struct {
	addr string
	cell results.Cell
	conn *nats.Conn
	js   jetstream.JetStream

	producers int // made so far
}

// stream returns the name of the stream for a queue. A stream writes and syncs its messages one after the other, so
// users who want more throughput divide a subject over streams, as other systems divide a topic into partitions.
func stream(topic string, queue int32) string {
	return streamOf(peer.QueueName(topic, queue))
}

// streamOf is stream for a [peer.QueueName]. The name of a stream has no dot.
func streamOf(queue string) string {
	return strings.ReplaceAll(queue, ".", "_")
}

// MakeTopics implements [peer.Client]: each queue of a topic is a stream with one subject.
func (c *client) MakeTopics(ctx context.Context, topics []string) error {
	copies := 1
	if c.cell.Mode().Replicated() {
		copies = 3
	}

	var made []jetstream.Stream
	for _, t := range topics {
		for q := range int32(c.cell.Queues) {
			conf := jetstream.StreamConfig{
				Name:     stream(t, q),
				Subjects: []string{peer.QueueName(t, q)},
				Storage:  jetstream.FileStorage,
				Replicas: copies,

				AllowBatchPublish: batched(c.cell),
			}
			if harness.Steady(c.cell) {
				conf.MaxBytes = peer.RetainEach(c.cell)
			}
			if harness.Lite(c.cell) {
				conf.Subjects[0] += ".*"
			}
			s, err := c.js.CreateOrUpdateStream(ctx, conf)
			if err != nil {
				return fmt.Errorf("%s: %w", conf.Name, err)
			}
			made = append(made, s)
		}
	}
	return c.lead(ctx, made)
}

// leadTimeout bounds the wait for streams to change their leader. Those that have not are measured all the same.
const leadTimeout = 10 * time.Second

// lead moves the leadership of all streams to the node that producers will connect to. Any other node would have to
// forward each message.
func (c *client) lead(ctx context.Context, streams []jetstream.Stream) error {
	node := c.conn.ConnectedServerName()
	elsewhere := func(s jetstream.Stream) bool {
		at := s.CachedInfo().Cluster
		return at != nil && at.Leader != "" && at.Leader != node
	}

	for _, s := range streams {
		if !elsewhere(s) {
			continue
		}
		request := fmt.Sprintf(`{"placement":{"preferred":%q}}`, node)
		subject := "$JS.API.STREAM.LEADER.STEPDOWN." + s.CachedInfo().Config.Name
		if _, err := c.conn.RequestWithContext(ctx, subject, []byte(request)); err != nil {
			return err
		}
	}

	end := time.Now().Add(leadTimeout)
	for slices.ContainsFunc(streams, elsewhere) && time.Now().Before(end) {
		if err := cluster.Pause(ctx, 50*time.Millisecond); err != nil {
			return err
		}
		// Info refreshes the cached state that elsewhere reads.
		for _, s := range streams {
			if _, err := s.Info(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *client) Leader(ctx context.Context, topic string) (string, error) {
	first, err := c.js.Stream(ctx, stream(topic, 0))
	if err != nil {
		return "", err
	}
	return first.CachedInfo().Cluster.Leader, nil
}

func (c *client) RemoveTopics(ctx context.Context, topics []string) error {
	var errs []error
	for _, t := range topics {
		for q := range int32(c.cell.Queues) {
			errs = append(errs, c.js.DeleteStream(ctx, stream(t, q)))
		}
	}
	return errors.Join(errs...)
}

// Producer implements [peer.Client].
func (c *client) Producer(context.Context) (peer.Producer, error) {
	return c.connect(batched(c.cell))
}

// Unbatched implements [peer.Batching].
func (c *client) Unbatched(context.Context) (peer.Producer, error) {
	return c.connect(false)
}

// connect connects a producer with the node that leads all streams, if it is there.
func (c *client) connect(batch bool) (peer.Producer, error) {
	addrs := c.addr
	if at := c.conn.ConnectedUrl(); at != "" {
		addrs = at + "," + addrs
	}
	conn, err := nats.Connect(addrs, nats.DontRandomize(), nats.MaxReconnects(-1))
	if err != nil {
		return nil, err
	}
	p := &producer{conn: conn}
	p.js, err = jetstream.New(conn,
		jetstream.WithPublishAsyncMaxPending(1<<17),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) { p.sent.Done(m, nil) }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) { p.sent.Done(m, err) }),
	)
	if err == nil && batch {
		c.producers++
		return newBatcher(conn, p.js, c.cell, c.producers-1), nil
	}
	return p, err
}

// producer implements [peer.Producer]. Its messages complete in the callbacks of the client, as those of rmq do.
type producer struct {
	conn *nats.Conn
	js   jetstream.JetStream
	sent pending.Sends[*nats.Msg]
}

// subject returns the subject of a message in one queue of its topic.
func subject(m *peer.Message, queue int32) string {
	if m.Lite != "" {
		return peer.QueueName(m.Topic, queue) + "." + m.Lite
	}
	return peer.QueueName(m.Topic, queue)
}

func (p *producer) Send(m *peer.Message) {
	msg := &nats.Msg{Subject: subject(m, m.Queue), Data: m.Body}
	if !p.sent.Add(msg, m.Answered) {
		return
	}
	if _, err := p.js.PublishMsgAsync(msg); err != nil {
		p.sent.Done(msg, err)
	}
}

// Close fails the messages in flight, for which the client has no callback.
func (p *producer) Close() error {
	p.conn.Close()
	p.sent.Fail(nats.ErrConnectionClosed)
	return nil
}

func (c *client) Read(ctx context.Context, topic string, take func(queue int32, offset int64, body []byte)) error {
	return peer.ReadQueues(ctx, topic, c.cell.Queues, take, c.readStream)
}

// readStream passes every message of a queue's stream to take, with its sequence as the offset.
func (c *client) readStream(ctx context.Context, queue string, take func(offset int64, body []byte)) error {
	name := streamOf(queue)
	from, err := c.js.Stream(ctx, name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	info := from.CachedInfo() // Stream has just fetched it
	if info.State.Msgs == 0 {
		return nil
	}

	consumer, err := from.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(4096))
	if err != nil {
		return err
	}
	defer messages.Stop()

	for {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return err
		}
		meta, err := m.Metadata()
		if err != nil {
			return err
		}
		take(int64(meta.Sequence.Stream), m.Data())
		// Stop at the last message, because Next would wait for more.
		if meta.Sequence.Stream >= info.State.LastSeq {
			return nil
		}
	}
}

// Follow implements [peer.Following]: a consumer has the streams of its queues to itself.
func (system) Follow(
	ctx context.Context,
	_, addr, group string,
	queues map[string][]int32,
	take func(body []byte),
) error {
	conn, err := nats.Connect(addr, nats.MaxReconnects(-1))
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}

	var creating sync.Mutex // thousands of requests at once would time out in the queue of the server
	return peer.FollowQueues(ctx, queues, take, func(ctx context.Context, queue string, take func(body []byte)) error {
		// By default a consumer has the replicas and the storage of its stream, and commits each delivery through raft.
		conf := jetstream.ConsumerConfig{Durable: group, AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true}
		creating.Lock()
		consumer, err := js.CreateOrUpdateConsumer(ctx, streamOf(queue), conf)
		creating.Unlock()
		if err != nil {
			return err
		}
		handle := func(m jetstream.Msg) {
			take(m.Data())
		}
		// With the default heartbeat a lost pull request is repeated after 30 s, later than a run waits for its consumers.
		reading, err := consumer.Consume(handle, jetstream.PullMaxMessages(4096), jetstream.PullHeartbeat(time.Second))
		if err != nil {
			return err
		}
		<-ctx.Done()
		// take must not be called after Follow has returned.
		reading.Stop()
		<-reading.Closed()
		return nil
	})
}

func (c *client) Close() error {
	c.conn.Close()
	return nil
}
