//go:build drills

package memory

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/grpcclient"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// The topics. The audit reads all but idle, wide and flood.
const (
	small  = "small"
	large  = "large"
	idle   = "idle"
	flood  = "flood"
	lite   = "lite"
	wide   = "wide"
	queues = 4

	wideQueues = 512
)

const (
	kb = 1 << 10
	mb = 1 << 20
)

// kind is a kind of client. Each connects, works until its first error or for one turn, and begins again.
type kind struct {
	name  string
	count int           // with 256 MiB; twice as many with more
	every time.Duration // the mean pause between two steps
	in    pace
	out   pace
	once  bool // one step for each connection
	// One of the two is set.
	step func(c *client, l link) error
	grpc func(c *client, ctx context.Context, g *grpcclient.Client) error
}

var (
	slow   = pace{rate: 200 * kb}
	paused = pace{after: 20 * kb, pause: 40 * time.Second}
)

var kinds = []kind{
	{name: "producer", count: 600, every: 5 * time.Second, step: sends(small, 100, 2*kb)},
	{name: "timed producer", count: 50, every: 5 * time.Second, step: sends(small, 100, 2*kb, "TIMER_DELAY_SEC", "2")},
	{name: "transactional producer", count: 50, every: 5 * time.Second, step: transacts(small, kb)},
	{name: "large transactional producer", count: 10, every: 40 * time.Second, step: transacts(large, 3*mb)},
	{name: "wide producer", count: 2, every: 100 * time.Millisecond, step: (*client).sendWide},
	{name: "lite producer", count: 20, every: 100 * time.Millisecond, step: (*client).sendLite},
	{name: "batch producer", count: 1, every: 50 * time.Millisecond, step: (*client).sendBatch},
	{name: "large producer", count: 30, every: 40 * time.Second, step: sends(large, 100*kb, 4*mb)},
	{name: "slow large producer", count: 20, every: 10 * time.Second, out: slow, step: sends(large, mb, 4*mb)},
	{name: "slow producer", count: 200, every: time.Second, out: pace{rate: 4 * kb}, step: sends(large, 20*kb, 60*kb)},
	{name: "paused producer", count: 20, out: pace{after: mb, pause: 40 * time.Second}, once: true, step: sends(large, mb+kb, 2*mb)},
	{name: "gRPC producer", count: 100, every: 5 * time.Second, grpc: sendsGRPC(small, 100, 2*kb)},
	{name: "large gRPC producer", count: 10, every: 40 * time.Second, grpc: sendsGRPC(large, 100*kb, 3*mb)},
	{name: "slow gRPC producer", count: 10, every: 10 * time.Second, out: slow, grpc: sendsGRPC(large, mb, 3*mb)},

	{name: "waiting pull consumer", count: 800, step: pulls(idle, 1)},
	{name: "waiting pop consumer", count: 100, step: pops(idle, "waiting", 1)},
	{name: "pull consumer", count: 20, every: 100 * time.Millisecond, step: pulls(small, 1)},
	{name: "large pull consumer", count: 10, every: time.Second, step: pulls(large, 1)},
	{name: "slow pull consumer", count: 30, in: slow, step: pulls(large, 4)},
	{name: "paused pull consumer", count: 100, in: paused, once: true, step: pulls(large, 8)},
	{name: "paused pop consumer", count: 60, in: paused, once: true, step: pops(large, "", 8)},
	{name: "pop consumer without acks", count: 2, every: 5 * time.Millisecond, step: pops(flood, "", 4)},
	{name: "paused reader of messages", count: 10, in: paused, once: true, step: (*client).view},
	{name: "consumer with large retries", count: 20, every: 40 * time.Second, step: sendsBack(1)},
	{name: "consumer with large dead letters", count: 20, every: 40 * time.Second, step: sendsBack(-1)},
	{name: "passing group of a wide topic", count: 2, every: 2 * time.Second, once: true, step: (*client).visit},
	{name: "gRPC consumer", count: 100, grpc: receives(small, "grpc")},
	{name: "large gRPC consumer", count: 2, every: time.Second, grpc: receives(large, "")},
	{name: "slow gRPC consumer", count: 4, in: slow, grpc: receives(large, "")},
	{name: "paused gRPC consumer", count: 20, in: paused, once: true, grpc: receives(large, "")},
}

// client is one of a kind.
type client struct {
	*mix
	kind   *kind
	name   string
	rnd    *rand.Rand
	offset int64
	queue  int32
}

