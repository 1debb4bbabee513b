package client

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/run"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// SendCallback gets the outcome of an asynchronous send, as [Producer.Send] would return it.
type SendCallback func(res *SendResult, err error)

// SendAsync sends m and returns. A goroutine of the producer calls done once with the outcome. It runs callbacks in
// the order in which sends end, so a slow one delays those after it. SendAsync itself waits while
// ProducerOptions.MaxInFlight sends are under way.
//
// After an error nothing was sent and done is not called: m is illegal, or ctx has ended. The time
// limit of the send is ProducerOptions.Timeout. ctx has no effect on it once SendAsync has returned.
func (p *Producer) SendAsync(ctx context.Context, m *Message, done SendCallback, opts ...SendOption) error {
	if err := p.enter(ctx); err != nil {
		return err
	}
	var err error
	if p.opt.autoBatches(m) {
		_, err = p.gather(ctx, m, opts, part{callback: orNothing(done)})
	} else {
		err = p.startAlone(m, opts, orNothing(done))
	}
	if err != nil {
		p.leave(1)
	}
	return err
}

// orNothing returns done, or a callback without effect in place of nil.
func orNothing(done SendCallback) SendCallback {
	if done == nil {
		return func(*SendResult, error) {}
	}
	return done
}

// startAlone starts a send in a request of its own.
func (p *Producer) startAlone(m *Message, opts []SendOption, done SendCallback) error {
	s, err := p.prepare(m, opts)
	if err != nil {
		return err
	}
	if err := p.begin(); err != nil {
		return err
	}
	s.callback = done
	s.detach() // retries read the topic again
	a := &async{
		p:        p,
		s:        s,
		deadline: time.Now().Add(p.opt.Timeout),
	}
	a.start()
	return nil
}

// enter counts a send against MaxInFlight, and waits for room.
func (p *Producer) enter(ctx context.Context) error {
	for waited := false; ; {
		n := p.inFlight.Load()
		free := int64(p.opt.MaxInFlight) - n
		if free > 0 {
			if !p.inFlight.CompareAndSwap(n, n+1) {
				continue
			}
			if waited && free > 1 {
				run.Wake(p.room) // one call of leave may have made room for several
			}
			return nil
		}

		select {
		case <-p.room:
			waited = true
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// leave undoes enter for n sends.
func (p *Producer) leave(n int) {
	p.inFlight.Add(-int64(n))
	run.Wake(p.room)
}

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

	batch *batch // that s sends; nil: s goes alone, see [ProducerOptions].AutoBatch

	// The first attempt, if startNow has made it.
	call   remoting.Call
	queue  MessageQueue
	queues int // that the topic had then
	addr   string
	began  time.Time
	owed   *pulse
}

// start makes the first attempt, in a goroutine only if it has to wait for something.
func (a *async) start() {
	if a.p.group.Context().Err() != nil {
		err := fmt.Errorf("send to topic %s: %w before its turn came", a.s.msg.Topic, ErrClosed)
		a.finish(nil, err)
		return
	}
	if !a.startNow() {
		a.goSlowly("send")
	}
}

// goSlowly makes the remaining attempts in a goroutine. Later requests of the lane wait for them.
func (a *async) goSlowly(name string) {
	if a.batch != nil {
		a.batch.lane.depth.Store(1)
	}
	a.p.group.Go(name, a.slowly)
}

// startNow sends the first attempt if that needs no look-up and no dialling.
func (a *async) startNow() bool {
	r := a.p.c.routes.get(a.s.msg.Topic)
	if r == nil || len(r.publish) == 0 {
		return false
	}
	q, err := a.p.choose(a.p.group.Context(), a.s)
	if err != nil {
		a.finish(nil, err)
		return true
	}
	addr := a.p.c.routes.master(q.BrokerName)
	if addr == "" {
		return false
	}
	conn := a.p.c.warmConn(addr)
	if conn == nil {
		return false
	}

	// Count the attempt and the owed answer before Start: a.answered may run before Start returns.
	a.s.last = q
	a.s.attempts--
	a.queue = q
	a.queues = len(r.publish)
	a.addr = addr
	a.began = time.Now()
	h := a.p.header(a.s, q)
	code := sendCode(a.s.batch)
	a.call = remoting.Call{
		Timeout: a.p.opt.AttemptTimeout,
		Done:    a.answered,
		Build: func(dst []byte, opaque int32) []byte {
			dst = protocol.AppendSendRequest(dst, code, opaque, 0, a.p.c.opt.Serialize, h, len(a.s.body))
			if a.batch != nil {
				return dst
			}
			return append(dst, a.s.body...)
		},
	}
	if a.batch != nil {
		a.batch.refs.Add(1)
		a.call.Body = a.batch
	}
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
	res, err := a.p.answer(a.s, a.queue, a.addr, call.Response, call.Err, time.Since(a.began))

	if err == nil && a.batch != nil {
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
		a.s.res, a.s.err = res, err
		a.goSlowly("send again")
		return
	}
	a.finish(a.p.verdict(a.s, res, err))
}

// slowly makes the attempts that are left, in a goroutine.
func (a *async) slowly(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, a.deadline)
	defer cancel()
	res, err := a.s.res, a.s.err
	if err == nil {
		res, err = a.p.attempt(ctx, a.s)
	}
	a.finish(a.p.retry(ctx, a.s, res, err))
	return nil
}

// finish delivers the outcome, through the lane if the send has one.
func (a *async) finish(res *SendResult, err error) {
	if a.batch != nil {
		a.batch.lane.ended(a.batch, res, err)
		return
	}
	a.s.res, a.s.err = res, err
	a.p.ended.push(ending{a.s, 1})
	a.p.live.Done()
}
