package receive

import (
	"errors"
	"time"

	"rmq/internal/broker/core/reject"
	"rmq/internal/server/quota"
	"rmq/remoting/protocol"
)

// reserve sets the most that this run takes, within the quotas of group and user. It returns false if the call has to wait
// for them; wake then runs it again. expects reports whether there are messages: if not, the call is held as usual.
func (p *popCall) reserve(expects func() bool, wake func()) bool {
	meta := p.s.svc.meta
	p.most = quota.Amount{Messages: int64(p.h.MaxMsgNums), Bytes: maxPopBytes}
	group := meta.Groups.Get(p.h.ConsumerGroup) // its quota may have changed while the call was held
	if group == nil || p.wants != toTake {
		return true
	}
	accounts := meta.ReceiveQuotas(group, p.user)
	if accounts.None() {
		return true
	}

	now := time.Now()
	ok := p.grant.Valid()
	if !ok {
		p.grant, ok = meta.Quotas.Reserve(accounts, p.most, now)
	}
	if !ok && !expects() {
		p.grant, ok = quota.Unreserved(accounts), true
	}
	if ok {
		p.most = p.grant.Amount
		return true
	}

	w := quota.Wait{Accounts: accounts, Want: p.most}
	if p.h.PollTime > 0 {
		w.Over = p.poll.Over
	}
	w.End = func(g quota.Grant, err error) {
		switch p.grant = g; {
		case !p.cs.leaveLine(p.req.Opaque):
			p.refuseWith(pollingOver)
		case err == nil:
			wake()
		case errors.Is(err, quota.ErrPollOver):
			p.refuseWith(reject.New(protocol.ResponsePollingTimeout, err.Error()))
		default:
			p.refuseWith(reject.New(protocol.ResponseFlowControl, err.Error()))
		}
	}
	p.cs.enterLine(p.req.Opaque)
	meta.Quotas.Wait(w, now)
	return false
}

func (cs *popConn) enterLine(opaque int32) {
	cs.Mu.Lock()
	defer cs.Mu.Unlock()
	if cs.inLine == nil {
		cs.inLine = map[int32]bool{}
	}
	cs.inLine[opaque] = true
}

// leaveLine reports whether the pop was still waiting for a quota.
func (cs *popConn) leaveLine(opaque int32) bool {
	cs.Mu.Lock()
	defer cs.Mu.Unlock()
	waited := cs.inLine[opaque]
	delete(cs.inLine, opaque)
	return waited
}

// settle charges the messages that this run has taken, and returns the rest of its grant.
func (p *popCall) settle() {
	p.s.svc.meta.Quotas.Settle(&p.grant, quota.Amount{Messages: int64(p.count), Bytes: int64(p.body.bytes)})
}

// refund returns the grant of a call that ends without a run.
func (p *popCall) refund() { p.s.svc.meta.Quotas.Settle(&p.grant, quota.Amount{}) }

// room returns how many more messages the response takes.
func (p *popCall) room() int { return int(p.most.Messages) - int(p.count) }

// mostBytes returns the size at which the response is full.
func (p *popCall) mostBytes() int { return int(p.most.Bytes) }