// retry is the mean pause after a failure.
const retry = 3 * time.Second

func (c *client) wait(ctx context.Context, mean time.Duration) bool {
	return run.Sleep(ctx, time.Duration(c.rnd.Int64N(int64(2*mean)+1)), nil)
}

// run works until ctx ends.
func (c *client) run(ctx context.Context) {
	// Crowds leave no memory for new groups, so the others make theirs first.
	if c.kind.count >= 200 {
		run.Sleep(ctx, 3*retry, nil)
	}
	for c.wait(ctx, retry) && ctx.Err() == nil {
		if err := c.session(ctx); err != nil && ctx.Err() == nil {
			c.note(c.kind.name, err)
		}
	}
}

// session works on one connection.
func (c *client) session(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	step, err := c.connect(ctx)
	for err == nil && c.wait(ctx, c.kind.every) && ctx.Err() == nil {
		if err = step(); err == nil {
			c.note(c.kind.name, nil)
		}
		if c.kind.once {
			break
		}
	}
	return err
}

func (c *client) connect(ctx context.Context) (step func() error, err error) {
	k := c.kind
	if k.step != nil {
		conn, err := dial(ctx, c.addr, k.in, k.out)
		if err == nil && c.rnd.IntN(5) == 0 {
			conn = secured(conn)
		}
		return func() error { return k.step(c, link{conn}) }, err
	}

	addr := c.grpcAddr
	if k.in != (pace{}) || k.out != (pace{}) {
		if addr, err = relay(ctx, &c.running, addr, k.in, k.out); err != nil {
			return nil, err
		}
	}
	g, err := grpcclient.New(c.name, c.broker, addr)
	if err != nil {
		return nil, err
	}
	g.Timeout = time.Minute
	context.AfterFunc(ctx, g.Vanish)
	return func() error { return k.grpc(c, ctx, g) }, nil
}

func sendRequest(topic string, queue int32, flag message.SysFlag, body []byte, props ...string) *codec.Command {
	var p message.Properties
	for i := 0; i < len(props); i += 2 {
		p = message.AppendProperty(p, props[i], props[i+1])
	}
	req := codec.NewRequest(codec.RequestSendMessageV2)
	for key, value := range map[string]any{
		"a": "producers", "b": topic, "c": "TBW102", "d": queues, "e": queue, "f": int32(flag), "g": time.Now().UnixMilli(), "h": 0, "i": string(p),
	} {
		req.Add(key, fmt.Sprint(value))
	}
	req.Body = body
	return req
}

func (c *client) send(l link, topic string, size int, props ...string) error {
	seq, body := c.body(size)
	_, err := l.call(sendRequest(topic, c.queue, 0, body, append(props, "UNIQ_KEY", fmt.Sprintf("%032X", seq))...))
	return c.sent(seq, err)
}

func sends(topic string, least, most int, props ...string) func(*client, link) error {
	return func(c *client, l link) error {
		return c.send(l, topic, least+c.rnd.IntN(most-least), props[:len(props):len(props)]...)
	}
}

func sendsGRPC(topic string, least, most int) func(*client, context.Context, *grpcclient.Client) error {
	return func(c *client, ctx context.Context, g *grpcclient.Client) error {
		seq, body := c.body(least + c.rnd.IntN(most-least))
		return c.sent(seq, g.Send(ctx, topic, fmt.Sprintf("%032X", seq), body))
	}
}

// sendLite makes a new lite topic.
func (c *client) sendLite(l link) error {
	c.queue = 0
	return c.send(l, lite, 100, message.PropLiteTopic, strconv.FormatUint(c.rnd.Uint64(), 36))
}

// sendBatch feeds the consumers that acknowledge nothing.
func (c *client) sendBatch(l link) error {
	// Its size, magic, checksum and flag; a body of one byte; no properties.
	item := []byte{3: 23, 19: 1, 20: 'x', 22: 0}
	req := sendRequest(flood, c.rnd.Int32N(queues), 0, bytes.Repeat(item, 200))
	req.Code = int32(codec.RequestSendBatchMessage)
	req.Add("m", "true")
	_, err := l.call(req)
	return err
}

func (c *client) sendWide(l link) error {
	_, err := l.call(sendRequest(wide, c.rnd.Int32N(wideQueues), 0, []byte("x")))
	return err
}

// visit pops once under a new name. In time such groups use up the memory for lasting state.
func (c *client) visit(l link) error {
	return pops(wide, "visitor-"+strconv.FormatUint(c.rnd.Uint64(), 10), 1)(c, l)
}

