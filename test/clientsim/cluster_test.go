//go:build clientsim

package clientsim

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"rmq/broker"
	"rmq/client"
	"rmq/internal/lab/memnet"
	"rmq/internal/vfs"
	"rmq/internal/vfs/vfstest"
	"rmq/message"
	"rmq/namesrv"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/test/virtual"
)

const (
	nameServerIP = "10.0.0.8"
	nameServer   = nameServerIP + ":9876"
	operatorIP   = "10.0.0.9"

	// The keys of all brokers. Small files and no scrubber keep a run cheap.
	commonKeys = "storePathRootDir=/store listenPort=10911 namesrvAddr=" + nameServer + " anonymousAdminFrom=" + operatorIP +
		" mappedFileSizeCommitLog=2097152 mappedFileSizeConsumeQueue=20000 maxHashSlotNum=1000 maxIndexNum=20000 scrubEnable=false"
)

// cluster is a name server and brokers without slaves. Only the goroutine of a scenario changes it.
type cluster struct {
	net          *memnet.Net
	log          *slog.Logger
	nodes        []*node
	operator     *virtual.Client // has no link in its way, and reaches frozen brokers too
	limitBytes   int             // maxMessageSize
	machines     int             // of applications so far
	sendRequests atomic.Int64
}

// node is the machine of a broker.
type node struct {
	c      *cluster
	name   string
	ip     string
	keys   string
	disk   *vfstest.Heap
	before func(vfstest.Call) // sees each call to the disk; may be nil
	host   *memnet.Host
	broker *broker.Broker // nil after a kill
	frozen atomic.Pointer[freeze]
}

// freeze stops all bytes between a broker and the applications. The broker stays in the routes.
type freeze struct {
	dials bool // hang too, as with a lost machine; the kernel of a stopped process still accepts them
	over  chan struct{}
}

func noEnv(string) string { return "" }

func newCluster(rng *rand.Rand, log *slog.Logger) *cluster {
	c := &cluster{net: memnet.New(), log: log, limitBytes: pick(rng, 32<<10, 64<<10, 64<<10, 1<<20)}
	c.operator = virtual.NewClient(c.net.Host(operatorIP), nil)
	s, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Text: []byte("bindAddress=" + nameServerIP), Getenv: noEnv})
	must(err)
	_, err = namesrv.Start(context.Background(), namesrv.Options{Settings: s, FS: vfstest.NewHeap(), Listen: c.net.Host(nameServerIP).Listen})
	must(err)

	// With a ratio of 0 every topic counts as old, so brokers do not start a new group at offset 0.
	keys := fmt.Sprintf("maxMessageSize=%d accessMessageInMemoryMaxRatio=%d", c.limitBytes, pick(rng, 0, 0, 40))
	for i := range pick(rng, 2, 2, 3) {
		n := &node{c: c, name: fmt.Sprint("b", i+1), ip: fmt.Sprint("10.0.0.", i+1), disk: vfstest.NewHeap()}
		n.keys = fmt.Sprintf("%s %s brokerName=%s brokerIP1=%s bindAddress=%s", commonKeys, keys, n.name, n.ip, n.ip)
		c.nodes = append(c.nodes, n)
		n.start()
	}
	c.note("%d brokers with %s", len(c.nodes), keys)
	return c
}

// note adds a line to the log of brokers and clients.
func (c *cluster) note(format string, args ...any) {
	c.log.Info("----", "sim", fmt.Sprintf(format, args...))
}

// ClientAddr implements [virtual.Node].
func (n *node) ClientAddr() string { return n.ip + ":10911" }

func (n *node) start() {
	s, _, err := broker.LoadConfig(broker.LoadOptions{Text: []byte(strings.ReplaceAll(n.keys, " ", "\n")), Strict: true, Getenv: noEnv})
	must(err)
	count := broker.Interceptor{
		Name: "count sends",
		Codes: func(code protocol.RequestCode) bool {
			return code == protocol.RequestSendMessageV2 || code == protocol.RequestSendBatchMessage
		},
		Before: func(*remoting.Conn, *protocol.Command) *protocol.Command {
			n.c.sendRequests.Add(1)
			return nil
		},
	}
	var disk vfs.FS = n.disk
	if n.before != nil {
		faulty := vfstest.NewFaulty(n.disk)
		faulty.Before(n.before)
		disk = faulty
	}
	n.host = n.c.net.Host(n.ip)
	n.broker, err = broker.New(broker.Options{
		Settings:     s,
		FS:           disk,
		Dial:         n.host.Dial,
		Listen:       n.host.Listen,
		BootID:       n.name,
		Logger:       n.c.log.With("node", n.name),
		Interceptors: []broker.Interceptor{count},
	})
	must(err)
	must(n.broker.Start(context.Background()))
}

