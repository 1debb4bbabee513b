package client

import (
	"sync"
	"time"

	"rmq/internal/wire/codec"
)

// header returns the request header of a send to q.
func (p *Producer) header(s *sending, q MessageQueue) *codec.SendHeader {
	return &codec.SendHeader{
		ProducerGroup:         []byte(p.opt.Group),
		Topic:                 []byte(s.msg.Topic),
		DefaultTopic:          []byte(defaultTopic),
		DefaultTopicQueueNums: int32(p.opt.NewTopicQueues),
		QueueID:               q.QueueID,
		SysFlag:               s.sysFlag,
		BornMillis:            time.Now().UnixMilli(),
		Flag:                  s.msg.Flag,
		Properties:            s.props,
		Batch:                 s.batch.count > 0,
	}
}

// request returns the command that sends s to q, whose broker is at addr.
func (p *Producer) request(s *sending, q MessageQueue, addr string) *codec.Command {
	p.encode(s, addr, newRoom)
	req := p.c.sendRequest(p.header(s, q), s.body)
	req.Code = int32(s.code())
	return req
}

// code returns that of the current attempt.
func (s *sending) code() codec.RequestCode {
	switch {
	case s.reply:
		return codec.RequestSendReplyMessageV2
	case s.compact:
		return codec.RequestSendCompact
	}
	return sendCode(s.batch.count > 0)
}

func sendCode(batch bool) codec.RequestCode {
	if batch {
		return codec.RequestSendBatchMessage
	}
	return codec.RequestSendMessageV2
}

// sendRequests keeps the memory of headers, whose growth would take a third of a synchronous send's time.
var sendRequests = sync.Pool{New: func() any { return new(codec.Command) }}

// recycle takes back a command of sendRequest. A call has encoded its request by the time it returns.
func recycle(req *codec.Command) {
	req.Reset()
	sendRequests.Put(req)
}

// sendRequest builds the command for a send: code 310 or 320, which every broker since 3.2 accepts.
func (c *Client) sendRequest(h *codec.SendHeader, body []byte) *codec.Command {
	req := sendRequests.Get().(*codec.Command)
	req.Code = int32(sendCode(h.Batch))
	req.Language = codec.Go
	req.Version = codec.Version
	req.Serialize = c.opt.Serialize
	req.AddBytes("a", h.ProducerGroup)
	req.AddBytes("b", h.Topic)
	req.AddBytes("c", h.DefaultTopic)
	req.AddInt("d", int64(h.DefaultTopicQueueNums))
	req.AddInt("e", int64(h.QueueID))
	req.AddInt("f", int64(h.SysFlag))
	req.AddInt("g", h.BornMillis)
	req.AddInt("h", int64(h.Flag))
	req.AddBytes("i", h.Properties)
	req.AddInt("j", int64(h.ReconsumeTimes))
	req.AddBool("k", h.UnitMode)
	if h.HasMaxReconsume {
		req.AddInt("l", int64(h.MaxReconsumeTimes))
	}
	req.AddBool("m", h.Batch)
	req.Body = body
	return req
}
