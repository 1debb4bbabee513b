package ways

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// shortWait is how long a consumer waits for messages in one round.
const shortWait = 30 * time.Millisecond

// invoke sends a request as the application, and returns the response if its code is success or one of also.
func (c *cell) invoke(addr string, code codec.RequestCode, header any, body []byte, also ...protocol.ResponseCode) *codec.Command {
	c.t.Helper()
	resp, err := codec.Invoke(c.ctx, c.app.Admin(), addr, code, header, body)
	if got, _ := client.CodeOf(err); err != nil && slices.Contains(also, got) {
		return nil
	}
	require.NoError(c.t, err)
	return resp
}

// remotingProducer sends as Java's does, with the properties of all messages in the header of a batch.
type remotingProducer struct{ *cell }

type sendHeader struct {
	Group      string `ext:"a"`
	Topic      string `ext:"b"`
	Template   string `ext:"c"`
	Queues     int32  `ext:"d"`
	Queue      int32  `ext:"e,required"`
	SysFlag    int32  `ext:"f,required"`
	Born       int64  `ext:"g"`
	Flag       int32  `ext:"h,required"`
	Properties string `ext:"i"`
	Batch      bool   `ext:"m"`
}

func propertiesOf(n note) (p message.Properties) {
	add := func(name, value string) {
		if value != "" {
			p = message.AppendProperty(p, name, value)
		}
	}
	add(message.PropUniqKey, "id-"+n.body)
	add(message.PropTags, n.tag)
	add(message.PropKeys, strings.Join(n.keys, " "))
	add("colour", n.colour)
	add("__SHARDINGKEY", n.group)
	add(message.PropLiteTopic, n.lite)
	if n.priority > 0 {
		add(message.PropPriority, fmt.Sprint(n.priority))
	}
	if !n.at.IsZero() {
		add(message.PropTimerDeliverMs, fmt.Sprint(n.at.UnixMilli()))
	}
	return p
}

func (p remotingProducer) header(props message.Properties) *sendHeader {
	return &sendHeader{Group: p.stored("p"), Topic: p.stored(p.topic), Template: "TBW102", Queues: 4, Born: time.Now().UnixMilli(), Properties: string(props)}
}

func (p remotingProducer) to() *named { return p.holders[0] }

func (p remotingProducer) send(batch ...note) {
	if len(batch) == 1 {
		p.invoke(p.to().entry, codec.RequestSendMessageV2, p.header(propertiesOf(batch[0])), []byte(batch[0].body))
		return
	}

	var body []byte
	var all note
	for _, n := range batch {
		props := propertiesOf(n)
		for _, word := range []int{22 + len(n.body) + len(props), 0, 0, 0, len(n.body)} {
			body = binary.BigEndian.AppendUint32(body, uint32(word))
		}
		body = binary.BigEndian.AppendUint16(append(body, n.body...), uint16(len(props)))
		body = append(body, props...)
		all.keys = append(all.keys, n.keys...)
		all.tag = cmp.Or(all.tag, n.tag)
	}
	h := p.header(propertiesOf(all))
	h.Batch = true
	p.invoke(p.to().entry, codec.RequestSendBatchMessage, h, body)
}

func (p remotingProducer) begin(n note) func(commit bool) {
	props := message.AppendProperty(message.AppendProperty(propertiesOf(n), "TRAN_MSG", "true"), "PGROUP", p.stored("p"))
	h := p.header(props)
	h.SysFlag = int32(message.FlagPrepared)
	var sent codec.SendResponse
	require.NoError(p.t, codec.ParseSendResponse(p.invoke(p.to().entry, codec.RequestSendMessageV2, h, []byte(n.body)), &sent))
	id, err := message.ParseID(string(sent.MsgID))
	require.NoError(p.t, err)

	return func(commit bool) {
		outcome := message.FlagRollback
		if commit {
			outcome = message.FlagCommit
		}
		p.invoke(p.to().entry, codec.RequestEndTransaction, &codec.EndTransactionHeader{
			Topic: h.Topic, ProducerGroup: h.Group, TranStateTableOffset: sent.QueueOffset, CommitLogOffset: id.Pos,
			CommitOrRollback: int32(outcome), MsgID: "id-" + n.body, TransactionID: "id-" + n.body,
		}, nil)
	}
}