// kill ends the broker as kill -9 does.
func (n *node) kill() {
	if n.broker == nil {
		return
	}
	n.c.note("kill %s", n.name)
	n.host.Down()
	n.disk = n.disk.KillImage()
	go n.broker.Shutdown(canceled())
	n.broker = nil
}

func (n *node) freeze(dials bool) {
	n.c.note("freeze %s, dials too: %v", n.name, dials)
	n.frozen.CompareAndSwap(nil, &freeze{dials: dials, over: make(chan struct{})})
}

// heal ends all faults of brokers.
func (c *cluster) heal() {
	for _, n := range c.nodes {
		if f := n.frozen.Swap(nil); f != nil {
			c.note("thaw %s", n.name)
			close(f.over)
		}
		if n.broker == nil {
			c.note("restart %s", n.name)
			n.start()
		}
	}
}

// freezeAt returns the freeze of the server at addr, or nil.
func (c *cluster) freezeAt(addr string) *freeze {
	for _, n := range c.nodes {
		if n.ClientAddr() == addr {
			return n.frozen.Load()
		}
	}
	return nil
}

// node returns the broker of a queue.
func (c *cluster) node(q client.MessageQueue) *node {
	return c.nodes[q.BrokerName[1]-'1']
}

func (c *cluster) call(n *node, req *protocol.Command) {
	resp, err := c.operator.Call(n, req)
	must(err)
	must(resp.Err())
}

// topic has the same number of queues on each of its brokers.
type topic struct {
	name       string
	attributes string // changes, which resize applies
	nodes      []*node
	queues     []client.MessageQueue // in the order of a route
}

// queueOf returns the queue of a sharding key, by Java's hash.
func (tp *topic) queueOf(key string) client.MessageQueue {
	i := int(int32(message.TagHash([]byte(key)))) % len(tp.queues)
	return tp.queues[max(i, -i)]
}

func (c *cluster) newTopic(name string, nodes []*node, queues int) *topic {
	tp := &topic{name: name, nodes: nodes}
	c.resize(tp, queues)
	time.Sleep(time.Second) // for the route
	return tp
}

func (c *cluster) resize(tp *topic, queues int) {
	c.note("topic %s has %d queues on each of %d brokers", tp.name, queues, len(tp.nodes))
	tp.queues = nil
	for _, n := range tp.nodes {
		c.call(n, virtual.Request(protocol.RequestUpdateAndCreateTopic, "topic", tp.name, "defaultTopic", "TBW102", "perm", "6",
			"attributes", tp.attributes,
			"readQueueNums", strconv.Itoa(queues), "writeQueueNums", strconv.Itoa(queues), "topicFilterType", "SINGLE_TAG", "order", "false"))
		for id := range int32(queues) {
			tp.queues = append(tp.queues, client.MessageQueue{Topic: tp.name, BrokerName: n.name, QueueID: id})
		}
	}
}

// pour stores n messages in the queues in turn, without package client. They have no id.
func (c *cluster) pour(tp *topic, n int, body []byte, flag message.SysFlag) {
	for i := range n {
		q := tp.queues[i%len(tp.queues)]
		req := virtual.SendRequest(q.Topic, int(q.QueueID), "", flag, nil)
		req.Body = body
		c.call(c.node(q), req)
	}
}

// stored returns the ids of the messages of a queue, by queue offset.
func (c *cluster) stored(q client.MessageQueue) (ids []int32) {
	for {
		records, _, err := c.operator.Pull(c.node(q), "audit", q.Topic, int(q.QueueID), int64(len(ids)))
		must(err)
		if len(records) == 0 {
			return ids
		}
		for _, r := range records {
			ids = append(ids, r.Flag)
		}
	}
}

// committed returns the stored offset of a group, or -1 if there is none or the broker is down.
func (c *cluster) committed(group string, q client.MessageQueue) int64 {
	resp, err := c.operator.Call(c.node(q), virtual.Request(protocol.RequestQueryConsumerOffset,
		"consumerGroup", group, "topic", q.Topic, "queueId", fmt.Sprint(q.QueueID), "setZeroIfNotFound", "false"))
	if err != nil || resp.Err() != nil {
		return -1
	}
	offset, err := strconv.ParseInt(resp.GetString("offset"), 10, 64)
	must(err)
	return offset
}

func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}
