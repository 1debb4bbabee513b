package produce

import (
	"context"
	"sync/atomic"
	"time"

	"rmq/broker/internal/reject"
	"rmq/internal/run"
	"rmq/remoting/protocol"
)

// A producer that has given up on a frozen node goes on at the new leader. If the node forwarded its old send on waking,
// that would be stored after newer ones. One-way sends have no sender that waits, and are always forwarded.

const (
	freezePeriod = 250 * time.Millisecond
	// minFreeze is below the 3 s after which clients give up.
	minFreeze = 2 * time.Second
	// thawTime is enough to read what has waited in the sockets.
	thawTime = 250 * time.Millisecond
	// hangUpPeriod saves a busy connection most of the system calls.
	hangUpPeriod = time.Millisecond
)

// freezeWatch notices that the process has not run for a while. Times are those of [clock]; 0: none.
type freezeWatch struct{ ran, woke atomic.Int64 }

func (w *freezeWatch) run(ctx context.Context) error {
	defer w.ran.Store(0)
	for range run.Ticks(ctx, freezePeriod) {
		w.tick(clock())
	}
	return nil
}

func (w *freezeWatch) tick(now time.Duration) {
	if w.overdue(now) {
		w.woke.Store(int64(now))
	}
	w.ran.Store(int64(now))
}

func (w *freezeWatch) overdue(now time.Duration) bool {
	ran := w.ran.Load()
	return ran != 0 && now-time.Duration(ran) > minFreeze
}

// thawing reports whether a request that is read now may have waited through a freeze. A reader may run before the tick.
func (w *freezeWatch) thawing(now time.Duration) bool {
	if w.overdue(now) {
		return true
	}
	woke := w.woke.Load()
	return woke != 0 && now-time.Duration(woke) < thawTime
}

// rejectAbandoned rejects a send whose client may have given up on it, and reports whether it did.
func (f *forwarder) rejectAbandoned(cs *sendConn, req *protocol.Command) bool {
	now := clock()
	var why string
	switch {
	case req.IsOneway():
		return false
	case f.freeze.thawing(now):
		why = "this node was frozen, and the send may be old"
	case cs.hungUp(now):
		why = "the client has closed its connection"
	default:
		return false
	}
	f.svc.refuseSend(cs, req, reject.New(protocol.ResponseServiceNotAvailable, reject.NotAvailable+why+": send it again"))
	return true
}

func (cs *sendConn) hungUp(now time.Duration) bool {
	if at := cs.openAt.Load(); at != 0 && now-time.Duration(at) < hangUpPeriod {
		return false
	}
	if cs.Wire.HungUp() {
		return true
	}
	cs.openAt.Store(int64(now))
	return false
}
