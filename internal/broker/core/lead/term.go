package lead

import (
	"cmp"
	"context"
	"sync"
	"time"

	"rmq/internal/broker/core/reject"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Term is one period in which this node leads. The features attach the work of a leader to it, and that work ends with
// it. Safe for concurrent use.
type Term struct {
	Role // as at its beginning

	lead   *Lead
	ctx    context.Context
	cancel context.CancelFunc

	mu        sync.Mutex // held while duties start or stop
	duties    []func(on bool)
	resigning []func()
	suspended bool
}

// Begin starts a term in a role that the log has reported. It ends the one before.
func (l *Lead) Begin(r Role) *Term {
	l.Term().End()
	t := &Term{Role: r, lead: l}
	t.ctx, t.cancel = context.WithCancel(l.env.Tasks.Context())
	l.term.Store(t)
	return t
}

// Term returns the current term. It is nil unless this node leads; Suspend, Resume and End then do nothing.
func (l *Lead) Term() *Term { return l.term.Load() }

// WritesIn reports whether this node may change metadata, and t is still its term. A node that resigns reads its tables again
// without the unwritten changes, and a save that waits for those reports no error.
func (l *Lead) WritesIn(t *Term) bool { return l.Writes() && l.Term() == t }

// LostSince returns the rejection of a change that has begun in t, or nil if this node has led throughout.
func (l *Lead) LostSince(t *Term) *reject.Error {
	if l.WritesIn(t) {
		return nil
	}
	no := cmp.Or(l.NotReady(), reject.New(protocol.ResponseServiceNotAvailable,
		reject.NotAvailable+"this node has lost the lead and regained it during the change: repeat the change"))
	no.Remark = reject.UnknownOutcome + no.Remark
	return no
}

// Fence returns an error unless the log still leads in the epoch of the current term. An append that a lost lead has left in
// doubt may be in the log, and the work of a term looks there only when it begins.
func (l *Lead) Fence() error {
	t := l.Term()
	now := l.LogRole()
	switch {
	case now.Mode.Plugin():
		return nil // a mode of a user's own need not report a new epoch
	case t == nil || !now.IsLeader() || now.Epoch != t.Epoch:
		return replication.ErrNotLeader
	}
	return nil
}

// Context returns a context that ends with the term.
func (t *Term) Context() context.Context { return t.ctx }

// Duty switches work on that only a leader does. It is switched off for a hand-over, on again if that fails, and off at the
// end of the term. When set(false) returns, the work must append nothing more, because its progress is saved next.
func (t *Term) Duty(set func(on bool)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.duties = append(t.duties, set)
	if !t.suspended {
		set(true)
	}
}

// Go is Duty for work that a failover must not wait for. f begins once this node may change metadata, and its context
// ends when the duties stop.
func (t *Term) Go(name string, f func(ctx context.Context)) {
	var stop context.CancelFunc
	t.Duty(func(on bool) {
		if !on {
			stop()
			return
		}
		var ctx context.Context
		ctx, stop = context.WithCancel(t.ctx)
		t.lead.env.Tasks.TryGo(name, func(context.Context) error {
			if t.lead.Await(ctx, t.lead.Writes) {
				f(ctx)
			}
			return nil
		})
	})
}

// OnResign has f called when the lead is lost, before the metadata is read again from the log. A broker that stops
// does not call it, because it still saves its state.
func (t *Term) OnResign(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.resigning = append(t.resigning, f)
}

// Resign calls the functions of OnResign.
func (t *Term) Resign() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.resigning {
		f()
	}
}

// dutyWait bounds how long a leader waits for its duties to stop.
const dutyWait = 10 * time.Second

// Suspend stops the duties.
func (t *Term) Suspend() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setDuties(false)
}

// Resume starts the duties again, unless the term has ended.
func (t *Term) Resume() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() == nil {
		t.setDuties(true)
	}
}

// End stops the duties for good.
func (t *Term) End() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// The duties stop first: their last appends must still pass the fence.
	t.setDuties(false)
	t.cancel()
	t.lead.term.CompareAndSwap(t, nil)
}

// setDuties switches all duties, unless they are in that state. Called with mu held.
func (t *Term) setDuties(on bool) {
	if t.suspended != on {
		return
	}
	t.suspended = !on
	// A leader whose heartbeats arrive keeps the lead, so its appends may wait for ever.
	if log := t.lead.Can.Abdicator; log != nil && !on {
		defer time.AfterFunc(dutyWait, log.Abdicate).Stop()
	}
	for _, set := range t.duties {
		set(on)
	}
}