// deliveryOf converts a message as remoting clients do, which take the namespace off themselves.
func (c *cell) deliveryOf(m *client.MessageExt, broker string) delivery {
	d := delivery{
		note: note{
			body: string(m.Body), tag: m.Tags(), keys: m.Keys(), colour: m.Property("colour"),
			group: m.Property("__SHARDINGKEY"), lite: m.Property(message.PropLiteTopic),
		},
		topic: m.Queue.Topic, broker: broker, queue: m.Queue.QueueID, attempt: int32(m.ReconsumeTimes) + 1,
	}
	if strings.HasPrefix(d.topic, message.RetryPrefix) {
		d.topic = m.Property("RETRY_TOPIC")
	}
	if c.namespace != "" {
		d.topic = strings.Replace(d.topic, c.namespace+"%", "", 1)
	}
	if n, err := strconv.Atoi(m.Property(message.PropPriority)); err == nil {
		d.priority = int32(n)
	}
	if at, err := strconv.ParseInt(m.Property(message.PropTimerDeliverMs), 10, 64); err == nil {
		d.at = time.UnixMilli(at)
	}
	return d
}

// expression returns the type and the text of the wish's filter.
func (w wish) expression() (kind, text string) {
	if w.sql != "" {
		return protocol.ExpressionSQL92, w.sql
	}
	return protocol.ExpressionTag, cmp.Or(w.tags, "*")
}

type pullHeader struct {
	Group      string `ext:"consumerGroup"`
	Topic      string `ext:"topic"`
	Queue      int32  `ext:"queueId,required"`
	Offset     int64  `ext:"queueOffset,required"`
	Most       int32  `ext:"maxMsgNums"`
	SysFlag    int32  `ext:"sysFlag"`
	Commit     int64  `ext:"commitOffset,required"`
	Suspend    int64  `ext:"suspendTimeoutMillis,required"`
	Expression string `ext:"subscription"`
	Version    int64  `ext:"subVersion,required"`
	Kind       string `ext:"expressionType"`
}

type offsetHeader struct {
	Group  string `ext:"consumerGroup"`
	Topic  string `ext:"topic"`
	Queue  int32  `ext:"queueId,required"`
	Commit int64  `ext:"commitOffset,required"`
}

type sendBackHeader struct {
	Pos   int64  `ext:"offset,required"`
	Group string `ext:"group"`
	Level int32  `ext:"delayLevel,required"`
}

// pulling returns a consumer that pulls each queue, and those of its retry topic, from the offset that the broker has for its group.
func pulling(c *cell, w wish) consumer {
	group := c.stored(w.group)
	return func(n int32) []delivery {
		for _, b := range c.holders {
			for _, topic := range []string{c.stored(w.topic), message.RetryPrefix + group} {
				config := b.nodes[0].Metadata().Topics.Get(topic)
				for id := int32(0); config != nil && id < config.ReadQueueNums; id++ {
					if got := c.pullQueue(w, b, offsetHeader{Group: group, Topic: topic, Queue: id}, n); len(got) > 0 {
						return got
					}
				}
			}
		}
		run.Sleep(c.ctx, shortWait, nil) // in place of long polling, which would take a request for each queue
		return nil
	}
}

