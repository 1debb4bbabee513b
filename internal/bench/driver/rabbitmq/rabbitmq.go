// Package rabbitmq starts RabbitMQ and loads its quorum queues through amqp091-go. Consumers acknowledge each message,
// and every group has queues of its own, which an exchange fills. Streams are loaded through their own protocol.
package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmq/internal/base/freeport"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

const program = "bin/rabbitmq-server"

// System is the one that this package loads.
var System peer.System = system{}

type system struct{}

func (system) Name() string { return "rabbitmq" }

// JIT implements [peer.System]: Erlang compiles everything when it loads it.
func (system) JIT() bool { return false }

func (system) Missing(home string) string {
	return peer.MissingFile(home, program)
}

func (s system) Setting(c results.Cell) (peer.Setting, error) {
	nodes, err := peer.Nodes(s.Name(), c)
	return peer.Setting{Flush: c.Flush, Nodes: nodes, Retain: peer.Retain(c)}, err
}

func (system) Describe(home string, c results.Cell) results.Target {
	nodes, _ := system{}.Setting(c) // the driver has already checked the cell
	version := ""
	dirs, err := filepath.Glob(filepath.Join(home, "lib/rabbitmq/plugins/rabbit-*"))
	if err == nil && len(dirs) > 0 {
		version = strings.TrimPrefix(filepath.Base(dirs[0]), "rabbit-")
	}
	t := results.Target{
		Name:    "RabbitMQ",
		Version: version,
		Config: map[string]string{
			"x-queue-type":    "quorum",
			"replicas":        strconv.Itoa(nodes.Nodes),
			"wal_sync_method": syncMethod(c.Flush),
		},
	}
	if streamed(c) {
		t.Config["x-queue-type"] = "stream"
		delete(t.Config, "wal_sync_method")
	}
	return t
}

// syncMethod returns the wal_sync_method for a flush mode. It applies to the log of the quorum queues before a message
// is confirmed.
func syncMethod(flush string) string {
	if flush == "sync" {
		return "datasync"
	}
	return "none"
}

func (system) Start(ctx context.Context, s *peer.Server) error {
	// epmd has the first port. Node i has 1+2i for clients and 2+2i for the other nodes; see also streamPort.
	port, err := freeport.Take(ctx, 1+4*s.Nodes)
	if err != nil {
		return err
	}
	bin := filepath.Join(s.Home, "bin")
	command := func(name string, args ...string) *exec.Cmd {
		path := filepath.Join(bin, name)
		cmd := exec.CommandContext(context.WithoutCancel(ctx), path, args...)
		cmd.Dir = s.Dir // for its crash dump
		cmd.Env = append(os.Environ(),
			"PATH="+bin+":"+os.Getenv("PATH"),
			"HOME="+s.Dir,
			"LANG=C.UTF-8",
			"ERL_EPMD_PORT="+strconv.Itoa(port),
			"ERL_EPMD_ADDRESS=127.0.0.1",
		)
		return cmd
	}

	// Write the cookie first: nodes that start together would all write it at the same time.
	cookie := filepath.Join(s.Dir, ".erlang.cookie")
	if err := os.WriteFile(cookie, []byte("rmqbench"), 0o400); err != nil {
		return err
	}
	if _, err := s.Launch("epmd", command("epmd")); err != nil {
		return err
	}

	advanced, err := s.Write("advanced.config", "[{ra,[{wal_sync_method,"+syncMethod(s.Flush)+"}]}].")
	if err != nil {
		return err
	}
	plugins, err := s.Write("enabled_plugins", "[rabbitmq_stream].")
	if err != nil {
		return err
	}
	environment, err := s.Write("env.conf")
	if err != nil {
		return err
	}

	var clients []string
	var nodes []*cluster.Process
	for i := range s.Nodes {
		name := "n" + strconv.Itoa(i)
		lines := []string{
			"listeners.tcp.1 = 127.0.0.1:" + strconv.Itoa(port+1+2*i),
			"stream.listeners.tcp.1 = 127.0.0.1:" + strconv.Itoa(streamPort(port+1+2*i, s.Nodes)),
			"stream.advertised_host = 127.0.0.1",
			"log.console = true",
			"log.file = false",
			"disk_free_limit.absolute = 1GB",
		}
		if s.Nodes > 1 {
			lines = append(lines, "cluster_formation.peer_discovery_backend = classic_config")
			for j := range s.Nodes {
				line := fmt.Sprintf("cluster_formation.classic_config.nodes.%d = n%d@localhost", j+1, j)
				lines = append(lines, line)
			}
		}
		conf, err := s.Write(name+".conf", lines...)
		if err != nil {
			return err
		}

		dir := filepath.Join(s.Dir, name)
		cmd := command("rabbitmq-server", "-noinput")
		cmd.Env = append(cmd.Env,
			"RABBITMQ_NODENAME="+name+"@localhost",
			"RABBITMQ_CONFIG_FILE="+conf,
			"RABBITMQ_ADVANCED_CONFIG_FILE="+advanced,
			"RABBITMQ_ENABLED_PLUGINS_FILE="+plugins,
			"RABBITMQ_CONF_ENV_FILE="+environment,
			"RABBITMQ_MNESIA_BASE="+dir,
			"RABBITMQ_LOG_BASE="+dir,
			"RABBITMQ_PID_FILE="+filepath.Join(s.Dir, name+".pid"),
			"RABBITMQ_DIST_PORT="+strconv.Itoa(port+2+2*i),
			"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
			// With this the server process replaces the start script.
			"RABBITMQ_ALLOW_INPUT=1",
		)
		node, err := s.Launch(name, cmd)
		if err != nil {
			return err
		}
		nodes = append(nodes, node)
		clients = append(clients, "127.0.0.1:"+strconv.Itoa(port+1+2*i))
	}
	s.Addr = strings.Join(clients, ",")

	for _, node := range nodes {
		if err := s.Printed(ctx, node, "Server startup complete"); err != nil {
			return err
		}
	}
	if s.Nodes == 1 {
		return nil
	}

	// Wait for the whole cluster. A node that finds no other in time begins a cluster of its own, and a queue gets only
	// the nodes that are there when it is made.
	await := command("rabbitmqctl",
		"-n", "n0@localhost", "await_online_nodes", strconv.Itoa(s.Nodes), "--timeout", "120")
	together, err := s.Launch("cluster", await)
	if err != nil {
		return err
	}
	return s.Finished(together)
}

