package client

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// incoming serves the requests of brokers to a client (org.apache.rocketmq.client.impl.ClientRemotingProcessor).
type incoming Client

// Opened sends a heartbeat soon: the broker may have restarted and forgotten the client.
func (in *incoming) Opened(*remoting.Conn) {
	(*Client)(in).heartbeatSoon()
}

// Drained does nothing: the client defers no work.
func (in *incoming) Drained(*remoting.Conn) {}

// Closed triggers a heartbeat, which dials again. A broker gives away the queues of a client whose connection has
// ended.
func (in *incoming) Closed(conn *remoting.Conn, err error) {
	const pause = time.Second // a broker may close each connection at once
	now := time.Now().UnixNano()
	if last := in.lost.Swap(now); now-last > int64(pause) {
		(*Client)(in).heartbeatSoon()
	}
	in.opt.Logger.Debug("connection closed", "peer", conn.RemoteAddr(), "err", err)
}

// Serve answers a request, in a goroutine of its own if that can take long.
func (in *incoming) Serve(conn *remoting.Conn, req *codec.Command) {
	c := (*Client)(in)
	switch codec.RequestCode(req.Code) {
	case codec.RequestNotifyConsumerIDsChanged:
		if m := c.consumerOf(req.GetString("consumerGroup")); m != nil {
			m.rebalanceSoon()
		}
	case codec.RequestResetConsumerClientOffset:
		c.later(conn, req, (*Client).resetOffsets)
	case codec.RequestGetConsumerStatusFromClient:
		conn.Reply(req, c.consumerStatus(req))
	case codec.RequestGetConsumerRunningInfo:
		c.later(conn, req, (*Client).runningInfo)
	case codec.RequestPushReplyMessageToClient:
		c.takeReply(conn, req)
	case codec.RequestCheckTransactionState:
		c.later(conn, req, c.checkTransaction(conn))
	case codec.RequestConsumeMessageDirectly:
		c.later(conn, req, (*Client).consumeDirectly)
	default:
		remark := fmt.Sprintf("request type %d not supported", req.Code)
		conn.Reply(req, codec.NewResponse(req, protocol.ResponseRequestCodeNotSupported, remark))
	}
}

// requestHandler serves one request of a broker. It returns the answer, or nil for none.
type requestHandler = func(*Client, context.Context, *codec.Command) *codec.Command

// later runs f with a copy of req in a new goroutine, and sends the answer.
func (c *Client) later(conn *remoting.Conn, req *codec.Command, f requestHandler) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	req = req.Clone()
	name := codec.RequestCode(req.Code).String()
	c.served.Go(name, func(ctx context.Context) error {
		if resp := f(c, ctx, req); resp != nil {
			conn.Reply(req, resp)
		}
		return nil
	})
}

// withBody returns a successful answer to req with v as its JSON body.
func withBody(req *codec.Command, v any) *codec.Command {
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	resp.Body = codec.EncodeBody(v)
	return resp
}

// noConsumer returns the answer to a request about a group that has no consumer in this client.
func noConsumer(req *codec.Command, group string) *codec.Command {
	remark := "the consumer group " + group + " is not in this client"
	return codec.NewResponse(req, protocol.ResponseSystemError, remark)
}

// resetOffsets moves a consumer to the offsets in req. It sends no answer.
func (c *Client) resetOffsets(ctx context.Context, req *codec.Command) *codec.Command {
	var body codec.ResetOffsetBody
	group := req.GetString("group")
	topic := req.GetString("topic")
	if err := codec.DecodeBody(req.Body, &body); err != nil {
		c.opt.Logger.Warn("reset of offsets not understood",
			"group", group, "topic", topic, "err", err)
		return nil
	}
	if m := c.consumerOf(group); m != nil {
		m.reset(ctx, topic, body.OffsetTable)
	}
	return nil
}

func (c *Client) consumerStatus(req *codec.Command) *codec.Command {
	group := req.GetString("group")
	m := c.consumerOf(group)
	if m == nil {
		return noConsumer(req, group)
	}
	return withBody(req, codec.ConsumerStatusBody{
		MessageQueueTable: m.offsets(req.GetString("topic")),
		ConsumerTable:     map[string]map[MessageQueue]int64{},
	})
}

func (c *Client) runningInfo(_ context.Context, req *codec.Command) *codec.Command {
	group := req.GetString("consumerGroup")
	m := c.consumerOf(group)
	if m == nil {
		return noConsumer(req, group)
	}
	info := m.runningInfo()
	if req.GetString("jstackEnable") == "true" {
		info.Jstack = stacks()
	}
	return withBody(req, info)
}

func (c *Client) consumeDirectly(ctx context.Context, req *codec.Command) *codec.Command {
	group := req.GetString("consumerGroup")
	m := c.consumerOf(group)
	if m == nil {
		return noConsumer(req, group)
	}
	msg, err := decodeMessage(req.Body, req.GetString("brokerName"))
	if err != nil {
		remark := "the message to consume cannot be read: " + err.Error()
		return codec.NewResponse(req, protocol.ResponseSystemError, remark)
	}
	return withBody(req, m.consumeDirectly(ctx, msg))
}

// properties returns the properties that every consumer reports in its running info. started is in Unix milliseconds.
func (c *Client) properties(kind string, ordered bool, workers int, started int64) map[string]string {
	return map[string]string{
		codec.PropNameServerAddr:         c.opt.NameServers,
		codec.PropConsumeType:            kind,
		codec.PropClientVersion:          codec.VersionName(codec.Version),
		codec.PropConsumeOrderly:         strconv.FormatBool(ordered),
		codec.PropThreadPoolCoreSize:     strconv.Itoa(workers),
		codec.PropConsumerStartTimestamp: strconv.FormatInt(started, 10),
	}
}