func (c *cell) pullQueue(w wish, b *named, at offsetHeader, n int32) (all []delivery) {
	const withSubscription = 4
	h := &pullHeader{Group: at.Group, Topic: at.Topic, Queue: at.Queue, Most: n, SysFlag: withSubscription}
	h.Kind, h.Expression = w.expression()
	// A new group begins at the last message, unless the broker has an offset for it.
	resp := c.invoke(b.leader, codec.RequestQueryConsumerOffset, &at, nil, protocol.ResponseQueryNotFound, protocol.ResponseTopicNotExist)
	if resp == nil {
		return nil
	}
	h.Offset, _ = strconv.ParseInt(resp.GetString("offset"), 10, 64)
	resp = c.invoke(b.leader, codec.RequestPullMessage, h, nil, protocol.ResponsePullNotFound, protocol.ResponsePullRetryImmediately)
	if resp == nil {
		return nil
	}

	messages, err := client.DecodeMessages(resp.Body, b.name)
	require.NoError(c.t, err)
	for _, m := range messages {
		d := c.deliveryOf(m, b.name)
		d.ack = func() {
			at.Commit = m.QueueOffset + 1
			c.invoke(b.leader, codec.RequestUpdateConsumerOffset, &at, nil)
		}
		d.fail = func() {
			c.invoke(b.entry, codec.RequestConsumerSendMsgBack, &sendBackHeader{Pos: m.CommitLogOffset, Group: at.Group, Level: 1}, nil)
			d.ack()
		}
		all = append(all, d)
	}
	return all
}

// popping returns a consumer that pops at one broker after the other.
func popping(c *cell, w wish) consumer {
	if w.lite != "" {
		subscription := codec.LiteSubscription{
			Action: codec.LitePartialAdd, ClientID: "c1", Group: c.stored(w.group), Topic: c.stored(w.topic), LiteTopicSet: []string{w.lite},
		}
		body := codec.EncodeBody(codec.LiteSubscriptionBody{SubscriptionSet: []codec.LiteSubscription{subscription}})
		for _, b := range c.holders {
			c.invoke(b.leader, codec.RequestLiteSubscriptionCtl, nil, body)
		}
	}
	return func(n int32) []delivery {
		for _, b := range c.holders {
			if got := c.popAt(w, b, n); len(got) > 0 {
				return got
			}
		}
		return nil
	}
}

func (c *cell) popAt(w wish, b *named, n int32) (all []delivery) {
	h := &codec.PopMessageHeader{
		ConsumerGroup: c.stored(w.group), Topic: c.stored(w.topic), QueueID: -1, MaxMsgNums: n,
		InvisibleTime: time.Hour.Milliseconds(), PollTime: shortWait.Milliseconds(), InitMode: 1, Order: w.ordered,
	}
	h.ExpressionType, h.Expression = w.expression()
	var header any = h
	code := codec.RequestPopMessage
	if w.lite != "" {
		code = codec.RequestPopLiteMessage
		header = &codec.PopLiteHeader{
			ClientID: "c1", ConsumerGroup: h.ConsumerGroup, Topic: h.Topic, MaxMsgNum: n, InvisibleTime: h.InvisibleTime, PollTime: h.PollTime,
		}
	}
	resp := c.invoke(b.leader, code, header, nil, protocol.ResponsePollingTimeout, protocol.ResponseTopicNotExist)
	if resp == nil {
		return nil
	}

	messages, err := client.DecodeMessages(resp.Body, b.name)
	require.NoError(c.t, err)
	for _, m := range messages {
		ack := codec.AckMessageHeader{
			ConsumerGroup: h.ConsumerGroup, Topic: h.Topic, QueueID: m.Queue.QueueID, Offset: m.QueueOffset, LiteTopic: w.lite,
			ExtraInfo: fmt.Sprintf("0 %s %d 0 0 %s %d %d", resp.GetString("popTime"), h.InvisibleTime, b.name, m.Queue.QueueID, m.QueueOffset),
		}
		if w.lite != "" {
			ack.Offset, _ = strconv.ParseInt(m.Property(message.PropLiteOffset), 10, 64)
		}
		d := c.deliveryOf(m, b.name)
		d.ack = func() { c.invoke(b.leader, codec.RequestAckMessage, &ack, nil) }
		d.fail = func() {
			c.invoke(b.leader, codec.RequestChangeMessageInvisibleTime, &codec.ChangeInvisibleTimeHeader{
				ConsumerGroup: ack.ConsumerGroup, Topic: ack.Topic, QueueID: ack.QueueID, Offset: ack.Offset, ExtraInfo: ack.ExtraInfo,
			}, nil)
		}
		all = append(all, d)
	}
	return all
}