func (system) Connect(_ context.Context, _, addr string, c results.Cell) (peer.Client, error) {
	if streamed(c) {
		return connectStreams(addr, c)
	}
	r := &client{cell: c, urls: urls(addr)}
	if c.Consumers > 0 {
		r.exchange = "amq.direct"
	}
	var err error
	if r.conn, r.at, err = dial(r.urls); err != nil {
		return nil, err
	}
	return r, nil
}

// urls splits addresses at commas. One without a scheme becomes an AMQP URL for the user guest.
func urls(addr string) (urls []string) {
	for a := range strings.SplitSeq(addr, ",") {
		if !strings.Contains(a, "://") {
			a = "amqp://guest:guest@" + a + "/"
		}
		urls = append(urls, a)
	}
	return urls
}

// dial connects to the first node that answers, and returns its index in urls.
func dial(urls []string) (conn *amqp.Connection, at int, err error) {
	var errs []error
	for i, url := range urls {
		conn, err := amqp.Dial(url)
		if err == nil {
			return conn, i, nil
		}
		errs = append(errs, err)
	}
	return nil, 0, errors.Join(errs...)
}

// client implements [peer.Client].
type client struct {
	cell     results.Cell
	urls     []string
	conn     *amqp.Connection
	at       int    // index in urls of the node that conn goes to
	exchange string // that producers send to; "" is the default exchange, which routes by queue name
}

// each calls f, over one channel, for every RabbitMQ queue of the topics, with its routing key. A queue of a topic is
// one RabbitMQ queue, or one for each consumer group.
func (r *client) each(topics []string, f func(ch *amqp.Channel, key, queue string) error) error {
	ch, err := r.conn.Channel()
	if err != nil {
		return err
	}
	for _, t := range topics {
		for q := range r.cell.Queues {
			key := peer.QueueName(t, int32(q))
			names := []string{key}
			if r.cell.Consumers > 0 {
				names = peer.GroupQueues(r.cell, key)
			}
			for _, name := range names {
				if err := f(ch, key, name); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
		}
	}
	return ch.Close()
}

// MakeTopics implements [peer.Client]: each queue of a topic is a quorum queue.
func (r *client) MakeTopics(ctx context.Context, topics []string) error {
	return r.each(topics, func(ch *amqp.Channel, key, queue string) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		args := amqp.Table{"x-queue-type": "quorum"}
		if harness.Steady(r.cell) {
			args["x-max-length-bytes"] = peer.RetainEach(r.cell)
		}
		_, err := ch.QueueDeclare(queue, true, false, false, false, args)
		if err == nil && r.exchange != "" {
			err = ch.QueueBind(queue, key, r.exchange, false, nil)
		}
		return err
	})
}

