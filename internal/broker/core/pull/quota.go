package pull

import (
	"errors"
	"time"

	"rmq/internal/broker/core/longpoll"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// reserve gets op a grant if a quota applies. It returns false if the pull has to wait for one, and has released op then.
// deadline is zero unless the pull is a long poll.
func (op *PullOp) reserve(deadline time.Time) bool {
	svc := op.cs.svc
	accounts := svc.meta.ReceiveQuotas(op.Group, op.user)
	if accounts.None() || op.grant.Valid() {
		return true
	}

	// A pull of an empty queue is held as usual, and takes no place in the line.
	if _, high, _ := svc.store.QueueRange(op.Topic.TopicName, op.queueID); high <= op.offset {
		op.grant = quota.Unreserved(accounts)
		return true
	}
	want := quota.Amount{Messages: max(int64(op.count), 1), Bytes: maxPullBytes}
	var ok bool
	if op.grant, ok = svc.meta.Quotas.Reserve(accounts, want, op.began); ok {
		return true
	}

	h := op.held(deadline)
	op.Release()
	w := quota.Wait{Accounts: accounts, Want: want, End: h.endQuotaWait}
	if !deadline.IsZero() {
		w.Over = h.wait.Over
	}
	svc.meta.Quotas.Wait(w, h.began)
	return false
}

// held returns the pull as one that waits.
func (p *PullParams) held(deadline time.Time) *heldPull {
	return &heldPull{
		PullParams: *p,
		wait:       longpoll.New(p.cs.Wire, &p.cs.svc.meta.Users.Guard, p.rules, deadline),
	}
}

// endQuotaWait reads with a grant, or responds without messages.
func (h *heldPull) endQuotaWait(g quota.Grant, err error) {
	svc := h.cs.svc
	if err == nil {
		h.grant = g
		svc.Holds.wake(h)
		return
	}
	op := h.op()
	if errors.Is(err, quota.ErrPollOver) {
		op.again(err.Error())
		return
	}
	op.resp = codec.PullResponse{NextBeginOffset: op.offset}
	op.end(protocol.ResponseFlowControl, err.Error())
	op.Release()
}
