package client

import (
	"context"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// begin counts a send, or a batch, that Close waits for.
func (p *Producer) begin() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed.Load() {
		return ErrClosed
	}
	p.live.Add(1)
	return nil
}

// async is a send under way that no goroutine waits for.
type async struct {
	p        *Producer
	s        *sending
	deadline time.Time // for all attempts together

	batch *batch // that s sends

	// The first attempt, if startNow has made it.
	call   remoting.Call
	queue  MessageQueue
	queues int // that the topic had then
	addr   string
	owed   *pulse
	res    *SendResult
	err    error
}

// start makes the first attempt, in a goroutine only if it has to wait for something.
func (a *async) start() {
	switch {
	case a.p.group.Context().Err() != nil:
		a.finish(nil, notItsTurn(a.s.msg.Topic, ErrClosed))
	case a.deadline.Sub(a.batch.began.at) < a.p.opt.Timeout/16:
		// So little time would only turn a certain outcome into an unknown one.
		a.finish(nil, notItsTurn(a.s.msg.Topic, context.DeadlineExceeded))
	case !a.startNow():
		a.goSlowly("send")
	}
}

// goSlowly makes the remaining attempts in a goroutine. Later requests of the lane wait for them.
func (a *async) goSlowly(name string) {
	a.batch.lane.depth.Store(1)
	a.batch.lane.retrying.Add(1)
	a.p.group.Go(name, a.slowly)
}

// startNow sends the first attempt if that needs no look-up and no dialling.
func (a *async) startNow() bool {
	r := a.p.c.routes.get(a.s.msg.Topic)
	if r == nil || len(r.publish) == 0 {
		return false
	}
	q, err := a.p.chooseIn(r, a.s)
	if err != nil {
		a.finish(nil, err)
		return true
	}
	addr := a.p.c.routes.master(q.BrokerName)
	if addr == "" {
		return false
	}
	conn := a.p.c.warmConn(addr)
	if conn == nil || !a.p.c.confirmed(addr, conn) {
		return false
	}

	// Count the attempt and the owed answer before Start: a.answered may run before Start returns.
	a.s.last = q
	a.s.attempts--
	a.queue = q
	a.queues = len(r.publish)
	a.addr = addr
	a.s.written = a.batch.began.at
	a.p.encode(a.s, addr, a.batch.wireRoom)
	h := a.p.header(a.s, q)
	code := a.s.code()
	bodyBytes := len(a.s.body)
	a.batch.ranges[0] = a.s.body
	a.call = remoting.Call{
		Timeout: min(a.p.opt.AttemptTimeout, a.deadline.Sub(a.s.written)),
		Body:    a.batch,
		Done:    a.answered,
		Build: func(dst []byte, opaque int32) []byte {
			return codec.AppendSendRequest(dst, code, opaque, 0, a.p.c.opt.Serialize, h, bodyBytes)
		},
	}
	a.batch.readers.Add(1)
	a.owed = a.p.c.owe(q.BrokerName, addr)
	if err := conn.Start(&a.call); err != nil {
		// Start has sent nothing: the slow path makes this attempt again.
		a.owed.paid()
		a.s.attempts++
		return false
	}
	return true
}

// answered handles the end of the first attempt. It runs on the connection's reader.
func (a *async) answered(call *remoting.Call) {
	a.owed.paid()
	res, err := a.p.answer(a.s, a.queue, a.addr, call.Response, call.Err, time.Since(a.s.written))

	if err == nil {
		a.batch.lane.succeeded(a.queues)
	}

	// A change of the leader earns one more attempt, unless the message may already be stored.
	hinted := err != nil && a.p.c.followHint(a.queue.BrokerName, a.addr, call.Response)
	electing := a.s.plan.selector != nil && hasCode(err, protocol.ResponseServiceNotAvailable)
	if (hinted || electing) && !saysUnknown(err) {
		a.s.attempts = max(a.s.attempts, 1)
	}

	again := a.p.judge(a.s, err) || err != nil && a.s.misrouted(err)
	if again && time.Now().Before(a.deadline) {
		a.res = res
		a.err = err
		a.goSlowly("send again")
		return
	}
	a.finish(a.p.verdict(a.s, res, err))
}

// slowly makes the attempts that are left, in a goroutine.
func (a *async) slowly(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, a.deadline)
	defer cancel()
	res, err := a.res, a.err
	if err == nil {
		res, err = a.p.attempt(ctx, a.s)
	}
	res, err = a.p.retry(ctx, a.s, res, err)
	a.batch.lane.retrying.Add(-1)
	a.finish(res, err)
	return nil
}

func (a *async) finish(res *SendResult, err error) {
	b := a.batch
	b.lane.observe(b, res, err)
	if !a.s.waitsForQuota(err) {
		b.lane.ended(b, res, err)
		return
	}
	// The request counts as under way during the pause, so that no other takes its place.
	a.p.group.Go("quota", func(ctx context.Context) error {
		pauseForQuota(ctx)
		b.lane.ended(b, res, err)
		return nil
	})
}
