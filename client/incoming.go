package client

import (
	"context"
	"fmt"
	"strconv"
	"time"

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
func (in *incoming) Serve(conn *remoting.Conn, req *protocol.Command) {
	c := (*Client)(in)
	switch protocol.RequestCode(req.Code) {
	case protocol.RequestNotifyConsumerIDsChanged:
		if m := c.consumerOf(req.GetString("consumerGroup")); m != nil {
			m.rebalanceSoon()
		}
	case protocol.RequestResetConsumerClientOffset:
		c.later(conn, req, (*Client).resetOffsets)
	case protocol.RequestGetConsumerStatusFromClient:
		conn.Reply(req, c.consumerStatus(req))
	case protocol.RequestGetConsumerRunningInfo:
		c.later(conn, req, (*Client).runningInfo)
	case protocol.RequestPushReplyMessageToClient:
		c.takeReply(conn, req)
	case protocol.RequestCheckTransactionState:
		c.later(conn, req, c.checkTransaction(conn))
	case protocol.RequestConsumeMessageDirectly:
		c.later(conn, req, (*Client).consumeDirectly)
	default:
		remark := fmt.Sprintf("request type %d not supported", req.Code)
		conn.Reply(req, protocol.NewResponse(req, protocol.ResponseRequestCodeNotSupported, remark))
	}
}

// requestHandler serves one request of a broker. It returns the answer, or nil for none.
type requestHandler = func(*Client, context.Context, *protocol.Command) *protocol.Command

// later runs f with a copy of req in a new goroutine, and sends the answer.
func (c *Client) later(conn *remoting.Conn, req *protocol.Command, f requestHandler) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	req = req.Clone()
	name := protocol.RequestCode(req.Code).String()
	c.served.Go(name, func(ctx context.Context) error {
		if resp := f(c, ctx, req); resp != nil {
			conn.Reply(req, resp)
		}
		return nil
	})
}

// withBody returns a successful answer to req with v as its JSON body.
func withBody(req *protocol.Command, v any) *protocol.Command {
	resp := protocol.NewResponse(req, protocol.ResponseSuccess, "")
	resp.Body = protocol.EncodeBody(v)
	return resp
}

// noConsumer returns the answer to a request about a group that has no consumer in this client.
func noConsumer(req *protocol.Command, group string) *protocol.Command {
	remark := "the consumer group " + group + " is not in this client"
	return protocol.NewResponse(req, protocol.ResponseSystemError, remark)
}

// resetOffsets moves a consumer to the offsets in req. It sends no answer.
func (c *Client) resetOffsets(ctx context.Context, req *protocol.Command) *protocol.Command {
	var body protocol.ResetOffsetBody
	group := req.GetString("group")
	topic := req.GetString("topic")
	if err := protocol.DecodeBody(req.Body, &body); err != nil {
		c.opt.Logger.Warn("reset of offsets not understood",
			"group", group, "topic", topic, "err", err)
		return nil
	}
	if m := c.consumerOf(group); m != nil {
		m.reset(ctx, topic, body.OffsetTable)
	}
	return nil
}

func (c *Client) consumerStatus(req *protocol.Command) *protocol.Command {
	group := req.GetString("group")
	m := c.consumerOf(group)
	if m == nil {
		return noConsumer(req, group)
	}
	return withBody(req, protocol.ConsumerStatusBody{
		MessageQueueTable: m.offsets(req.GetString("topic")),
		ConsumerTable:     map[string]map[MessageQueue]int64{},
	})
}

func (c *Client) runningInfo(_ context.Context, req *protocol.Command) *protocol.Command {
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

func (c *Client) consumeDirectly(ctx context.Context, req *protocol.Command) *protocol.Command {
	group := req.GetString("consumerGroup")
	m := c.consumerOf(group)
	if m == nil {
		return noConsumer(req, group)
	}
	msg, err := decodeMessage(req.Body, req.GetString("brokerName"))
	if err != nil {
		remark := "the message to consume cannot be read: " + err.Error()
		return protocol.NewResponse(req, protocol.ResponseSystemError, remark)
	}
	return withBody(req, m.consumeDirectly(ctx, msg))
}

// properties returns the properties that every consumer reports in its running info. started is in Unix milliseconds.
func (c *Client) properties(kind string, ordered bool, workers int, started int64) map[string]string {
	return map[string]string{
		protocol.PropNameServerAddr:         c.opt.NameServers,
		protocol.PropConsumeType:            kind,
		protocol.PropClientVersion:          protocol.VersionName(protocol.Version),
		protocol.PropConsumeOrderly:         strconv.FormatBool(ordered),
		protocol.PropThreadPoolCoreSize:     strconv.Itoa(workers),
		protocol.PropConsumerStartTimestamp: strconv.FormatInt(started, 10),
	}
}
