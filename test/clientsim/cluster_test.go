//go:build clientsim

package clientsim

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"rmq/client"
	"rmq/internal/lab/memnet"
	"rmq/internal/lab/sim"
	"rmq/internal/lab/virtual"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/replication/modes"
)

// cluster is a name server and brokers. Only the goroutine of a scenario changes it.
type cluster struct {
	net          *memnet.Net
	nameServer   string
	conf         sim.Conf // of all brokers
	log          *slog.Logger
	nodes        []*node
	operator     *virtual.Client // has no link in its way, and reaches frozen brokers too
	limitBytes   int             // maxMessageSize
	machines     int             // of applications so far
	sendRequests atomic.Int64
}

// node is a broker: one machine, except in the scenario replicas.
type node struct {
	*sim.Cluster
	c      *cluster
	name   string
	frozen atomic.Pointer[freeze]
}

// freeze stops all bytes between a broker and the applications. The broker stays in the routes.
type freeze struct {
	dials bool // hang too, as with a lost machine; the kernel of a stopped process still accepts them
	over  chan struct{}
}

func newCluster(rng *rand.Rand, log *slog.Logger) *cluster {
	c := &cluster{log: log, limitBytes: pick(rng, 32<<10, 64<<10, 64<<10, 1<<20)}
	c.conf = sim.Conf{
		"mappedFileSizeCommitLog": "2097152",
		"maxIndexNum":             "20000",
		"scrubEnable":             "false", // to keep a run cheap
		"maxMessageSize":          strconv.Itoa(c.limitBytes),

		// With a ratio of 0 every topic counts as old, so brokers do not start a new group at offset 0.
		"accessMessageInMemoryMaxRatio": pick(rng, "0", "0", "40"),
		"defaultTopicQueueType":         pick(rng, "SimpleCQ", "BatchCQ"),
	}
	for range pick(rng, 2, 2, 3) {
		c.addBroker(modes.None)
	}
	c.net = c.nodes[0].Net
	c.nameServer = c.nodes[0].NameServer.Addr
	c.operator = virtual.NewClient(c.net.Host(sim.ClientIP), nil)
	c.note("%d brokers with %v", len(c.nodes), c.conf)
	return c
}

// note adds a line to the log of brokers and clients.
func (c *cluster) note(format string, args ...any) {
	c.log.Info("----", "sim", fmt.Sprintf(format, args...))
}

// ClientAddr implements [virtual.Node].
func (n *node) ClientAddr() string { return cmp.Or(n.Lead(), n.Nodes[0]).Addr }

// addBroker starts a broker in a replication mode. The first one brings the name server.
func (c *cluster) addBroker(mode string) *node {
	spec := sim.Spec{Repl: mode, Name: fmt.Sprint("b", len(c.nodes)+1), Conf: c.conf, Logger: c.log}
	if len(c.nodes) > 0 {
		spec.Beside = c.nodes[0].Cluster
	}
	machines, err := sim.New(forever, spec)
	must(err)
	count := func(_ *remoting.Conn, req *codec.Command) *codec.Command {
		if code := codec.RequestCode(req.Code); code == codec.RequestSendMessageV2 || code == codec.RequestSendBatchMessage {
			c.sendRequests.Add(1)
		}
		return nil
	}
	for _, m := range machines.Nodes {
		m.Options.Intercept = count
	}
	must(machines.Launch(forever))
	n := &node{Cluster: machines, c: c, name: spec.Name}
	c.nodes = append(c.nodes, n)
	return n
}

// kill ends the leader as kill -9 does.
func (n *node) kill() {
	if leader := n.Lead(); leader != nil {
		n.c.note("kill %s", n.name)
		leader.Kill()
	}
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
		if slices.ContainsFunc(n.Nodes, func(m *sim.Node) bool { return !m.Running() }) {
			c.note("restart %s", n.name)
			must(n.Launch(forever))
		}
	}
}

// freezeAt returns the freeze of the server at addr, or nil.
func (c *cluster) freezeAt(addr string) *freeze {
	for _, n := range c.nodes {
		if n.Nodes[0].Addr == addr {
			return n.frozen.Load()
		}
	}
	return nil
}

// node returns the broker of a queue.
func (c *cluster) node(q client.MessageQueue) *node {
	return c.nodes[q.BrokerName[1]-'1']
}

func (c *cluster) call(n *node, req *codec.Command) {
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
		c.call(n, virtual.Request(codec.RequestUpdateAndCreateTopic, "topic", tp.name, "defaultTopic", "TBW102", "perm", "6",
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
	resp, err := c.operator.Call(c.node(q), virtual.Request(codec.RequestQueryConsumerOffset,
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