// sendsBack returns the step of a consumer that fails at a large message.
func sendsBack(level int) func(*client, link) error {
	return func(c *client, l link) error {
		req := codec.NewRequest(codec.RequestConsumerSendMsgBack)
		req.AddInt("offset", c.largePos)
		req.Add("group", "failing")
		req.AddInt("delayLevel", int64(level))
		_, err := l.call(req)
		return err
	}
}

func transacts(topic string, size int) func(*client, link) error {
	return func(c *client, l link) error { return c.transact(l, topic, size) }
}

func (c *client) transact(l link, topic string, size int) error {
	seq, body := c.body(size)
	id := fmt.Sprintf("%032X", seq)
	resp, err := l.call(sendRequest(topic, c.queue, message.FlagPrepared, body, "TRAN_MSG", "true", "PGROUP", "producers", "UNIQ_KEY", id))
	if err != nil {
		return err
	}
	half, err := message.ParseID(resp.GetString("msgId"))
	if err != nil {
		return err
	}
	offset, _ := strconv.ParseInt(resp.GetString("queueOffset"), 10, 64)
	_, err = l.call(codec.RequestWith(codec.RequestEndTransaction, codec.EndTransactionHeader{
		ProducerGroup: "producers", TranStateTableOffset: offset, CommitLogOffset: half.Pos, CommitOrRollback: int32(message.FlagCommit), MsgID: id,
	}))
	return c.sent(seq, err)
}

// longPoll is the default of Apache's consumers.
const longPoll = 15 * time.Second

func pullRequest(topic string, queue int32, offset int64, poll time.Duration) *codec.Command {
	req := codec.NewRequest(codec.RequestPullMessage)
	for key, value := range map[string]any{
		"consumerGroup": "pulling", "topic": topic, "queueId": queue, "queueOffset": offset, "maxMsgNums": 32, "commitOffset": 0,
		"sysFlag": int32(codec.PullSuspend | codec.PullSubscription), "suspendTimeoutMillis": poll.Milliseconds(), "subscription": "*", "subVersion": 1,
	} {
		req.Add(key, fmt.Sprint(value))
	}
	return req
}

// ask sends req so many times, and then reads the responses.
func (c *client) ask(l link, req *codec.Command, times int) error {
	for range times {
		if err := l.write(req); err != nil {
			return err
		}
	}
	for range times {
		resp, err := l.read(false)
		if err != nil {
			return err
		}
		switch protocol.ResponseCode(resp.Code) {
		case protocol.ResponseSuccess, protocol.ResponsePullNotFound, protocol.ResponsePullRetryImmediately, protocol.ResponsePollingTimeout:
			c.offset, _ = strconv.ParseInt(resp.GetString("nextBeginOffset"), 10, 64)
		default:
			return resp.Err()
		}
	}
	return nil
}

func pulls(topic string, times int) func(*client, link) error {
	return func(c *client, l link) error { return c.ask(l, pullRequest(topic, c.queue, c.offset, longPoll), times) }
}

// pops returns the step of a consumer that acknowledges nothing. Without a group it has one of its own.
func pops(topic, group string, times int) func(*client, link) error {
	return func(c *client, l link) error {
		return c.ask(l, codec.RequestWith(codec.RequestPopMessage, codec.PopMessageHeader{
			ConsumerGroup: c.groupOr(group), Topic: topic, QueueID: -1, MaxMsgNums: 32,
			InvisibleTime: time.Hour.Milliseconds(), PollTime: longPoll.Milliseconds(), BornTime: time.Now().UnixMilli(),
		}), times)
	}
}

func (c *client) groupOr(group string) string {
	if group == "" {
		return c.name
	}
	return group
}

// view asks for a large message many times, as a tool does.
func (c *client) view(l link) error {
	return c.ask(l, codec.RequestWith(codec.RequestViewMessageByID, codec.ViewMessageHeader{Offset: c.largePos}), 8)
}

func receives(topic, group string) func(*client, context.Context, *grpcclient.Client) error {
	return func(c *client, ctx context.Context, g *grpcclient.Client) error {
		w := grpcclient.Wish{Group: c.groupOr(group), Topic: topic, Most: 16, Poll: longPoll, Invisible: time.Minute}
		all, err := g.Receive(ctx, w)
		if err != nil || len(all) == 0 {
			return err
		}
		return g.Ack(ctx, w, all...)
	}
}