// Leader implements [peer.Leading]: a quorum queue is led by the node through which it was declared.
func (r *client) Leader(context.Context, string) (string, error) {
	return "n" + strconv.Itoa(r.at), nil
}

func (r *client) RemoveTopics(_ context.Context, topics []string) error {
	return r.each(topics, func(ch *amqp.Channel, _, queue string) error {
		_, err := ch.QueueDelete(queue, false, false, false)
		return err
	})
}

// Producer implements [peer.Client]: connections go to the node that leads all queues, if it is there. Any other node
// would have to forward each message.
func (r *client) Producer(context.Context) (peer.Producer, error) {
	leaderFirst := slices.Concat(r.urls[r.at:], r.urls[:r.at])
	conn, _, err := dial(leaderFirst)
	if err != nil {
		return nil, err
	}
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &producer{
		conn:     conn,
		ch:       ch,
		exchange: r.exchange,
	}, nil
}

// producer implements [peer.Producer].
type producer struct {
	conn     *amqp.Connection
	ch       *amqp.Channel
	exchange string
}

var errRefused = errors.New("rejected by the server (basic.nack)")

func (p *producer) Send(m *peer.Message) {
	key := peer.QueueName(m.Topic, m.Queue)
	msg := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: m.Body}
	confirm, err := p.ch.PublishWithDeferredConfirm(p.exchange, key, false, false, msg)
	if err != nil {
		m.Done(err)
		return
	}
	m.Await(func(ctx context.Context) error {
		ok, err := confirm.WaitContext(ctx)
		if err == nil && !ok {
			err = errRefused
		}
		return err
	})
}

func (p *producer) Close() error {
	return p.conn.Close()
}

var errClosed = errors.New("the server closed the channel")

// prefetch is the number of unacknowledged messages that a consumer may have, for each queue.
const prefetch = 250

func (system) Follow(
	ctx context.Context,
	_, addr, group string,
	queues map[string][]int32,
	take func(body []byte),
) error {
	conn, _, err := dial(urls(addr))
	if err != nil {
		return err
	}
	// Unacknowledged messages do not matter: the queues are removed afterwards.
	defer func() {
		_ = conn.Close()
	}()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	if err := ch.Qos(prefetch, 0, false); err != nil {
		return err
	}

	follow := func(ctx context.Context, name string, take func(body []byte)) error {
		queue := peer.GroupQueue(group, name)
		messages, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for {
			select {
			case m, ok := <-messages:
				if !ok {
					return errClosed
				}
				take(m.Body)
				if err := m.Ack(false); err != nil {
					return err
				}
			case <-ctx.Done():
				return nil
			}
		}
	}
	return peer.FollowQueues(ctx, queues, take, follow)
}

// noMore is the time without a message after which a queue counts as empty.
const noMore = 10 * time.Second

func (r *client) Read(
	ctx context.Context,
	topic string,
	take func(queue int32, offset int64, body []byte),
) error {
	if r.cell.Consumers > 0 {
		return harness.ErrConsumed
	}
	return peer.ReadQueues(ctx, topic, r.cell.Queues, take, r.readQueue)
}

// readQueue takes all messages out of a queue and passes them to take, with offsets counted from 0.
func (r *client) readQueue(ctx context.Context, queue string, take func(offset int64, body []byte)) error {
	ch, err := r.conn.Channel()
	if err != nil {
		return err
	}
	defer func() {
		_ = ch.Close()
	}() // only read

	// A get goes through the log of the queue, so its count is complete. The count from a declaration is too low while
	// the queue replays after a start.
	first, found, err := ch.Get(queue, true)
	if err != nil || !found {
		return err
	}
	take(0, first.Body)
	rest := int(first.MessageCount)
	if rest == 0 {
		return nil
	}

	if err := ch.Qos(2000, 0, false); err != nil {
		return err
	}
	messages, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for n := 1; ; n++ {
		select {
		case m, ok := <-messages:
			if !ok {
				return errClosed
			}
			take(int64(n), m.Body)
			if n%500 == 0 || n == rest {
				if err := m.Ack(true); err != nil {
					return err
				}
			}
			if n == rest {
				return nil
			}
		case <-time.After(noMore):
			// The auditor will report the missing messages.
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (r *client) Close() error {
	if r.conn == nil {
		return nil
	}
	return r.conn.Close()
}
