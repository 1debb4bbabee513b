//go:build drills

package scaling

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

var programs = cluster.Programs{Dir: must(filepath.Abs("../../bin"))}

// The small world. Each topic has one message, and each group consumes ten of them and orders.
const (
	topics  = 100
	groups  = 10
	orders  = 2000 // messages of the topic orders, with a key each
	chats   = 100  // lite topics
	timers  = 100
	letters = 5 // dead ones of the group billing
	users   = 2
)

// world is a broker with its name server, and what they store.
type world struct {
	b     *testing.B
	ctx   context.Context //nolint:containedctx // that of the benchmark
	scale int
	dir   string // for files that commands read and write
	time  func(name string, does work, call func())

	cluster  *cluster.Cluster
	node     *cluster.Node
	client   *client.Client
	producer *client.Producer
	sent     *client.SendResult // of the first order
}

func topicName(i int) string { return "topic-" + strconv.Itoa(i) }
func groupName(i int) string { return "group-" + strconv.Itoa(i) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newWorld(b *testing.B, scale int, spec cluster.Spec) *world {
	w := &world{b: b, ctx: b.Context(), scale: scale, dir: b.TempDir()}
	b.Chdir(w.dir) // consumerStatus writes there
	w.cluster = w.start(spec)
	w.node = must(w.cluster.Leader(w.ctx))
	w.client = w.connect()
	w.producer = must(w.client.NewProducer(client.ProducerOptions{Group: "checkout"}))

	allTopics := []*protocol.TopicConfig{protocol.NewTopicConfig("orders", 4), protocol.NewTopicConfig("chats", 1)}
	allTopics[1].Attributes = map[string]string{"+message.type": "LITE"}
	for i := range topics * scale {
		allTopics = append(allTopics, protocol.NewTopicConfig(topicName(i), 4))
	}
	allGroups := []*protocol.SubscriptionGroupConfig{protocol.NewSubscriptionGroupConfig("billing"), protocol.NewSubscriptionGroupConfig("chatter")}
	allGroups[1].Attributes = map[string]string{"+lite.bind.topic": "chats"}
	for i := range groups * scale {
		allGroups = append(allGroups, protocol.NewSubscriptionGroupConfig(groupName(i)))
	}
	admin := w.client.Admin()
	require.NoError(b, admin.CreateTopics(w.ctx, w.node.Addr, allTopics))
	require.NoError(b, admin.CreateGroups(w.ctx, w.node.Addr, allGroups))

	body := []byte(strings.Repeat("x", 200))
	w.sent = must(w.producer.Send(w.ctx, &client.Message{Topic: "orders", Body: body, Keys: []string{"first"}}))
	w.each(orders, func(i int) error {
		return w.send(&client.Message{Topic: "orders", Body: body, Keys: []string{strconv.Itoa(i)}})
	})
	w.each(chats, func(i int) error {
		return w.send(&client.Message{Topic: "chats", Body: body, LiteTopic: "chat-" + strconv.Itoa(i)})
	})
	w.each(timers, func(int) error {
		return w.send(&client.Message{Topic: "orders", Body: body, DeliverAt: time.Now().Add(time.Hour)})
	})
	w.each(topics, func(i int) error {
		if err := w.send(&client.Message{Topic: topicName(i), Body: body}); err != nil {
			return err
		}
		return w.client.CommitOffset(w.ctx, groupName(i/(topics/groups)), queue(topicName(i)), 0)
	})
	w.each(groups, func(i int) error { return w.client.CommitOffset(w.ctx, groupName(i), queue("orders"), 0) })
	require.NoError(b, w.client.CommitOffset(w.ctx, "billing", queue("orders"), 0))
	w.each(letters, func(int) error {
		return w.ask(codec.RequestConsumerSendMsgBack, &struct {
			Offset int64  `ext:"offset"`
			Group  string `ext:"group"`
			Level  int32  `ext:"delayLevel"`
		}{must(strconv.ParseInt(w.sent.OffsetID[16:], 16, 64)), "billing", -1}, nil)
	})
	w.each(users, func(i int) error {
		return w.ask(codec.RequestAuthCreateUser, &codec.UserHeader{Username: "user-" + strconv.Itoa(i)},
			codec.EncodeBody(codec.UserInfo{Password: "a long password", UserType: codec.UserNormal}))
	})
	// The broker writes its queues and tables in the background, which would count for the first rows.
	require.NoError(b, w.client.Close(w.ctx))
	require.NoError(b, w.cluster.Restart(w.ctx))
	w.node = must(w.cluster.Leader(w.ctx))
	w.client = w.connect()
	w.producer = must(w.client.NewProducer(client.ProducerOptions{Group: "checkout"}))
	return w
}

// start returns a cluster that runs until the benchmark ends.
func (w *world) start(spec cluster.Spec) *cluster.Cluster {
	spec.Flush = "sync"
	spec.Pages = true
	c := must(cluster.Start(w.ctx, programs, w.b.TempDir(), spec))
	w.b.Cleanup(c.Kill)
	return c
}

func (w *world) connect() *client.Client {
	c := must(client.New(client.Options{NameServers: w.cluster.NameServer, Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler)}))
	w.b.Cleanup(func() { _ = c.Close(w.ctx) })
	return c
}

func queue(topic string) client.MessageQueue {
	return client.MessageQueue{Topic: topic, BrokerName: "broker-a"}
}

func (w *world) send(m *client.Message) error {
	_, err := w.producer.Send(w.ctx, m)
	return err
}

func (w *world) ask(code codec.RequestCode, header any, body []byte) error {
	_, err := w.client.Admin().Invoke(w.ctx, w.node.Addr, int32(code), header, body)
	return err
}

// each calls f for so many things of the small world, or 100 times as many of the large one.
func (w *world) each(n int, f func(i int) error) {
	const workers = 128
	var done sync.WaitGroup
	for first := range workers {
		done.Go(func() {
			for i := first; i < n*w.scale; i += workers {
				if !assert.NoError(w.b, f(i)) {
					return
				}
			}
		})
	}
	done.Wait()
	require.False(w.b, w.b.Failed())
}

// file writes a line for so many things, and returns the path.
func (w *world) file(name, head, line, tail string, n int) string {
	lines := make([]string, n*w.scale)
	for i := range lines {
		lines[i] = fmt.Sprintf(line, i)
	}
	separator := "\n"
	if tail == "]" {
		separator = ","
	}
	name = filepath.Join(w.dir, name)
	require.NoError(w.b, os.WriteFile(name, []byte(head+strings.Join(lines, separator)+tail), 0o600))
	return name
}

func (w *world) servers() []int {
	if !w.node.Running() {
		return nil
	}
	return w.cluster.PIDs()
}

// syncs returns the syncs of the broker's log so far.
func (w *world) syncs() int64 {
	if !w.node.Running() {
		return 0
	}
	return must(strconv.ParseInt(must(w.client.Admin().RuntimeInfo(w.ctx, w.node.Addr))["logFlushTimes"], 10, 64))
}
