package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

// questionWait is the time that a client has to answer a question of an administrator. Some libraries never answer.
const questionWait = 4 * time.Second

// answerLater answers an administrator's request, which a broker has relayed, with the body that f returns.
func (c *client) answerLater(
	l *remoting.Conn,
	req *codec.Command,
	f func(ctx context.Context, req *codec.Command) (body any, err error),
) {
	req = req.Clone() // the connection reuses its buffer
	c.s.group.TryGo("inspect", func(ctx context.Context) error {
		body, err := f(ctx, req)
		if err != nil {
			remark := fmt.Sprintf("the gRPC client %s: %v", c.id, err)
			l.Reply(req, codec.NewResponse(req, protocol.ResponseSystemError, remark))
			return nil
		}
		resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
		resp.Body = codec.EncodeBody(body)
		l.Reply(req, resp)
		return nil
	})
}

// runningInfo describes a consumer. Its settings have the subscriptions; only the threads need a question.
func (c *client) runningInfo(ctx context.Context, req *codec.Command) (any, error) {
	var h codec.GetConsumerRunningInfoHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return nil, err
	}
	r := c.current()
	if r.group() != h.ConsumerGroup {
		return nil, errors.New("it has not sent its subscriptions to this node yet: ask again in some minutes")
	}

	group := c.s.groupConfig(ctx, c, r.group(), r.consumes()...)
	info := codec.ConsumerRunningInfo{
		Properties: map[string]string{
			codec.PropConsumeType:            r.consumeType(),
			codec.PropConsumeOrderly:         strconv.FormatBool(group.ConsumeMessageOrderly),
			codec.PropClientVersion:          codec.VersionName(c.version),
			codec.PropConsumerStartTimestamp: strconv.FormatInt(c.began.UnixMilli(), 10),
		},
		SubscriptionSet:  r.subscriptions(),
		MQTable:          map[protocol.MessageQueue]codec.ProcessQueueInfo{},
		MQPopTable:       map[protocol.MessageQueue]codec.PopProcessQueueInfo{},
		StatusTable:      map[string]codec.ConsumeStatus{},
		UserConsumerInfo: map[string]string{},
	}
	if !h.JstackEnable {
		return info, nil
	}

	answer, err := c.question(ctx, func(nonce string) *v2.TelemetryCommand {
		threads := &v2.PrintThreadStackTraceCommand{Nonce: nonce}
		return &v2.TelemetryCommand{
			Command: &v2.TelemetryCommand_PrintThreadStackTraceCommand{PrintThreadStackTraceCommand: threads},
		}
	})
	info.Jstack = answer.GetThreadStackTrace().GetThreadStackTrace()
	if err != nil {
		info.Jstack = err.Error()
	}
	return info, nil
}

// consumeDirectly lets a push consumer consume the message in the request.
func (c *client) consumeDirectly(ctx context.Context, req *codec.Command) (any, error) {
	var rec message.Record
	if err := message.ParseRecord(req.Body, &rec); err != nil {
		return nil, err
	}
	m := messageOf(&rec, c.current().namespace, int(c.s.broker.Config().MaxMessageSize))

	began := time.Now()
	answer, err := c.question(ctx, func(nonce string) *v2.TelemetryCommand {
		verify := &v2.VerifyMessageCommand{Nonce: nonce, Message: m}
		return &v2.TelemetryCommand{Command: &v2.TelemetryCommand_VerifyMessageCommand{VerifyMessageCommand: verify}}
	})
	if err != nil {
		return nil, err
	}

	result := codec.ConsumeMessageDirectlyResult{
		AutoCommit:     true,
		ConsumeResult:  codec.CMSuccess,
		SpentTimeMills: time.Since(began).Milliseconds(),
	}
	switch st := answer.GetStatus(); st.GetCode() {
	case v2.Code_OK:
	case v2.Code_FAILED_TO_CONSUME_MESSAGE:
		result.ConsumeResult = codec.CMLater
	default:
		return nil, fmt.Errorf("it does not consume a message on request (%s): only push consumers do", st.GetCode())
	}
	return result, nil
}

// question sends a command on the client's stream, and waits for the answer with the same nonce.
func (c *client) question(
	ctx context.Context,
	command func(nonce string) *v2.TelemetryCommand,
) (*v2.TelemetryCommand, error) {
	c.mu.Lock()
	t := c.stream
	c.mu.Unlock()
	if t == nil {
		return nil, errNoStream
	}

	nonce := strconv.FormatInt(t.nonce.Add(1), 10)
	answer := make(chan *v2.TelemetryCommand, 1)
	t.pending.Store(nonce, answer)
	defer t.pending.Delete(nonce)
	if !t.send(command(nonce)) {
		return nil, errNoStream
	}

	ctx, cancel := context.WithTimeout(ctx, questionWait)
	defer cancel()
	select {
	case cmd := <-answer:
		return cmd, nil
	case <-t.done:
		return nil, errNoStream
	case <-ctx.Done():
		return nil, fmt.Errorf("no response within %s: its library may not support this", questionWait)
	}
}

// answered passes a command of the client to the question that it answers, if there is one.
func (t *telemetry) answered(cmd *v2.TelemetryCommand) {
	nonce := cmp.Or(cmd.GetThreadStackTrace().GetNonce(), cmd.GetVerifyMessageResult().GetNonce())
	if answer, ok := t.pending.LoadAndDelete(nonce); ok {
		answer.(chan *v2.TelemetryCommand) <- cmd
	}
}
